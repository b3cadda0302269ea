package plan

import (
	"slices"

	"github.com/kringdb/kring/ring"
)

// planMember holds everything about a member that affects the targets.
type planMember struct {
	node         ring.NodeID
	store        ring.StoreID
	zone         string
	weight       uint32
	draining     bool
	failed       bool
	gone         bool // its copies no longer count: it is out, or draining and failed
	full         bool
	leaving      bool // it stops cleanly, or has done so
	receives     bool // may receive copies
	mayBePrimary bool
	fit          bool // healthy, not stopping and not sidelined
	sidelined    bool
}

// membersOf returns in's members in the order of the partition map.
func membersOf(in *Input) []planMember {
	out := make([]planMember, len(in.Table.Members))
	for i := range in.Table.Members {
		m := &in.Table.Members[i]
		c := in.View[m.Node]
		draining, failed := m.State == ring.MemberDraining, c.Health == Failed
		out[i] = planMember{
			node: m.Node, store: m.Store, zone: m.Zone, weight: m.Weight, draining: draining, failed: failed, full: c.Full, leaving: c.Leaving,
			gone: in.Out[m.Node] || draining && failed, receives: in.View.MayReceive(m),
			mayBePrimary: in.View.MayBePrimary(m), fit: c.Health == Healthy && !c.Leaving && !m.Sidelined, sidelined: m.Sidelined,
		}
	}
	return out
}

// member returns the member with r's disk. It is nil if the node has another disk now or is no member.
func (m *Plan) member(r ring.Replica) *planMember {
	if c := m.byNode[r.Node]; c != nil && c.store == r.Store {
		return c
	}
	return nil
}

// lives reports whether r's node has not failed and still has r's disk.
func (m *Plan) lives(r ring.Replica) bool {
	c := m.member(r)
	return c != nil && !c.failed
}

// counts reports whether r, an in-sync replica, is alive or may return.
func (m *Plan) counts(r ring.Replica) bool {
	c := m.member(r)
	return c != nil && !c.gone
}

func (m *Plan) isFit(r ring.Replica) bool {
	c := m.member(r)
	return c != nil && c.fit
}

func (m *Plan) isFull(r ring.Replica) bool {
	c := m.member(r)
	return c != nil && c.full
}

// standsBy reports whether r, a joiner, is sidelined. It then has the data and follows the log, so it is no transfer. Its primary adds
// it to the in-sync set as soon as another copy fails.
func (m *Plan) standsBy(r ring.Replica) bool { return m.lives(r) && m.member(r).sidelined }

// transfers reports whether r, a joiner, receives its copy now.
func (m *Plan) transfers(r ring.Replica) bool { return m.lives(r) && !m.member(r).sidelined }

// comes reports whether r, a joiner, may still complete its transfer. It may not if its node is draining or its disk is
// full. After a clean stop, the disk is judged only when the node returns: an operator may stop it to make space.
func (m *Plan) comes(r ring.Replica) bool {
	c := m.member(r)
	return c != nil && !c.gone && !c.draining && (!c.full || c.leaving)
}

// shortage describes which copies a partition has and how many it needs.
type shortage struct {
	alive  int            // live in-sync copies
	inSync []ring.Replica // in-sync copies that count
	coming []ring.Replica // joiners that count
	need   int            // missing copies
	urgent bool
}

// assess counts p's copies. Copies on down nodes count, because they will return, and a restart must not move data.
// They do not count if p is urgent: fewer than min_insync copies are alive, including joiners. Then p accepts no writes
// and can hardly afford another failure.
func (m *Plan) assess(settings *ring.Settings, p *ring.Partition) shortage {
	var s shortage
	here := 0
	for _, r := range p.InSync {
		if m.lives(r) {
			s.alive++
			here++
		}
	}
	for _, r := range p.Joining {
		if m.lives(r) && m.comes(r) {
			here++
		}
	}
	missing := int(settings.MinInSync) - here
	s.urgent = s.alive > 0 && missing > 0
	s.inSync, s.coming = Filter(p.InSync, m.counts), Filter(p.Joining, m.comes)
	s.need = int(settings.Replicas) - len(s.inSync) - len(s.coming)
	if s.urgent {
		s.inSync, s.coming, s.need = Filter(s.inSync, m.lives), Filter(s.coming, m.lives), missing
	}
	return s
}

// Filter returns the replicas in set for which holds returns true. If that is all of them, it returns set itself.
func Filter(set []ring.Replica, holds func(ring.Replica) bool) []ring.Replica {
	for i, r := range set {
		if holds(r) {
			continue
		}
		out := slices.Clone(set[:i])
		for _, r := range set[i+1:] {
			if holds(r) {
				out = append(out, r)
			}
		}
		return out
	}
	return set
}

// Without returns the replicas in set that are not in other.
func Without(set []ring.Replica, other ...ring.Replica) []ring.Replica {
	return Filter(set, func(r ring.Replica) bool { return !slices.Contains(other, r) })
}

// planningTable returns t with only the copies that count, so ring.Plan adds the missing ones. It also returns the
// urgent partitions.
func (m *Plan) planningTable(t *ring.Table) (*ring.Table, map[ring.PartitionID]bool) {
	next := *t
	next.Members = slices.Clone(t.Members)
	for i := range next.Members {
		switch n, c := &next.Members[i], &m.members[i]; {
		case c.draining:
		case c.failed:
			n.State = ring.MemberDown
		default:
			n.State = ring.MemberUp
		}
	}
	urgent := map[ring.PartitionID]bool{}
	next.Partitions = slices.Clone(t.Partitions)
	for i := range next.Partitions {
		p := &next.Partitions[i]
		s := m.assess(&t.Settings, p)
		if s.alive == 0 {
			continue // no live node has the data: the partition stays unchanged
		}
		p.InSync, p.Joining = s.inSync, s.coming
		if s.urgent {
			urgent[p.ID] = true
		}
	}
	return &next, urgent
}

// aimPrimaries computes the primary of each partition for the time when all copies are in place.
func (m *Plan) aimPrimaries(in *Input, planning *ring.Table) error {
	final := *planning
	final.Partitions = slices.Clone(planning.Partitions)
	for i := range final.Partitions {
		final.Partitions[i].InSync, final.Partitions[i].Joining = m.targets[i].holders, nil
	}
	options := ring.PlanOptions{Preferred: in.Preferred}
	for i := range m.members {
		switch c := &m.members[i]; {
		case c.gone:
			options.Out = append(options.Out, c.node)
		case !c.mayBePrimary && !c.draining:
			options.Closed = append(options.Closed, c.node)
		}
	}
	leaders, err := ring.Leaders(&final, options)
	if err != nil {
		return err
	}
	for i := range m.targets {
		m.targets[i].primary = leaders[i]
	}
	return nil
}
