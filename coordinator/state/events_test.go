package state_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestEventsReportWhatWasDecided(t *testing.T) {
	s := statetest.Formed(t)
	require.Empty(t, s.State.Events, "not in logs of releases that had none")
	n5 := statetest.Member(5)
	cmd := statetest.RegisterCommand("k", n5)
	cmd.GetRegister().StartsJoin = true
	s.Keeping(cmd)
	join := s.Index
	require.Equal(t, []string{"join of n5: began", "n5 has joined, at " + n5.GetAddress()}, s.Said(2))
	require.Equal(t, []uint64{join << 8, join<<8 | 1}, []uint64{s.State.Events[0].GetId(), s.State.Events[1].GetId()})
	require.Equal(t, join, s.State.Events[1].GetOperationId())
	s.Must(statesCommand(s.State, ring.MemberDown, "n3", "n4"))
	require.Equal(t, []string{"n3 is down", "n4 is down"}, s.Said(2))
	s.Must(statesCommand(s.State, ring.MemberUp, "n3"))
	require.Equal(t, []string{"n3 is heard of again"}, s.Said(1))

	p := s.State.Table.Partitions[0].Clone()
	before := p.Clone()
	p.Joining = []ring.Replica{s.State.Table.Member("n5").Replica()}
	s.Keeping(statetest.ChangesCommand(statetest.OneChange(p, ring.Replica{})))
	require.Equal(t, []string{"copies begin to join: n5 (1)"}, s.Said(1))
	moves := s.State.Events[len(s.State.Events)-1]
	require.Equal(t, "n5", moves.GetNodeId())
	require.Equal(t, join, moves.GetOperationId())
	require.EqualValues(t, 1, moves.GetCount())

	p = s.State.Table.Partitions[0].Clone()
	p.InSync = append(statetest.RemoveNode(p.InSync, otherThan(&p)), p.Joining...)
	p.Joining = nil
	s.Keeping(statetest.ChangesCommand(statetest.OneChange(p, ring.Replica{})))
	require.Equal(t, []string{"copies in sync now: n5 (1); given up: " + string(otherThan(&before)) + " (1)"}, s.Said(1))

	p = s.State.Table.Partitions[0].Clone()
	old := p.Primary
	p.Primary = p.InSync[(indexOf(p.InSync, old)+1)%len(p.InSync)]
	p.Released = true
	s.Keeping(statetest.ChangesCommand(statetest.OneChange(p, old)))
	require.Equal(t, []string{"leads handed over in good order by " + string(old.Node) + " (1)"}, s.Said(1))
	p = s.State.Table.Partitions[0].Clone()
	lost := p.Primary
	p.Primary = p.InSync[(indexOf(p.InSync, lost)+1)%len(p.InSync)]
	s.Keeping(statetest.ChangesCommand(statetest.OneChange(p, ring.Replica{})))
	require.Equal(t, []string{"others lead the 1 partition of " + string(lost.Node) + " now"}, s.Said(1))
	require.Equal(t, kringv1.Event_TYPE_FAILOVER, s.State.Events[len(s.State.Events)-1].GetType())

	s.Start(&kringv1.Operation{Kind: state.OpReplication, Replicas: 2})
	require.Equal(t, []string{"replication with 2 copies: began", "partitions are to have 2 copies, 2 of them in sync"}, s.Said(2))
	s.Must(statetest.RebalanceCommand(&kringv1.Rebalance{Paused: true}))
	require.Equal(t, []string{"moves for drains and balance are paused"}, s.Said(1))
	s.Must(statetest.RebalanceCommand(nil))
	require.Equal(t, []string{"moves for drains and balance go on"}, s.Said(1))
	ids := map[uint64]bool{}
	for i, e := range s.State.Events {
		require.False(t, ids[e.GetId()])
		require.True(t, i == 0 || s.State.Events[i-1].GetId() < e.GetId())
		require.NotZero(t, e.GetUnixMillis())
		ids[e.GetId()] = true
	}
}

// otherThan returns an in-sync node that is not the primary.
func otherThan(p *ring.Partition) ring.NodeID {
	for _, r := range p.InSync {
		if r != p.Primary {
			return r.Node
		}
	}
	return ""
}

func indexOf(set []ring.Replica, r ring.Replica) int {
	for i := range set {
		if set[i] == r {
			return i
		}
	}
	return -1
}

func TestManyNodesShareAnEvent(t *testing.T) {
	s := statetest.Formed(t)
	var ids []ring.NodeID
	for i := range state.MaxNamedInEvents + 1 {
		n := statetest.Member(i + 10)
		s.Must(statetest.RegisterCommand("k", n))
		ids = append(ids, ring.NodeID(n.GetNodeId()))
	}
	s.Must(statesCommand(s.State, ring.MemberDown, ids...))
	require.Len(t, s.State.Events, 1)
	require.Equal(t, []string{"33 nodes are down, such as n10"}, s.Said(1))
}
