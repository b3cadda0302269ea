package bench

import "sync"

// keyHistory remembers what the target has acknowledged for the keys of a set, so that later answers can be compared
// with it. Its memory is bounded: keys share slots, and a key that has lost its slot is checked less strictly. Other
// writers only raise versions, so they cannot make a correct answer look wrong.
type keyHistory struct {
	slots []historySlot // nil if no operation writes
}

type historySlot struct {
	mu      sync.Mutex
	number  uint64
	version uint64 // the highest that was acknowledged; for a counter, its highest value
	swapped uint64 // the version that the last successful compare-and-set has replaced
}

const maxHistorySlots = 1 << 15

func (h *keyHistory) prepareFor(kind Kind, keys uint64) {
	if kind.Mutates() && h.slots == nil {
		h.slots = make([]historySlot, max(1, min(keys, maxHistorySlots)))
	}
}

// minVersion returns the lowest version that an answer to a request sent from now on can have; 0 if it is not known.
func (h *keyHistory) minVersion(number uint64) uint64 {
	if h.slots == nil {
		return 0
	}
	s := &h.slots[number%uint64(len(h.slots))]
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.number != number {
		return 0
	}
	return s.version
}

// recordWrite records an acknowledged version. swapped is the condition of a compare-and-set, otherwise 0. It reports
// whether another compare-and-set has succeeded with the same condition.
func (h *keyHistory) recordWrite(number, version, swapped uint64) (swappedTwice bool) {
	s := &h.slots[number%uint64(len(h.slots))]
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.number != number {
		s.number, s.version, s.swapped = number, 0, 0
	}
	swappedTwice = swapped != 0 && swapped == s.swapped
	s.version, s.swapped = max(s.version, version), max(s.swapped, swapped)
	return swappedTwice
}
