// Package health polls a cluster, and tells afterwards when it was healthy.
package health

import (
	"context"
	"math"
	"sync"
	"time"
)

// probeTimeout bounds one probe. If it takes longer, the cluster counts as not healthy.
const probeTimeout = 3 * time.Second

// Probe reports whether the cluster is healthy, and otherwise what is missing.
type Probe func(ctx context.Context) (healthy bool, missing string, err error)

// sample is one answer.
type sample struct {
	at      time.Duration
	healthy bool
}

// Watch keeps the answers of a cluster. It is safe for concurrent use.
type Watch struct {
	now func() time.Duration

	mu              sync.Mutex
	samples         []sample
	unhealthyReason string        // reason in the last sample
	changed         chan struct{} // closed and replaced with every sample
}

// NewWatch returns a Watch whose times are readings of now.
func NewWatch(now func() time.Duration) *Watch {
	return &Watch{now: now, unhealthyReason: "nobody looked yet", changed: make(chan struct{})}
}

// Run polls until ctx ends, with a pause after each answer.
func (w *Watch) Run(ctx context.Context, pause time.Duration, ask Probe) {
	for {
		asking, cancel := context.WithTimeout(ctx, probeTimeout)
		healthy, missing, err := ask(asking)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			healthy, missing = false, err.Error()
		}
		w.recordSample(healthy, missing)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

func (w *Watch) recordSample(healthy bool, missing string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.samples, w.unhealthyReason = append(w.samples, sample{w.now(), healthy}), missing
	close(w.changed)
	w.changed = make(chan struct{})
}

// minHealthySamples is the number of successive samples that must be healthy. Just after a change, the cluster may not
// have noticed it yet.
const minHealthySamples = 4

// FirstSteadilyHealthy returns when the first series of healthy samples between from and until began. It returns false
// if there is none.
func (w *Watch) FirstSteadilyHealthy(from, until time.Duration) (time.Duration, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	run := 0
	for i, l := range w.samples {
		switch {
		case l.at < from || l.at >= until:
			continue
		case !l.healthy:
			run = 0
		default:
			run++
		}
		if run == minHealthySamples {
			return w.samples[i-minHealthySamples+1].at, true
		}
	}
	return 0, false
}

// FirstTurnedUnhealthy returns the time of the first sample between from and until at which the cluster had stopped
// being healthy. It returns false if there is none. A cluster that was already unhealthy at from does not count,
// because that shows nothing about a later change.
func (w *Watch) FirstTurnedUnhealthy(from, until time.Duration) (time.Duration, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, l := range w.samples {
		if l.at >= from && l.at < until && !l.healthy && (i == 0 || w.samples[i-1].healthy) {
			return l.at, true
		}
	}
	return 0, false
}

// AwaitHealthy waits until the cluster stays healthy after from. If ctx ends first, it returns what is missing.
func (w *Watch) AwaitHealthy(ctx context.Context, from time.Duration) (missing string) {
	for {
		w.mu.Lock()
		changed := w.changed
		missing = w.unhealthyReason
		w.mu.Unlock()
		if _, ok := w.FirstSteadilyHealthy(from, math.MaxInt64); ok {
			return ""
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return missing
		}
	}
}
