package admission

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/flow"
)

const (
	// A Link has in flight what it delivers within linkHorizon and two transfers without a queue, plus minLinkWindow. Two
	// transfers keep each hop of a write busy, and the horizon covers pauses of disks and processors.
	linkHorizon   = 250 * time.Millisecond
	minLinkWindow = 3 << 19
	// minLinkStallTimeout is the least time without progress after which a transfer stops counting. It then waits for a lock or
	// a failover, and must not keep others out.
	minLinkStallTimeout = time.Second
)

// Link shares one direction of a network link between large transfers. If all began at once, all would be late. It is
// safe for concurrent use.
type Link struct {
	queues
	window     flow.Window
	minLatency time.Duration // the shortest transfer since the last one that had the link to itself
	latency    time.Duration // follows the slower recent transfers
	stalledFor time.Duration // the timeout of the latest stall; 0: a transfer has ended without one since
}

// NewLink returns a Link that knows nothing about its bandwidth.
func NewLink() *Link {
	l := &Link{window: flow.Window{MinBytes: minLinkWindow, Span: linkHorizon}}
	l.init(l, newFloods(), new(counts))
	l.trackLeaks()
	return l
}

// Limit returns how many bytes may be in flight.
func (l *Link) Limit() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.window.Limit(l.now())
}

// MayBeSlow reports whether a transfer of this size is worth a round trip that may save repeating it.
func (l *Link) MayBeSlow(bytes int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	limit := l.window.Limit(l.now())
	return 2*bytes > limit || 32*bytes > limit && l.latency > linkHorizon
}

// Transfer calls transfer when the link has room. r.Cost is the bytes to expect, and transfer returns those that have
// crossed. meter is that of the transfer's connection. r needs a Deadline: once it has waited, it must still have twice
// the time that recent transfers have taken, because one that times out wastes the link.
func (l *Link) Transfer(ctx context.Context, r Request, meter *flow.Meter, transfer func() (bytes int)) error {
	timeout, admitted := time.Until(r.Deadline), false
	r.Backpressured = true // its timeout is known, so the queue need not look for a flood
	r.CallerGone = func() bool { return !admitted && time.Until(r.Deadline) < min(2*l.latency, timeout*7/8) }
	ticket, err := l.Acquire(ctx, r)
	if err != nil {
		return err
	}
	leave := sync.OnceFunc(ticket.Release)
	defer leave()
	l.mu.Lock()
	admitted = true
	began, alone, stall := l.window.Send(l.now(), 0), l.window.InFlight() == r.Cost, l.stallTimeout()
	l.mu.Unlock()
	stalled := false
	defer meter.Watch(stall, func() {
		l.mu.Lock()
		stalled, l.stalledFor = true, stall
		l.mu.Unlock()
		leave()
	}).Stop()

	bytes := transfer()
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	took := now - began.At
	if stalled { // it has waited for a failover or a lock, and says nothing about the link
		return nil
	}
	l.latency, l.stalledFor = max(took, (3*l.latency+took)/4), 0
	if 2*bytes >= r.Cost && (alone || took <= cmp.Or(l.minLatency, took)) {
		l.minLatency, l.window.Span = took, linkHorizon+max(min(2*took, timeout/3-linkHorizon), 0)
	}
	l.window.RecordDelivery(now, began, bytes)
	return nil
}

// stallTimeout doubles with each stall, because the link may be that slow. Then a transfer ends without one, and
// measures it.
func (l *Link) stallTimeout() time.Duration {
	return max(2*l.latency, 2*l.stalledFor, minLinkStallTimeout)
}

func (l *Link) fits(int, int) bool { return l.window.Available(l.now()) >= 0 }

func (l *Link) allocate(t Ticket) Ticket {
	l.window.Send(l.now(), t.cost)
	return t
}

func (l *Link) deallocate(_ time.Duration, t Ticket, _ bool) { l.window.Release(t.cost) }
