package pacer

import (
	"sync"
	"sync/atomic"
	"time"
)

// A node is idle while it serves fewer than minBusyRequests in requestsWindow. Gateways and monitors send a few all the time.
const minBusyRequests, requestsWindow = 3, 200 * time.Millisecond

// maxWindowFactor bounds the factor of window.
const maxWindowFactor = 10

// window returns the time in which an idle node serves fewer than minBusyRequests. A CPU quota stretches it, because a
// saturated node with a part of a core answers in bursts. If it seemed idle between them, its background work would
// stop pausing, and delay the next burst further.
func (p *Pacer) window() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Duration(float64(requestsWindow) * min(1/min(p.cores, 1), maxWindowFactor))
}

// cpuReservedPerRequest is the processor time that listings leave to each cheap request. It is many times what a request uses.
// So callers that wait for each answer gain speed, and with it more time, until the listings have their least share.
const cpuReservedPerRequest = time.Millisecond

// requestCounter knows how many cheap requests a node has served lately.
type requestCounter struct {
	count atomic.Int64 // requests in this window

	mu            sync.Mutex
	windowStart   time.Time
	previousCount int64
}

// recentCount returns the requests of about one window.
func (r *requestCounter) recentCount(window time.Duration) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now := time.Now(); now.Sub(r.windowStart) >= window {
		r.previousCount = r.count.Swap(0)
		// A job that pauses asks again in time. If none has asked for long, the requests may be as old.
		if now.Sub(r.windowStart) >= window+max(2*maxPause, window) {
			r.previousCount = 0
		}
		r.windowStart = now
	}
	return max(r.previousCount, r.count.Load())
}

// RecordRequest counts a cheap request that the node has served, or a batch of writes that it has applied.
func (p *Pacer) RecordRequest() { p.requests.count.Add(1) }

// UrgentIfIdle is the urgency of reads for which a client waits. They pause only if that helps other requests.
func (p *Pacer) UrgentIfIdle() Urgency {
	return UrgentIf(p.requests.recentCount(p.window()) < minBusyRequests)
}

// DueIfIdle is the urgency of work without a backlog. It takes more than its least share only if no request is delayed.
func (p *Pacer) DueIfIdle() Urgency { return min(p.UrgentIfIdle(), Due) }

// GrantSpareCPU gives a job the processors that the recent requests do not need, and at least minShare of them.
// nodes is the number of nodes that divide the processors.
func (p *Pacer) GrantSpareCPU(job Job, minShare float64, nodes int) {
	window := p.window()
	claimed := float64(p.requests.recentCount(window)) * float64(cpuReservedPerRequest) / float64(window)
	p.mu.Lock()
	defer p.mu.Unlock()
	spare := 1 - claimed*float64(nodes)/p.cores
	p.jobStates[job].share = max(spare, minShare) * max(p.cores, 1) / float64(nodes) // see SetCores
}
