package bench

import (
	"sync"
	"sync/atomic"
)

// inserts assigns the numbers of new keys. It also knows the limit below which every key is written. As in YCSB, no
// operation reads a key before its insert was acknowledged.
type inserts struct {
	first uint64 // number of the first new key
	limit atomic.Uint64

	mu   sync.Mutex
	next uint64
	// failed holds numbers to assign again: a gap would hold limit back forever.
	failed []uint64
	// written holds the keys above limit that were written while the insert at limit is in progress.
	written map[uint64]struct{}
}

func newInserts(first uint64) *inserts {
	n := &inserts{first: first, next: first, written: make(map[uint64]struct{})}
	n.limit.Store(first)
	return n
}

// readable returns the limit below which every key is written.
func (n *inserts) readable() uint64 { return n.limit.Load() }

// end returns the number after the last one that take has returned.
func (n *inserts) end() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.next
}

// take returns the number of a key to insert. The caller must call ended afterwards.
func (n *inserts) take() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	if last := len(n.failed) - 1; last >= 0 {
		number := n.failed[last]
		n.failed = n.failed[:last]
		return number
	}
	n.next++
	return n.next - 1
}

func (n *inserts) ended(number uint64, written bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !written {
		n.failed = append(n.failed, number)
		return
	}
	n.written[number] = struct{}{}
	limit := n.limit.Load()
	for ; ; limit++ {
		if _, there := n.written[limit]; !there {
			break
		}
		delete(n.written, limit)
	}
	n.limit.Store(limit)
}
