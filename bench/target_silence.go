package bench

import (
	"fmt"
	"sync"
)

// silences counts the requests that one address did not answer. Their error codes are those of a cluster that cannot serve,
// so a result must name the address.
type silences struct {
	mu    sync.Mutex
	count uint64
	last  error
}

func (s *silences) note(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count, s.last = s.count+1, err
}

func (s *silences) take() (count uint64, last error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	count, s.count = s.count, 0
	return count, s.last
}

// addressed is a Target that sends requests to addresses that the user has named.
type addressed interface {
	addresses() []*restHost
}

// silenceWatch follows the unanswered requests of a run's addresses.
type silenceWatch struct {
	hosts  []*restHost
	totals []silences
	silent []bool // at the last look
}

func newSilenceWatch(t Target) *silenceWatch {
	w := &silenceWatch{}
	if a, ok := t.(addressed); ok {
		w.hosts = a.addresses()
	}
	w.totals, w.silent = make([]silences, len(w.hosts)), make([]bool, len(w.hosts))
	for _, h := range w.hosts {
		_, _ = h.silences.take() // those before the run
	}
	return w
}

// look returns an event for each address that has begun to leave requests unanswered.
func (w *silenceWatch) look() (events []string) {
	for i, h := range w.hosts {
		count, last := h.silences.take()
		if count > 0 && !w.silent[i] {
			events = append(events, fmt.Sprintf("%s does not answer: %v", h.address, last))
		}
		w.totals[i].count, w.totals[i].last, w.silent[i] = w.totals[i].count+count, last, count > 0
	}
	return events
}

func (w *silenceWatch) notes() (notes []string) {
	for i, h := range w.hosts {
		if t := &w.totals[i]; t.count > 0 {
			notes = append(notes, fmt.Sprintf("%s of the failures are requests that %s did not answer; check this address (%v)",
				formatCount(float64(t.count)), h.address, t.last))
		}
	}
	return notes
}
