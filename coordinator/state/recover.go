package state

import (
	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// recoverPartitions decides each override separately, in order; see ring.Override. Table.Override checks again that the
// in-sync copies are lost: a node may have returned since the leader checked.
func (s *State) recoverPartitions(index uint64, now int64, c *kringv1.RecoverPartitionsCommand) []Changed {
	out := make([]Changed, len(c.GetItems()))
	var decided []ring.Partition
	chosen := map[ring.NodeID]int{}
	seen := map[uint32]bool{}
	for i, item := range c.GetItems() {
		if seen[item.GetPartition()] {
			out[i].Err = kverr.Newf(kverr.StaleEpoch, "partition %d has changed within this command", item.GetPartition())
			continue
		}
		p, err := s.Table.Override(ring.PartitionID(item.GetPartition()), ring.Epoch(item.GetExpectedEpoch()),
			ringpb.ToReplica(item.GetChosen()), item.GetHighestKnownSeq())
		if err != nil {
			out[i].Err = ChangeError(err)
			continue
		}
		p.Recovered = s.Table.Settings.Level >= clusterlevel.Concerns && len(p.InSync) < int(s.Table.Settings.MinInSync)
		seen[item.GetPartition()] = true
		out[i].Partition = p
		decided = append(decided, p)
		chosen[p.Primary.Node]++
	}
	if len(decided) > 0 {
		s.setPartitions(index, now, decided)
		s.markStandbyLost()
		s.recordRecoveryLoss(now)
		s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_RECOVERED, NodeId: soleNode(chosen), Count: uint32(len(decided)),
			Text: "a person has given up lost in-sync copies: go on with older ones: " + formatNodeCounts(chosen)})
	}
	return out
}
