package admission

import (
	"sync"
	"sync/atomic"
	"time"
)

// leastBacklog is the number of requests in progress from which a high latency counts as a queue. Fewer may just be waiting
// for a slow disk.
const leastBacklog = 512

// Backlog estimates how long a new request would take, for a server whose requests wait inside it. Times are readings of
// any one monotonic clock. The zero Backlog is ready, and safe for concurrent use.
type Backlog struct {
	perRequest atomic.Int64 // the time that each request in progress adds; 0: no queue stands
	until      atomic.Int64 // when perRequest is outdated

	mu      sync.Mutex
	began   time.Duration
	samples latencies
	ahead   int64 // sum over the samples
}

// Observe notes an answered request. ahead is how many others were in progress when it arrived.
func (b *Backlog) Observe(now, took time.Duration, ahead int64) {
	if ahead < leastBacklog && b.perRequest.Load() == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.samples.count == 0 || now-b.began > quietRound {
		b.began, b.samples, b.ahead = now, latencies{}, 0
	}
	b.samples.add(took)
	b.ahead += ahead
	if now-b.began < leastRound || b.samples.count < leastSamples {
		return
	}
	standing, mean := b.samples.standing(), b.ahead/int64(b.samples.count)
	b.samples.count = 0
	if standing < 2*leastTarget || mean < leastBacklog {
		b.perRequest.Store(0)
		return
	}
	b.until.Store(int64(now + 2*leastRound + standing))
	b.perRequest.Store(int64(standing) / mean)
}

// Wait returns how long a request behind so many others would take; 0: no queue stands.
func (b *Backlog) Wait(now time.Duration, ahead int64) time.Duration {
	each := b.perRequest.Load()
	if each == 0 || ahead < leastBacklog || int64(now) > b.until.Load() {
		return 0
	}
	return time.Duration(each * ahead)
}
