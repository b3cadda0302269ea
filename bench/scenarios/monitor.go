package scenarios

import (
	"context"
	"sync"
	"time"

	"github.com/kringdb/kring/bench/internal/health"
	"github.com/kringdb/kring/bench/report"
)

const pollInterval = 500 * time.Millisecond

// receivedBytesSample is the number of bytes that all nodes had received since the first poll. at counts from the
// start of the load.
type receivedBytesSample struct {
	at    time.Duration
	bytes uint64
}

// clusterMonitor follows the health of the cluster, and its moves.
type clusterMonitor struct {
	*health.Watch
	now func() time.Duration

	mu                 sync.Mutex
	moves              []report.Move
	receivedTotals     []receivedBytesSample
	lastReceivedByNode map[string]uint64 // bytes received by each node
}

func newClusterMonitor(now func() time.Duration) *clusterMonitor {
	return &clusterMonitor{Watch: health.NewWatch(now), now: now, lastReceivedByNode: make(map[string]uint64)}
}

// run polls until ctx ends.
func (m *clusterMonitor) run(ctx context.Context, cluster Cluster) {
	m.Run(ctx, pollInterval, func(ctx context.Context) (bool, string, error) {
		l, err := cluster.Look(ctx)
		if err == nil {
			m.recordState(l)
		}
		return l.Healthy, l.Missing, err
	})
}

func (m *clusterMonitor) recordState(l Look) {
	m.mu.Lock()
	defer m.mu.Unlock()
	total := receivedBytesSample{at: m.now()}
	if len(m.receivedTotals) > 0 {
		total.bytes = m.receivedTotals[len(m.receivedTotals)-1].bytes
	}
	for node, n := range l.Received {
		switch before := m.lastReceivedByNode[node]; {
		case len(m.receivedTotals) == 0: // the node received this before the load
		case n < before: // the node was restarted
			total.bytes += n
		default:
			total.bytes += n - before
		}
		m.lastReceivedByNode[node] = n
	}
	m.receivedTotals = append(m.receivedTotals, total)
	m.moves = append(m.moves, report.Move{At: total.at.Seconds(), MovesLeft: l.MovesLeft, BytesLeft: l.BytesLeft, BytesPerSecond: l.BytesPerSecond})
}

// bytesReceivedBefore returns the number of bytes that all nodes had received before a time.
func (m *clusterMonitor) bytesReceivedBefore(at time.Duration) (bytes uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, total := range m.receivedTotals {
		if total.at < at {
			bytes = total.bytes
		}
	}
	return bytes
}
