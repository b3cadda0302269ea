package node

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/stall"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// coresCheckInterval is how soon a node notices a new CPU quota. Quotas rarely change, and reading them takes a pass
// over all mounts.
const coresCheckInterval = 10 * time.Second

// statsSampler measures the store and the CPU quota, and updates what depends on them: the accounts of moves, and the pacer.
// Measuring waits while Pebble syncs its manifest. Heartbeats therefore only copy the last result, so that a slow disk
// does not delay the message that reports it.
type statsSampler struct {
	node       *Node
	lastSample atomic.Pointer[statsSample]

	cores             float64
	coreSet           *kringv1.CoreSet
	coresCheckedAt    time.Time
	coreSetMeasuredAt time.Time
}

type statsSample struct {
	store.Stats
	cores   float64          // cores that the process can keep busy
	coreSet *kringv1.CoreSet // nil: not known
}

// run updates as often as the node sends heartbeats, until ctx ends.
func (ss *statsSampler) run(ctx context.Context) {
	ticks := time.NewTimer(ss.node.cfg.Phase.Until(ss.node.cfg.HeartbeatEvery))
	defer ticks.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks.C:
			ticks.Reset(ss.node.cfg.Phase.Until(ss.node.cfg.HeartbeatEvery))
			ss.update(time.Now())
		}
	}
}

// update takes a sample and acts on it. Calls must not overlap.
func (ss *statsSampler) update(now time.Time) {
	n := ss.node
	if now.Sub(ss.coresCheckedAt) >= coresCheckInterval {
		ss.cores, ss.coresCheckedAt = usableCores(n.cfg.Cores), now
		n.pacer.SetCores(ss.cores)
	}
	if n.cfg.CoreSet != nil && now.Sub(ss.coreSetMeasuredAt) >= delayReportInterval {
		ss.coreSet, ss.coreSetMeasuredAt = n.cfg.CoreSet(), now
	}
	stats := n.cfg.Store.Stats()
	ss.lastSample.Store(&statsSample{Stats: stats, cores: ss.cores, coreSet: ss.coreSet})
	n.peerDisks.localDiskCritical.Store(stats.FreeBytes < criticalFreeBytes)
	n.moveAccounts.Update(n.table.Load(), n.self(), now)
}

// currentStats returns the last sample, which must exist, with the present progress of the log. The coordinators recognize a
// hung disk by that progress, so it must never be stale.
func (ss *statsSampler) currentStats() statsSample {
	s, log := *ss.lastSample.Load(), ss.node.cfg.Store.LogStats()
	s.Appended, s.Synced = log.Appended, log.Synced
	s.Syncs, s.SyncP99 = log.Syncs, log.SyncP99
	return s
}

// usableCores returns the result of Config.Cores, or without it the number of Go's threads.
func usableCores(configured func() float64) float64 {
	if configured != nil {
		return configured()
	}
	_, threads := stall.CPU()
	return float64(threads)
}
