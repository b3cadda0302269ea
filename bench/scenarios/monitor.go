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
func (w *clusterMonitor) run(ctx context.Context, cluster Cluster) {
	w.Run(ctx, pollInterval, func(ctx context.Context) (bool, string, error) {
		l, err := cluster.Look(ctx)
		if err == nil {
			w.recordState(l)
		}
		return l.Healthy, l.Missing, err
	})
}

func (w *clusterMonitor) recordState(l Look) {
	w.mu.Lock()
	defer w.mu.Unlock()
	total := receivedBytesSample{at: w.now()}
	if len(w.receivedTotals) > 0 {
		total.bytes = w.receivedTotals[len(w.receivedTotals)-1].bytes
	}
	for node, n := range l.Received {
		switch before := w.lastReceivedByNode[node]; {
		case len(w.receivedTotals) == 0: // the node received this before the load
		case n < before: // the node was restarted
			total.bytes += n
		default:
			total.bytes += n - before
		}
		w.lastReceivedByNode[node] = n
	}
	w.receivedTotals = append(w.receivedTotals, total)
	w.moves = append(w.moves, report.Move{At: total.at.Seconds(), MovesLeft: l.MovesLeft, BytesLeft: l.BytesLeft, BytesPerSecond: l.BytesPerSecond})
}

// bytesReceivedBefore returns the number of bytes that all nodes had received before a time.
func (w *clusterMonitor) bytesReceivedBefore(at time.Duration) (bytes uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, total := range w.receivedTotals {
		if total.at < at {
			bytes = total.bytes
		}
	}
	return bytes
}
