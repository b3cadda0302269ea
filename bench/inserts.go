package bench

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/kringdb/kring/proto/kverr"
)

// inserts assigns the numbers of new keys. It also knows the limit below which every key is written. As in YCSB, no
// operation reads a key before its insert was acknowledged.
type inserts struct {
	first uint64 // number of the first new key
	limit atomic.Uint64
	// earlier is the number of keys from first on that belong to earlier runs. The new keys follow them.
	earlier atomic.Uint64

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

// key returns the number in the name of a key. It leaves out the keys of earlier runs, which may have gaps.
func (n *inserts) key(number uint64) uint64 {
	if number < n.first {
		return number
	}
	return number + n.earlier.Load()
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

// beginRun gives a run keys of its own, and returns notes for its result.
func (m *Mix) beginRun(ctx context.Context, t Target) (notes []string) {
	if m.runs.Add(1) > 1 || !m.has(OpInsert) {
		return nil
	}
	end, err := listEnd(ctx, t, m.Keys)
	if err != nil {
		end, err = probeEnd(ctx, t, m.Keys)
	}
	if err != nil {
		return []string{fmt.Sprintf("inserts may have overwritten those of an earlier run, whose keys could not be read: %v", err)}
	}
	m.keys.earlier.Store(end - m.Keys.Count)
	return nil
}

// listEnd returns the number after the last key that earlier runs have inserted behind keys.
func listEnd(ctx context.Context, t Target, keys Keys) (uint64, error) {
	target, ok := t.(bulk)
	if !ok {
		return 0, errNoListing
	}
	all, end := KeyRange{Prefix: keys.Prefix}, keys.Count
	for start := all.key(end); ; {
		page, more, err := target.page(ctx, start, append(all.key(MaxKeys-1), 0), false)
		for _, k := range page {
			if number, ok := all.number(k.key); ok {
				end = number + 1
			}
		}
		if err != nil || !more || len(page) == 0 {
			return end, err
		}
		start = append(bytes.Clone(page[len(page)-1].key), 0)
	}
}

// probeEnd is listEnd for a target without listings. It reads keys at growing distances, and starts again behind the last one
// that exists. So it passes the gaps that failed inserts have left.
func probeEnd(ctx context.Context, t Target, keys Keys) (uint64, error) {
	end := keys.Count
	for from := uint64(0); from != end; {
		from = end
		for step := uint64(1); from+step <= MaxKeys && (step <= defaultOutstanding || end > from+step/4); step *= 2 {
			switch _, err := t.Get(ctx, keys.Append(nil, from+step-1), nil); {
			case err == nil:
				end = from + step
			case kverr.CodeOf(err) != kverr.NotFound:
				return 0, err
			}
		}
	}
	return end, nil
}
