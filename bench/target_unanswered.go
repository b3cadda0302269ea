package bench

import (
	"fmt"
	"sync"
)

// unansweredCounter counts the requests that one address did not answer. Their error codes are those of a cluster that
// cannot serve, so a result must name the address.
type unansweredCounter struct {
	mu      sync.Mutex
	count   uint64
	lastErr error
}

func (s *unansweredCounter) recordError(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count, s.lastErr = s.count+1, err
}

func (s *unansweredCounter) readAndReset() (count uint64, last error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	count, s.count = s.count, 0
	return count, s.lastErr
}

// pooledTarget is a Target that sends requests to addresses that the user has named.
type pooledTarget interface {
	connPools() []*connPool
}

// unansweredMonitor follows the unanswered requests of a run's addresses.
type unansweredMonitor struct {
	pools           []*connPool
	totals          []unansweredCounter
	wasUnresponsive []bool // state of each pool at the last poll
}

func newUnansweredMonitor(t Target) *unansweredMonitor {
	w := &unansweredMonitor{}
	if a, ok := t.(pooledTarget); ok {
		w.pools = a.connPools()
	}
	w.totals, w.wasUnresponsive = make([]unansweredCounter, len(w.pools)), make([]bool, len(w.pools))
	for _, h := range w.pools {
		_, _ = h.unanswered.readAndReset() // discards the counts from before the run
	}
	return w
}

// pollEvents returns an event for each address that has begun to leave requests unanswered.
func (w *unansweredMonitor) pollEvents() (events []string) {
	for i, h := range w.pools {
		count, last := h.unanswered.readAndReset()
		if count > 0 && !w.wasUnresponsive[i] {
			events = append(events, fmt.Sprintf("%s does not answer: %v", h.address, last))
		}
		w.totals[i].count, w.totals[i].lastErr, w.wasUnresponsive[i] = w.totals[i].count+count, last, count > 0
	}
	return events
}

func (w *unansweredMonitor) notes() (notes []string) {
	for i, h := range w.pools {
		if t := &w.totals[i]; t.count > 0 {
			notes = append(notes, fmt.Sprintf("%s of the failures are requests that %s did not answer; check this address (%v)",
				formatCount(float64(t.count)), h.address, t.lastErr))
		}
	}
	return notes
}
