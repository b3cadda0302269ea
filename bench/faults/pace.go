package faults

import (
	"context"
	"time"

	"github.com/kringdb/kring/bench/internal/cputime"
)

// Clients that wait for each answer use all CPU time of a small machine. Its members then starve each other: they are sidelined in turn,
// their copies move, and requests miss their deadlines in faults that must fail none. So the load can leave some CPU time spare.
const (
	targetSpareCPUShare = 0.25
	paceInterval        = 500 * time.Millisecond
)

// adaptPauseToCPU adapts the clients' pause to the machine until the load stops.
func (l *Load) adaptPauseToCPU(ctx context.Context) {
	ticker := time.NewTicker(paceInterval)
	defer ticker.Stop()
	for before := cputime.Read(); ; {
		select {
		case <-l.stop:
			return
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		now := cputime.Read()
		l.meanPauseNanos.Store(int64(l.config.nextPause(time.Duration(l.meanPauseNanos.Load()), now.Since(before).SpareShare())))
		before = now
	}
}

// nextPause returns the pause that follows, given the spare share of the CPU time. It grows faster than it shrinks.
func (c *LoadConfig) nextPause(pause time.Duration, spare float64) time.Duration {
	if spare < targetSpareCPUShare {
		return min(pause+pause/4, c.LongestPause)
	}
	return max(pause-pause/8, c.Pause)
}
