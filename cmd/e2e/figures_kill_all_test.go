package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/ring/client"
)

// figureKillAll kills all three nodes at once, ten times in a row, while 64 callers write as fast as they can. It measures
// the time from each start until 100 keys have taken a write.
func figureKillAll(t *testing.T) {
	const rounds, writesBetween, goal = 10, 30_000, 5 * time.Second
	b := startBreakable(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 1}, isolation{})
	written := writeFlatOut(t, b.fixture)
	var keys []string
	for k := range many.keys {
		keys = append(keys, fmt.Sprintf("probe/%d", k))
	}
	probe := faults.NewProbe(b.store, keys, many.pause)
	probe.Start(context.WithoutCancel(t.Context()))
	var took []time.Duration
	for range rounds {
		enough := written.Load() + writesBetween
		await.Until(t, "writes since the last start", func() bool { return written.Load() >= enough })
		forAll(t, b.control.Nodes(), b.control.Kill)
		await.Until(t, "the coordinator notices it", func() bool {
			c, err := b.rest[0].Cluster(t.Context())
			return err == nil && c.Nodes.Up == 0
		})
		began, mark := time.Now(), probe.Gaps().Mark()
		forAll(t, b.control.Nodes(), b.control.Start)
		awaitMark(t, mark)
		took = append(took, time.Since(began).Round(10*time.Millisecond))
		mark.End()
	}
	require.NoError(t, probe.Stop(t.Context()), "every acknowledged write is there")
	failureTable.Row(t, fmt.Sprintf("`kill -9` of all three nodes under full load, %d times", rounds),
		fmt.Sprintf("every key takes writes %v to %v after the start", slices.Min(took), slices.Max(took)), fmt.Sprintf("%.0f s", goal.Seconds()),
		met(t, slices.Max(took) < goal))
	for _, d := range took {
		require.Less(t, d, goal)
	}
}

func forAll(t *testing.T, ids []string, do func(id string) error) {
	t.Helper()
	ends := make(chan error, len(ids))
	for _, id := range ids {
		go func() { ends <- do(id) }()
	}
	for range ids {
		require.NoError(t, <-ends)
	}
}

// writeFlatOut writes random keys with 64 callers until the test ends, and counts the acknowledged writes.
func writeFlatOut(t *testing.T, f *fixture) *atomic.Int64 {
	t.Helper()
	c, err := client.Open(t.Context(), client.Config{Seeds: client.StaticSeeds(f.Topology().FirstWithRole(local.Coordinator).Listen)})
	require.NoError(t, err)
	written, value := new(atomic.Int64), make([]byte, 128)
	var callers sync.WaitGroup
	for range 64 {
		callers.Go(func() {
			for t.Context().Err() == nil {
				if _, err := c.Put(t.Context(), fmt.Appendf(nil, "load/%d", rand.IntN(1_000_000)), value); err == nil {
					written.Add(1)
				}
			}
		})
	}
	t.Cleanup(func() {
		callers.Wait()
		require.NoError(t, c.Close())
	})
	return written
}
