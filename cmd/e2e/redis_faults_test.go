package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestRedisUnderFaults runs HINCRBY, scripts and WATCH through two gateways, while it kills and stops members.
func TestRedisUnderFaults(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 2, Partitions: 16, Redis: true})
	ctx, clients := t.Context(), []*redis.Client{redisClient(t, f.redis[0], 3, 1), redisClient(t, f.redis[1], 2, 1)}
	load := startRedisLoad(t, redisPace{writers: 200 * time.Millisecond, counters: 5 * time.Millisecond}, clients...)
	job := make(chan *redis.StringSliceCmd, 1) // result of a client that waits through all faults
	go func() { job <- clients[0].BRPop(ctx, 0, "jobs") }()
	for _, fault := range []struct {
		member string
		end    func(string) error
	}{{"n1", f.Kill}, {"g2", f.Kill}, {"n2", f.Stop}, {"g2", f.Stop}, {"n3", f.Kill}} {
		load.history.progress(t)
		// Keys of several partitions stay absent, so the EXEC must succeed whichever primaries change.
		var absent []string
		for i := range 12 {
			absent = append(absent, fmt.Sprint("absent-", i))
		}
		require.NoError(t, clients[0].Watch(ctx, func(tx *redis.Tx) error {
			require.NoError(t, fault.end(fault.member))
			load.history.progress(t)
			require.NoError(t, f.Start(fault.member))
			f.waitHealthy(t)
			_, err := tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Set(ctx, "guarded", 1, 0).Err() })
			return err
		}, absent...))
	}
	load.history.progress(t)
	require.NoError(t, load.check(ctx))

	require.NoError(t, clients[1].LPush(ctx, "jobs", "late").Err())
	popped, err := (<-job).Result()
	require.NoError(t, err)
	require.Equal(t, []string{"jobs", "late"}, popped)
}
