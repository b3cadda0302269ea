package coordinator

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/plan"
	"github.com/kringdb/kring/internal/movecost"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestSurveyOfCopySizes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s copySizes
		table := &ring.Table{Partitions: make([]ring.Partition, 3)}
		beat := func(id ring.NodeID, told *kringv1.CopySizes) uint64 { return s.heard(table, id, told, time.Now()) }
		sizes := func() []uint64 {
			of := s.estimator(func() uint64 { return 7 })
			return []uint64{of(0), of(1), of(2)}
		}
		require.Zero(t, beat("n1", &kringv1.CopySizes{}), "no survey without a need")
		require.Zero(t, beat("old", nil))
		require.Equal(t, []uint64{7, 7, 7}, sizes())

		begun, done := time.Now(), make(chan struct{})
		go func() { s.refresh(t.Context()); close(done) }()
		synctest.Wait()
		survey := beat("n1", &kringv1.CopySizes{})
		require.NotZero(t, survey)
		require.Zero(t, beat("old", nil))
		require.Zero(t, beat("n1", &kringv1.CopySizes{Survey: survey, Partitions: []uint32{0, 1, 99, 2}, Bytes: []uint64{100, 300, 1}}))
		<-done
		require.Zero(t, time.Since(begun), "an older release is not awaited")
		require.Equal(t, []uint64{100, 300, 200}, sizes())

		s.refresh(t.Context())
		require.Equal(t, surveyPatience, time.Since(begun), "n1 does not answer")
		s.refresh(t.Context())
		require.Equal(t, surveyPatience, time.Since(begun), "a silent node is not awaited")
		require.Equal(t, []uint64{100, 300, 200}, sizes())
	})
}

func TestLeastDuration(t *testing.T) {
	table := &ring.Table{Partitions: make([]ring.Partition, 100)}
	moves := make([]plan.Move, 100)
	for i := range moves {
		table.Partitions[i].Primary.Node = []ring.NodeID{"n1", "n2"}[i%2]
		moves[i] = plan.Move{Partition: ring.PartitionID(i), To: ring.Replica{Node: "n3", Store: 1}, Bytes: 1<<20 - movecost.Copy}
	}
	least := func(rate uint64, perNode, all uint32) time.Duration {
		limits := &kringv1.Rebalance{NodeBytesPerSecond: rate, TransfersPerNode: perNode, Transfers: all}
		return leastDuration(moves, table, limits, 50*time.Millisecond)
	}
	require.Equal(t, 50*time.Second, least(1<<20, 10, 100), "two nodes send 50 MiB each")
	require.Equal(t, time.Second, least(1<<40, 10, 100), "n3 receives ten times ten copies")
	require.Equal(t, 5*time.Second, least(1<<40, 10, 2))
}
