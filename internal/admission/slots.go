package admission

import "time"

const (
	slotStep  = 50 * time.Millisecond
	slotSteps = 256 // covers the longest lease
)

// slots counts the cost of the requests in progress. A request counts only for a lease. If it takes longer, it waits for
// something of its own, such as a failover or a lock, and must not keep other requests out.
type slots struct {
	held   int
	oldest int64 // requests of earlier steps no longer count
	byStep [slotSteps]int
}

// take counts a request, and returns the step that release needs. expire must have been called with the same time.
func (s *slots) take(now time.Duration, cost int) (step int64) {
	step = max(int64(now/slotStep), s.oldest)
	s.byStep[step%slotSteps] += cost
	s.held += cost
	return step
}

func (s *slots) release(step int64, cost int) {
	if step >= s.oldest {
		s.byStep[step%slotSteps] -= cost
		s.held -= cost
	}
}

// expire stops counting the requests whose lease has ended.
func (s *slots) expire(now, lease time.Duration) {
	for first := int64((now - lease) / slotStep); s.oldest < first; s.oldest++ {
		if s.held == 0 {
			s.oldest = first
			return
		}
		s.held -= s.byStep[s.oldest%slotSteps]
		s.byStep[s.oldest%slotSteps] = 0
	}
}
