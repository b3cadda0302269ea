package pacer

import (
	"sync"
	"sync/atomic"
	"time"
)

// A node is idle while it serves fewer than busyRequests in requestsWindow. Gateways and monitors send a few all the time.
const busyRequests, requestsWindow = 3, 200 * time.Millisecond

// staleAfter is longer than a pause, so a job that pauses asks again in time.
const staleAfter = requestsWindow + 2*longestPause

// requestClaim is the processor time that listings leave to each cheap request. It is many times what a request uses.
// So callers that wait for each answer gain speed, and with it more time, until the listings have their least share.
const requestClaim = time.Millisecond

// requests knows how many cheap requests a node has served lately.
type requests struct {
	count atomic.Int64 // in this window

	mu     sync.Mutex
	began  time.Time // of this window
	before int64     // the count of the window before
}

// recent returns the requests of about one window.
func (r *requests) recent() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now := time.Now(); now.Sub(r.began) >= requestsWindow {
		r.before = r.count.Swap(0)
		if now.Sub(r.began) >= staleAfter { // no job has asked for long, so the requests may be as old
			r.before = 0
		}
		r.began = now
	}
	return max(r.before, r.count.Load())
}

// NoteRequest counts a cheap request that the node has served, or a batch of writes that it has applied.
func (p *Pacer) NoteRequest() { p.requests.count.Add(1) }

// UrgentIfIdle is the urgency of reads for which a client waits. They pause only if that helps other requests.
func (p *Pacer) UrgentIfIdle() Urgency { return UrgentIf(p.requests.recent() < busyRequests) }

// ShareSpare gives a job the processors that the recent requests do not need, and at least the part least of them.
// nodes is the number of nodes that divide the processors.
func (p *Pacer) ShareSpare(job Job, least float64, nodes int) {
	claimed := float64(p.requests.recent()) * float64(requestClaim) / float64(requestsWindow)
	p.mu.Lock()
	defer p.mu.Unlock()
	spare := 1 - claimed*float64(nodes)/p.cores
	p.lanes[job].usual.share = max(spare, least) * max(p.cores, 1) / float64(nodes) // see SetCores
}
