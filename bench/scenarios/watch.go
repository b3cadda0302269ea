package scenarios

import (
	"context"
	"sync"
	"time"

	"github.com/kringdb/kring/bench/report"
)

// lookPause is the time between two looks.
const lookPause = 500 * time.Millisecond

// lookTimeout bounds one look. If a look takes longer, the cluster counts as not healthy.
const lookTimeout = 3 * time.Second

// seen is the result of one look. at counts from the start of the load.
type seen struct {
	at       time.Duration
	healthy  bool
	missing  string
	received uint64 // by all nodes, since the watch began
}

// watch looks at the cluster repeatedly, and keeps the results.
type watch struct {
	now  func() time.Duration
	look func(ctx context.Context) (Look, error)

	mu       sync.Mutex
	all      []seen
	moves    []report.Move
	last     map[string]uint64 // bytes received by each node
	received uint64
	changed  chan struct{} // closed and replaced with every look
}

func newWatch(now func() time.Duration, look func(context.Context) (Look, error)) *watch {
	return &watch{now: now, look: look, last: make(map[string]uint64), changed: make(chan struct{})}
}

// run looks until ctx ends.
func (w *watch) run(ctx context.Context) {
	for {
		looking, cancel := context.WithTimeout(ctx, lookTimeout)
		l, err := w.look(looking)
		cancel()
		if ctx.Err() != nil {
			return
		}
		w.take(l, err)
		timer := time.NewTimer(lookPause)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
	}
}

func (w *watch) take(l Look, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := seen{at: w.now(), healthy: err == nil && l.Healthy, missing: l.Missing}
	if err != nil {
		s.missing = err.Error()
	} else {
		for node, n := range l.Received {
			before, known := w.last[node]
			switch {
			case !known && len(w.all) == 0: // the node received this before the load
			case n < before: // the node was restarted
				w.received += n
			default:
				w.received += n - before
			}
			w.last[node] = n
		}
		w.moves = append(w.moves, report.Move{At: s.at.Seconds(), MovesLeft: l.MovesLeft, BytesLeft: l.BytesLeft, BytesPerSecond: l.BytesPerSecond})
	}
	s.received = w.received
	w.all = append(w.all, s)
	close(w.changed)
	w.changed = make(chan struct{})
}

// steadyLooks is the number of successive looks that must be healthy. Just after a change, the cluster may not have
// noticed it yet.
const steadyLooks = 4

// firstSteady returns the first of steadyLooks successive healthy looks between from and until. It returns false if there are
// none.
func (w *watch) firstSteady(from, until time.Duration) (seen, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	run := 0
	for i, s := range w.all {
		switch {
		case s.at < from || s.at >= until:
			continue
		case !s.healthy:
			run = 0
		default:
			run++
		}
		if run == steadyLooks {
			return w.all[i-steadyLooks+1], true
		}
	}
	return seen{}, false
}

// noticed returns the time of the first look between from and until that was not healthy. It returns false if there is
// none. It also returns false if the cluster was not healthy before: then nothing shows which change the cluster noticed.
func (w *watch) noticed(from, until time.Duration) (time.Duration, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, s := range w.all {
		switch {
		case s.at >= until:
			return 0, false
		case s.at >= from && !s.healthy:
			return s.at, true
		case s.at < from && !s.healthy && (i+1 == len(w.all) || w.all[i+1].at >= from):
			return 0, false
		}
	}
	return 0, false
}

// receivedAt returns the number of bytes that all nodes had received before a time.
func (w *watch) receivedAt(at time.Duration) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := uint64(0)
	for _, s := range w.all {
		if s.at >= at {
			break
		}
		n = s.received
	}
	return n
}

// await waits until the cluster stays healthy after from. If ctx ends first, it returns what is missing.
func (w *watch) await(ctx context.Context, from time.Duration) (missing string) {
	for {
		w.mu.Lock()
		changed := w.changed
		missing = "nobody looked yet"
		if n := len(w.all); n > 0 {
			missing = w.all[n-1].missing
		}
		w.mu.Unlock()
		if _, ok := w.firstSteady(from, 1<<62); ok {
			return ""
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return missing
		}
	}
}
