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

func (c *unansweredCounter) recordError(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.count, c.lastErr = c.count+1, err
}

func (c *unansweredCounter) readAndReset() (count uint64, last error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	count, c.count = c.count, 0
	return count, c.lastErr
}

// pooledTarget is a Target that sends requests to addresses that the user has named.
type pooledTarget interface {
	connPools() []*connPool
}

// unansweredMonitor follows the unanswered requests of a run's addresses.
type unansweredMonitor struct {
	pools           []*connPool
	totals          []unansweredCounter
	stops           []int64 // gatewayState.stops of each pool at the last poll
	wasUnresponsive []bool  // state of each pool at the last poll
}

func newUnansweredMonitor(t Target) *unansweredMonitor {
	w := &unansweredMonitor{}
	if a, ok := t.(pooledTarget); ok {
		w.pools = a.connPools()
	}
	w.totals, w.wasUnresponsive = make([]unansweredCounter, len(w.pools)), make([]bool, len(w.pools))
	for _, h := range w.pools {
		_, _ = h.unanswered.readAndReset() // discards the counts from before the run
		w.stops = append(w.stops, h.gateway.stops.Load())
	}
	return w
}

// pollEvents returns an event for each address that has begun to leave requests unanswered, or to stop.
func (m *unansweredMonitor) pollEvents() (events []string) {
	for i, h := range m.pools {
		if stops := h.gateway.stops.Load(); stops > m.stops[i] {
			m.stops[i] = stops
			events = append(events, h.address+" stops: the other addresses get its requests until it is ready again")
		}
		count, last := h.unanswered.readAndReset()
		if count > 0 && !m.wasUnresponsive[i] {
			events = append(events, fmt.Sprintf("%s does not answer: %v", h.address, last))
		}
		m.totals[i].count, m.totals[i].lastErr, m.wasUnresponsive[i] = m.totals[i].count+count, last, count > 0
	}
	return events
}

func (m *unansweredMonitor) notes() (notes []string) {
	for i, h := range m.pools {
		if t := &m.totals[i]; t.count > 0 {
			notes = append(notes, fmt.Sprintf("%s of the failures are requests that %s did not answer; check this address (%v)",
				formatCount(float64(t.count)), h.address, t.lastErr))
		}
	}
	return notes
}
