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

// rebalance adds the requested nodes to the state. The aims are their joins, and all operations that are open.
func (c *Cluster) rebalance(request *kringv1.Operation) (*trial, error) {
	t := &trial{
		op:     &kringv1.Operation{Kind: state.OpRebalance, Add: request.GetAdd(), Zone: request.GetZone(), Weight: request.GetWeight()},
		before: c.State.Table, aims: c.State.Control().Open,
	}
	switch room := ring.MaxMembers - len(t.before.Members); {
	case !t.before.Formed():
		return nil, kverr.New(kverr.Conflict, "the cluster has not formed yet: there is nothing to move")
	case int64(request.GetAdd()) > int64(room):
		return nil, kverr.Newf(kverr.BadRequest, "add %d: at most %d, because a cluster has at most %d nodes", request.GetAdd(), room, ring.MaxMembers)
	case request.GetAdd() == 0 && (request.GetZone() != "" || request.GetWeight() != 0):
		return nil, kverr.New(kverr.BadRequest, "the zone and the weight are those of added nodes: say how many to add")
	case request.GetWeight() > state.MaxWeight:
		return nil, kverr.Newf(kverr.BadRequest, "weight %d: 1 to %d", request.GetWeight(), state.MaxWeight)
	}
	for n := 1; len(t.added) < int(request.GetAdd()); n++ {
		id := ring.NodeID(fmt.Sprintf("new-%d", n))
		if c.State.Table.Member(id) != nil {
			continue
		}
		m := ring.Member{Node: id, Zone: cmp.Or(request.GetZone(), smallestZone(c.State.Table)), Weight: cmp.Or(request.GetWeight(), ring.DefaultWeight)}
		if err := c.add(t, m); err != nil {
			return nil, err
		}
		t.aims = append(t.aims, &kringv1.Operation{Kind: state.OpJoin, NodeId: string(id)})
	}
	return t, nil
}

// add registers a node that does not exist yet. It is healthy, and its disk has no limit.
func (c *Cluster) add(t *trial, m ring.Member) error {
	m.Store, m.Boot, m.Address = ring.StoreID(math.MaxUint64-uint64(len(t.added))), 1, "none"
	r, _ := c.State.Apply(c.nextIndex(), &kringv1.CoordinatorCommand{UnixMillis: c.UnixMillis, Command: &kringv1.CoordinatorCommand_Register{
		Register: &kringv1.RegisterMemberCommand{Member: ringpb.FromMember(&m), StartsJoin: true},
	}})
	t.added = append(t.added, m)
	return r.Err
}

// smallestZone returns the zone with the least weight among the nodes that stay, or "" if they have no zones.
func smallestZone(t *ring.Table) string {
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
