package near

import (
	"sync/atomic"
	"time"
)

// Progress lets one read wait for a follower while data arrives from it: its own answer, or large ones ahead of it. The zero value
// waits no longer.
type Progress struct {
	MaxDeadline time.Time // limits all waiting

	received                       *atomic.Uint64
	bytesAtStart, bytesAtLastCheck uint64 // values of received
}

// Begin names the count of the bytes from the follower.
func (p *Progress) Begin(received *atomic.Uint64) {
	p.received, p.bytesAtStart = received, received.Load()
	p.bytesAtLastCheck = p.bytesAtStart
}

// Extend returns the read's next deadline when the last one has passed. ok is false if the read should end.
func (p *Progress) Extend(now time.Time) (deadline time.Time, ok bool) {
	if p.received == nil || !now.Before(p.MaxDeadline) || p.received.Load()-p.bytesAtLastCheck < MinProgressBytes {
		return deadline, false
	}
	p.bytesAtLastCheck = p.received.Load()
	return now.Add(min(StallTimeout, p.MaxDeadline.Sub(now))), true
}

// Bytes returns how many have arrived since Begin.
func (p *Progress) Bytes() uint64 {
	if p.received == nil {
		return 0
	}
	return p.received.Load() - p.bytesAtStart
}
