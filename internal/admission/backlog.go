package admission

import (
	"sync"
	"sync/atomic"
	"time"
)

// Backlog estimates how long a new request would take, for a server whose requests wait inside it. Times are readings of
// any one monotonic clock. The zero Backlog is ready, and safe for concurrent use.
type Backlog struct {
	delayPerRequest atomic.Int64 // the time that each request in progress adds
	expiresAt       atomic.Int64 // when delayPerRequest is outdated

	lastAnswerAt atomic.Int64

	mu                   sync.Mutex
	pauseStart, pauseEnd time.Duration // the latest pause of the answers
	roundStart           time.Duration
	samples              []time.Duration
}

// Observe records an answered request. ahead is how many others were in progress when it arrived. Its time in a
// pause does not count.
func (b *Backlog) Observe(now, took time.Duration, ahead int64) {
	previous := time.Duration(b.lastAnswerAt.Swap(int64(now)))
	paused := now-previous >= minPause
	if ahead < minBacklog && !paused {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if paused {
		b.pauseStart, b.pauseEnd = previous, now
	}
	if ahead < minBacklog {
		return
	}
	took -= max(b.pauseEnd-max(b.pauseStart, now-took), 0)
	if len(b.samples) == 0 || now-b.roundStart > measurementTTL {
		b.roundStart, b.samples = now, nil
	}
	b.samples = append(b.samples, took/time.Duration(ahead))
	if now-b.roundStart >= minRoundDuration {
		b.delayPerRequest.Store(int64(baseLatency(b.samples)))
		b.expiresAt.Store(int64(now + measurementTTL))
		b.samples = nil
	}
}

// EstimateWait returns how long a request behind so many others would take; 0: no queue stands.
func (b *Backlog) EstimateWait(now time.Duration, ahead int64) time.Duration {
	if ahead < minBacklog || int64(now) > b.expiresAt.Load() {
		return 0
	}
	return time.Duration(b.delayPerRequest.Load() * ahead)
}
