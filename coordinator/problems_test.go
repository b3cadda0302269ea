package coordinator

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// TestProblemsOfSuspects checks that a dead node shows as a problem before anything is decided about it.
func TestProblemsOfSuspects(t *testing.T) {
	s := statetest.Formed(t)
	p := s.State.Table.Partitions[0]
	h := listener()
	beats(t, h, 0, 10_000, nil, 1, 2, 3, 4)
	at := func(millis int) *kringv1.PartitionProblem {
		return plan.ProblemOf(s.State, h.healthView(s.State.Table, gossipAlive, after(millis)), after(millis), &p)
	}
	require.Nil(t, at(10_000))
	living := []int{}
	for i := range s.State.Table.Members {
		if s.State.Table.Members[i].Node != p.Primary.Node {
			living = append(living, i+1)
		}
	}
	beats(t, h, 10_200, 11_000, nil, living...)
	require.Nil(t, at(10_400), "a heartbeat may be late")
	got := at(10_550)
	require.Equal(t, kringv1.PartitionProblem_KIND_LEADERLESS, got.GetKind())
	require.Equal(t, after(10_000).UnixMilli(), got.GetSinceUnixMillis(), "since it was last heard")

	h.startListening(after(20_000))
	require.Nil(t, at(20_100), "a new leader has not listened for long enough to say anything")
	beats(t, h, 20_200, 20_600, nil, living...)
	require.NotNil(t, at(20_600))

	// A node that is down in the partition map counts again as soon as it is heard.
	s.Mark(500, ring.MemberDown, p.Primary.Node)
	require.NotNil(t, at(20_600))
	beats(t, h, 20_700, 20_700, nil, 1, 2, 3, 4)
	require.Nil(t, at(20_700))
}
