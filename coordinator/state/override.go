package state

import (
	"maps"
	"slices"

	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Override holds the weight and zone that an operator has set for a node. They replace the values with which the node
// registers, also after restarts.
type Override struct {
	Weight uint32 // 0: not set
	zone   string // empty: not set, unless NoZone
	NoZone bool   // the operator set no zone: the node is a zone of its own

	RegisteredWeight uint32 // the node's own value at its last registration
	RegisteredZone   string
}

// SetWeight restores a weight. If it is the node's own, the override ends.
func (o *Override) SetWeight(weight uint32) {
	o.Weight = weight
	if weight == o.RegisteredWeight {
		o.Weight = 0
	}
}

// SetZone restores a zone, or none. If it is the node's own, the override ends.
func (o *Override) SetZone(zone string, none bool) {
	o.zone, o.NoZone = zone, none
	if zone == o.RegisteredZone {
		o.zone, o.NoZone = "", false
	}
}

// SetsNothing reports whether the node's own weight and zone apply.
func (o *Override) SetsNothing() bool { return o.Weight == 0 && o.zone == "" && !o.NoZone }

// Overridden returns m with the operator's values in place of its own.
func (s *State) Overridden(m ring.Member) ring.Member {
	o := s.Overrides[m.Node]
	if o.Weight != 0 {
		m.Weight = o.Weight
	}
	if o.zone != "" || o.NoZone {
		m.Zone = s.zoneWithMachine(m.Zone, o.zone)
	}
	return m
}

// zoneWithMachine returns an operator's zone for a node that has registered with own. The node keeps its machine, unless zone names one.
func (s *State) zoneWithMachine(own, zone string) string {
	if _, named := ring.SplitZone(zone); named != "" || s.Table.Settings.Level < clusterlevel.Balance {
		return zone
	}
	_, machine := ring.SplitZone(own)
	return ring.JoinZone(zone, machine)
}

// restoreZone gives o the zone from before op. The node's own machine does not become a part of the override.
func (s *State) restoreZone(o *Override, op *kringv1.Operation) {
	before := op.GetZoneBefore()
	if zone, _ := ring.SplitZone(before); before != o.RegisteredZone && s.zoneWithMachine(o.RegisteredZone, zone) == before {
		before = zone
	}
	o.SetZone(before, op.GetNoZoneBefore())
}

// recordRegisteredValues stores the node's own values if it has overrides, so that they apply when the overrides end.
func (s *State) recordRegisteredValues(m ring.Member) {
	if o, ok := s.Overrides[m.Node]; ok {
		o.RegisteredWeight, o.RegisteredZone = m.Weight, m.Zone
		s.Overrides[m.Node] = o
	}
}

// updateNodeOverride changes the overrides of m and applies them.
func (s *State) updateNodeOverride(index uint64, now int64, m *ring.Member, change func(*Override)) {
	o, ok := s.Overrides[m.Node]
	if !ok {
		o = Override{RegisteredWeight: m.Weight, RegisteredZone: m.Zone}
	}
	change(&o)
	if o.SetsNothing() {
		delete(s.Overrides, m.Node)
	} else {
		s.Overrides[m.Node] = o
	}
	next := *m
	next.Weight, next.Zone = o.RegisteredWeight, o.RegisteredZone
	if next = s.Overridden(next); next != *m {
		s.setMember(index, now, next)
	}
}

// EncodeOverrides returns the overrides, sorted by node.
func EncodeOverrides(overrides map[ring.NodeID]Override) []*kringv1.MemberOverride {
	var out []*kringv1.MemberOverride
	for _, id := range slices.Sorted(maps.Keys(overrides)) {
		o := overrides[id]
		out = append(out, &kringv1.MemberOverride{
			NodeId: string(id), Weight: o.Weight, Zone: o.zone, NoZone: o.NoZone,
			RegisteredWeight: o.RegisteredWeight, RegisteredZone: o.RegisteredZone,
		})
	}
	return out
}

func decodeNodeOverrides(in []*kringv1.MemberOverride) map[ring.NodeID]Override {
	out := make(map[ring.NodeID]Override, len(in))
	for _, o := range in {
		out[ring.NodeID(o.GetNodeId())] = Override{
			Weight: o.GetWeight(), zone: o.GetZone(), NoZone: o.GetNoZone(),
			RegisteredWeight: o.GetRegisteredWeight(), RegisteredZone: o.GetRegisteredZone(),
		}
	}
	return out
}
