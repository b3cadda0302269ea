package near

import (
	"sync/atomic"
	"time"
)

// Progress lets one read wait for a follower while data arrives from it: its own answer, or large ones ahead of it. The zero value
// waits no longer.
type Progress struct {
	Limit time.Time // of all waiting

	received    *atomic.Uint64
	first, last uint64 // values of received
}

// Begin names the count of the bytes from the follower.
func (p *Progress) Begin(received *atomic.Uint64) {
	p.received, p.first = received, received.Load()
	p.last = p.first
}

// Extend returns the read's next deadline when the last one has passed. ok is false if the read should end.
func (p *Progress) Extend(now time.Time) (deadline time.Time, ok bool) {
	if p.received == nil || !now.Before(p.Limit) || p.received.Load()-p.last < LeastProgress {
		return deadline, false
	}
	p.last = p.received.Load()
	return now.Add(min(Patience, p.Limit.Sub(now))), true
}

// Bytes returns how many have arrived since Begin.
func (p *Progress) Bytes() uint64 {
	if p.received == nil {
		return 0
	}
	return p.received.Load() - p.first
}
