package plan

import (
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// MayOverride returns an error if the rules of the partition map forbid the override. It also checks what only the
// leader knows. A node that is down in the partition map may answer again, a draining node may be alive, and the chosen
// node may be unhealthy.
func MayOverride(t *ring.Table, v View, item *kringv1.RecoverPartitionsRequest_Item) error {
	id, chosen := ring.PartitionID(item.GetPartition()), ringpb.ToReplica(item.GetChosen())
	if _, err := t.Override(id, ring.Epoch(item.GetExpectedEpoch()), chosen, item.GetHighestKnownSeq()); err != nil {
		return state.ChangeError(err)
	}
	for _, r := range t.Partition(id).InSync {
		if !v.isLost(t, r) {
			return kverr.Newf(kverr.Conflict, "partition %d: its in-sync copy on %s is not lost: the node was seen, or this "+
				"coordinator became the leader too recently to know", id, r.Node)
		}
	}
	if c := v[chosen.Node]; c.Health != Healthy || c.Leaving {
		return kverr.Newf(kverr.Conflict, "partition %d: node %s is not well: %s", id, chosen.Node, c.Why)
	}
	return nil
}
