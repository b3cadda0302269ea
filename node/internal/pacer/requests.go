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

// requests knows whether a node has served cheap requests lately.
type requests struct {
	count atomic.Int32 // in this window; it stops at about busyRequests, so that a busy node only reads it

	mu      sync.Mutex
	began   time.Time // of this window
	wasBusy bool      // in the window before
}

// NoteRequest counts a cheap request that the node has served, or a batch of writes that it has applied.
func (p *Pacer) NoteRequest() {
	if p.requests.count.Load() < busyRequests {
		p.requests.count.Add(1)
	}
}

// UrgentIfIdle is the urgency of reads for which a client waits. They pause only if that helps other requests.
func (p *Pacer) UrgentIfIdle() Urgency {
	r := &p.requests
	r.mu.Lock()
	defer r.mu.Unlock()
	if now := time.Now(); now.Sub(r.began) >= requestsWindow {
		// If no job has asked for long, the requests may be as old.
		r.began, r.wasBusy = now, r.count.Swap(0) >= busyRequests && now.Sub(r.began) < staleAfter
	}
	return UrgentIf(!r.wasBusy && r.count.Load() < busyRequests)
}
