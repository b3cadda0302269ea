package plan

import "time"

// A load is steady once minSteadyRequests have arrived again and again for steadyAfter, with no gap above maxSteadyGap.
const (
	minSteadyRequests = 10
	maxSteadyGap      = 1500 * time.Millisecond
	steadyAfter       = 2 * time.Second
)

// steadyLoadDetector tells a steady load from rare bursts, such as a batch every few seconds. Both may have the same mean. But
// a burst ends before the throttle can take a step, and slow moves would waste the idle time until the next one.
type steadyLoadDetector struct {
	pendingRequests      uint64    // requests since lastActive
	runStart, lastActive time.Time // the bounds of the present run
	lastSteady           time.Time
}

// add counts the requests of one heartbeat.
func (s *steadyLoadDetector) add(requests uint64, now time.Time) {
	if s.lastSteady.IsZero() { // a new leader assumes a steady load
		s.lastSteady = now
	}
	s.pendingRequests += requests
	if s.pendingRequests < minSteadyRequests {
		return
	}
	if now.Sub(s.lastActive) > maxSteadyGap {
		s.runStart = now
	}
	s.pendingRequests, s.lastActive = 0, now
	if now.Sub(s.runStart) >= steadyAfter {
		s.lastSteady = now
	}
}

// isSteady reports whether the load was steady at some time within the window of client latency.
func (s *steadyLoadDetector) isSteady(now time.Time) bool {
	return now.Sub(s.lastSteady) < latencyWindow
}
