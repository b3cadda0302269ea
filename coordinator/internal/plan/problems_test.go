package plan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func followersOf(p *ring.Partition) (out []ring.NodeID) {
	for _, r := range p.InSync {
		if r != p.Primary {
			out = append(out, r.Node)
		}
	}
	return out
}

func TestProblems(t *testing.T) {
	s := statetest.Formed(t)
	for i := range s.State.Table.Partitions {
		require.Nil(t, ProblemOf(s.State, nil, time.Time{}, &s.State.Table.Partitions[i]))
	}
	p := s.State.Table.Partitions[0]
	problem := func() (kringv1.PartitionProblem_Kind, int64) {
		found := ProblemOf(s.State, nil, time.Time{}, &s.State.Table.Partitions[0])
		return found.GetKind(), found.GetSinceUnixMillis()
	}
	followers := followersOf(&p)
	s.Mark(100, ring.MemberDown, followers[0])
	kind, since := problem()
	require.Equal(t, kringv1.PartitionProblem_KIND_UNDER_REPLICATED, kind)
	require.EqualValues(t, 100, since)
	s.Mark(200, ring.MemberDown, p.Primary.Node)
	kind, since = problem()
	require.Equal(t, kringv1.PartitionProblem_KIND_LEADERLESS, kind)
	require.EqualValues(t, 200, since)
	s.Mark(210, ring.MemberUp, p.Primary.Node)
	s.Mark(220, ring.MemberDown, followers[1])
	kind, since = problem()
	require.Equal(t, kringv1.PartitionProblem_KIND_LEADERLESS, kind, "one copy of three is up, two are needed")
	require.EqualValues(t, 220, since)
	s.Mark(300, ring.MemberDown, p.Primary.Node)
	kind, since = problem()
	require.Equal(t, kringv1.PartitionProblem_KIND_OFFLINE, kind)
	require.EqualValues(t, 300, since)
	s.Mark(400, ring.MemberUp, followers[1], p.Primary.Node)

	// The replica leaves the in-sync set, and its node returns. The copy is missing from that change until it has
	// caught up.
	out := statetest.ChangesCommand(statetest.OneChange(statetest.WithoutFollower(p), ring.Replica{}))
	out.UnixMillis = 500
	require.NoError(t, s.ApplyAll(out)[0].Err)
	s.Mark(600, ring.MemberUp, followers[0])
	kind, since = problem()
	require.Equal(t, kringv1.PartitionProblem_KIND_UNDER_REPLICATED, kind)
	require.EqualValues(t, 500, since)

	// Another change of the partition keeps the start of the problem, and a new leader reads the same time from a
	// snapshot.
	next := s.State.Table.Partitions[0].Clone()
	next.Primary = next.InSync[len(next.InSync)-1]
	if next.Primary == s.State.Table.Partitions[0].Primary {
		next.Primary = next.InSync[0]
	}
	later := statetest.ChangesCommand(statetest.OneChange(next, ring.Replica{}))
	later.UnixMillis = 700
	require.NoError(t, s.ApplyAll(later)[0].Err)
	again, err := state.Decode(s.Encoded())
	require.NoError(t, err)
	s.State = again
	_, since = problem()
	require.EqualValues(t, 500, since)
}
