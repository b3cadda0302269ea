package scenarios

import (
	"context"
	"sync"
	"time"

	"github.com/kringdb/kring/bench/internal/health"
	"github.com/kringdb/kring/bench/report"
)

// lookPause is the time between two looks.
const lookPause = 500 * time.Millisecond

// received is the number of bytes that all nodes had received since the first look. at counts from the start of the load.
type received struct {
	at    time.Duration
	bytes uint64
}

// watch follows the health of the cluster, and its moves.
type watch struct {
	*health.Watch
	now func() time.Duration

	mu     sync.Mutex
	moves  []report.Move
	totals []received
	last   map[string]uint64 // bytes received by each node
}

func newWatch(now func() time.Duration) *watch {
	return &watch{Watch: health.NewWatch(now), now: now, last: make(map[string]uint64)}
}

// run looks until ctx ends.
func (w *watch) run(ctx context.Context, cluster Cluster) {
	w.Run(ctx, lookPause, func(ctx context.Context) (bool, string, error) {
		l, err := cluster.Look(ctx)
		if err == nil {
			w.take(l)
		}
		return l.Healthy, l.Missing, err
	})
}

func (w *watch) take(l Look) {
	w.mu.Lock()
	defer w.mu.Unlock()
	total := received{at: w.now()}
	if len(w.totals) > 0 {
		total.bytes = w.totals[len(w.totals)-1].bytes
	}
	for node, n := range l.Received {
		switch before := w.last[node]; {
		case len(w.totals) == 0: // the node received this before the load
		case n < before: // the node was restarted
			total.bytes += n
		default:
			total.bytes += n - before
		}
		w.last[node] = n
	}
	w.totals = append(w.totals, total)
	w.moves = append(w.moves, report.Move{At: total.at.Seconds(), MovesLeft: l.MovesLeft, BytesLeft: l.BytesLeft, BytesPerSecond: l.BytesPerSecond})
}

// receivedAt returns the number of bytes that all nodes had received before a time.
func (w *watch) receivedAt(at time.Duration) (bytes uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, total := range w.totals {
		if total.at < at {
			bytes = total.bytes
		}
	}
	return bytes
}
