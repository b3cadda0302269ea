package plan

import "time"

// A load is steady once steadyRequests have arrived again and again for steadyAfter, with no gap above steadyGap.
const (
	steadyRequests = 10
	steadyGap      = 1500 * time.Millisecond
	steadyAfter    = 2 * time.Second
)

// steadiness tells a steady load from rare bursts, such as a batch every few seconds. Both may have the same mean. But
// a burst ends before the throttle can take a step, and slow moves would waste the idle time until the next one.
type steadiness struct {
	pending     uint64    // requests since last
	first, last time.Time // of the present run
	steady      time.Time // when the load was last steady
}

// add counts the requests of one heartbeat.
func (s *steadiness) add(requests uint64, now time.Time) {
	if s.steady.IsZero() { // a new leader assumes a steady load
		s.steady = now
	}
	s.pending += requests
	if s.pending < steadyRequests {
		return
	}
	if now.Sub(s.last) > steadyGap {
		s.first = now
	}
	s.pending, s.last = 0, now
	if now.Sub(s.first) >= steadyAfter {
		s.steady = now
	}
}

// holds reports whether the load was steady at some time within the window of client latency.
func (s *steadiness) holds(now time.Time) bool { return now.Sub(s.steady) < latencyWindow }
