package preview

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// applyRebalance adds the requested nodes to the state. It requires their joins, or without added nodes all open
// operations.
func (c *Cluster) applyRebalance(request *kringv1.Operation) (*dryRun, error) {
	t := &dryRun{
		op:          &kringv1.Operation{Kind: state.OpRebalance, Add: request.GetAdd(), Zone: request.GetZone(), Weight: request.GetWeight()},
		tableBefore: c.State.Table, requiredOps: c.State.Control().Open,
	}
	switch room := ring.MaxMembers - len(t.tableBefore.Members); {
	case !t.tableBefore.Formed():
		return nil, kverr.New(kverr.Conflict, "the cluster has not formed yet: there is nothing to move")
	case int64(request.GetAdd()) > int64(room):
		return nil, kverr.Newf(kverr.BadRequest, "add %d: at most %d, because a cluster has at most %d nodes", request.GetAdd(), room, ring.MaxMembers)
	case request.GetAdd() == 0 && (request.GetZone() != "" || request.GetWeight() != 0):
		return nil, kverr.New(kverr.BadRequest, "the zone and the weight are those of added nodes: say how many to add")
	case request.GetWeight() > state.MaxWeight:
		return nil, kverr.Newf(kverr.BadRequest, "weight %d: 1 to %d", request.GetWeight(), state.MaxWeight)
	}
	if request.GetAdd() > 0 {
		t.requiredOps, t.otherOps = nil, t.requiredOps
	}
	for n := 1; len(t.addedNodes) < int(request.GetAdd()); n++ {
		id := ring.NodeID(fmt.Sprintf("new-%d", n))
		if c.State.Table.Member(id) != nil {
			continue
		}
		m := ring.Member{Node: id, Zone: cmp.Or(request.GetZone(), lightestZone(c.State.Table)), Weight: cmp.Or(request.GetWeight(), ring.DefaultWeight)}
		if err := c.addHypotheticalNode(t, m); err != nil {
			return nil, err
		}
		t.requiredOps = append(t.requiredOps, &kringv1.Operation{Kind: state.OpJoin, NodeId: string(id)})
	}
	return t, nil
}

// addHypotheticalNode registers a node that does not exist yet. It is healthy, and its disk has no limit.
func (c *Cluster) addHypotheticalNode(t *dryRun, m ring.Member) error {
	m.Store, m.Boot, m.Address = ring.StoreID(math.MaxUint64-uint64(len(t.addedNodes))), 1, "none"
	r, _ := c.State.Apply(c.nextLogIndex(), &kringv1.CoordinatorCommand{UnixMillis: c.UnixMillis, Command: &kringv1.CoordinatorCommand_Register{
		Register: &kringv1.RegisterMemberCommand{Member: ringpb.FromMember(&m), StartsJoin: true},
	}})
	t.addedNodes = append(t.addedNodes, m)
	return r.Err
}

// lightestZone returns the zone with the least weight among the nodes that stay, or "" if they have no zones.
func lightestZone(t *ring.Table) string {
	weights := map[string]uint32{}
	for i := range t.Members {
		m := &t.Members[i]
		switch zone, _ := ring.SplitZone(m.Zone); {
		case zone == "":
		case m.State == ring.MemberUp:
			weights[zone] += m.Weight
		default:
			weights[zone] += 0 // a zone that has lost its nodes needs new ones most
		}
	}
	if len(weights) == 0 {
		return ""
	}
	return slices.MinFunc(slices.Sorted(maps.Keys(weights)), func(a, b string) int { return cmp.Compare(weights[a], weights[b]) })
}
