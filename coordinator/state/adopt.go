package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// adoptTable replaces the partition map with the one that the leader collected from the nodes after a restore. From then on
// the map is current, and the coordinators publish it.
func (s *State) adoptTable(index uint64, now int64, c *kringv1.AdoptCommand) error {
	if s.Restored == nil {
		return kverr.New(kverr.Conflict, "the coordinators know all that they decided: there is nothing to adopt")
	}
	next := &ring.Table{Version: index, Settings: ringpb.ToSettings(c.GetSettings())}
	for _, m := range c.GetMembers() {
		member := ringpb.ToMember(m)
		member.Sidelined = false // the reason is lost; the leader finds a slow node again within seconds
		next.Members = append(next.Members, member)
	}
	for _, p := range c.GetPartitions() {
		next.Partitions = append(next.Partitions, ringpb.ToPartition(p))
	}
	if err := s.checkAdoptedTable(next); err != nil {
		return err
	}
	s.failOpenOperations(index, now)
	before := s.Table
	s.Table, s.tableUnpublished, s.Intents = next, true, Intents{}
	s.markStandbyLost()
	s.markRestoresInherited(now)
	s.syncCopiedTokensToNote()
	s.MemberSince = SinceThen(before, next, s.MemberSince, now)
	s.PartitionChanged, s.PartitionShort = make([]int64, len(next.Partitions)), make([]int64, len(next.Partitions))
	for i := range next.Partitions {
		s.recordPartitionChangeTime(now, &next.Partitions[i])
	}
	s.Restored, s.Overrides = nil, decodeNodeOverrides(c.GetMemberOverrides())
	s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_RECOVERED, Count: uint32(len(next.Partitions)),
		Text: "the coordinators were restored, and have taken over what the nodes follow"})
	return nil
}

func (s *State) checkAdoptedTable(next *ring.Table) error {
	if own := s.Table.Settings.ClusterID; own != "" && next.Settings.ClusterID != own {
		return kverr.Newf(kverr.WrongCluster, "what was found is of cluster %s, this is cluster %s", next.Settings.ClusterID, own)
	}
	if next.Formed() || next.Settings.ClusterID != "" {
		if err := next.Validate(); err != nil {
			return kverr.New(kverr.BadRequest, err.Error())
		}
	}
	for i := range next.Partitions {
		p := &next.Partitions[i]
		if uint32(p.Epoch.Restores()) < s.Restored.GetRestores() || i < len(s.Table.Partitions) && p.Epoch <= s.Table.Partitions[i].Epoch {
			return kverr.Newf(kverr.StaleEpoch, "epoch %s of partition %d may have been given out before", p.Epoch, i)
		}
	}
	return nil
}

// failOpenOperations ends all open operations as failed: their later progress is unknown.
func (s *State) failOpenOperations(index uint64, now int64) {
	for _, op := range s.Operations.filterOpen(func(*kringv1.Operation) bool { return true }) {
		next := proto.CloneOf(op)
		next.State, next.EndedUnixMillis, next.Message = OpFailed, now, "the coordinators were restored: where it is still wanted, start it again"
		s.finishMoveAccounting(next, nil)
		s.Operations.Put(index, next)
		s.recordOperationEvent(next, operationStateText(OpFailed))
	}
}

// SinceThen returns the times of next's members. A member whose state is unchanged keeps its time; all others get now.
func SinceThen(before, next *ring.Table, since map[ring.NodeID]int64, now int64) map[ring.NodeID]int64 {
	out := make(map[ring.NodeID]int64, len(next.Members))
	for i := range next.Members {
		m := &next.Members[i]
		out[m.Node] = now
		if old := before.Member(m.Node); old != nil && old.State == m.State {
			out[m.Node] = since[m.Node]
		}
	}
	return out
}

func (s *State) acceptMissingNodes(c *kringv1.AcceptMissingCommand) error {
	if s.Restored == nil {
		return kverr.New(kverr.Conflict, "the coordinators wait for no node's records")
	}
	next := proto.CloneOf(s.Restored)
	next.AcceptedMissing = append(next.AcceptedMissing, c.GetNodeIds()...)
	slices.Sort(next.AcceptedMissing)
	next.AcceptedMissing = slices.Compact(next.AcceptedMissing)
	s.Restored = next
	return nil
}
