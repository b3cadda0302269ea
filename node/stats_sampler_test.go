package node

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

// slowStats is a store whose Stats hangs after the first call, as while Pebble syncs its manifest.
type slowStats struct {
	store.Store
	calls, syncs atomic.Uint64
	release      <-chan struct{}
}

func (s *slowStats) Stats() store.Stats {
	if s.calls.Add(1) > 1 {
		<-s.release
	}
	return s.Store.Stats()
}

func (s *slowStats) LogStats() store.Stats { return store.Stats{Syncs: s.syncs.Add(1)} }

func TestHeartbeatsContinueWhileStatsHang(t *testing.T) {
	s := &slowStats{release: t.Context().Done()}
	c := &cluster{t: t, via: loopback{}, configure: func(cfg *Config) { s.Store, cfg.Store = cfg.Store, s }}
	c.startAll(1, ring.Settings{Partitions: 1, Replicas: 1, MinInSync: 1})
	n := c.members[0].node
	await.Until(t, "Stats hangs", func() bool { return s.calls.Load() > 1 })
	before := n.statsSampler.currentStats().Syncs
	for range 2 {
		last := n.lastHeartbeatResponse.Load()
		await.Until(t, "another heartbeat", func() bool { return n.lastHeartbeatResponse.Load() != last })
	}
	require.Greater(t, n.statsSampler.currentStats().Syncs, before, "the progress of the log is current")
}
