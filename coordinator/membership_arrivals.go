package coordinator

import (
	"maps"
	"time"

	"github.com/kringdb/kring/ring"
)

// arrivalLasts limits how long a registration without a known outcome excuses a node's silence.
const arrivalLasts = 15 * time.Second

// arrival is one start of a node whose registration the coordinators are deciding. The partition map has that start before
// the leader notes its first sign of life. Without the arrival, the node would seem silent since the leader's election.
type arrival struct {
	ring.Replica
	boot, start uint64
}

func arrivalOf(m *ring.Member) arrival { return arrival{m.Replica(), m.Boot, m.Start} }

// expect notes that a's registration is about to be proposed.
func (h *heartbeats) expect(a arrival, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.arrivals, func(_ arrival, until time.Time) bool { return !now.Before(until) })
	if h.arrivals == nil {
		h.arrivals = map[arrival]time.Time{}
	}
	h.arrivals[a] = now.Add(arrivalLasts)
}

// decided ends expect. If the registration was accepted, the caller must call registered first.
func (h *heartbeats) decided(a arrival) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.arrivals, a)
}

// arrives reports whether m's registration has not been answered yet. The caller must hold mu.
func (h *heartbeats) arrives(m *ring.Member, now time.Time) bool {
	return len(h.arrivals) > 0 && now.Before(h.arrivals[arrivalOf(m)])
}
