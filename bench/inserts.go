package bench

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/kringdb/kring/proto/kverr"
)

// insertTracker assigns the numbers of new keys. It also knows the limit below which every key is written. As in YCSB,
// no operation reads a key before its insert was acknowledged.
type insertTracker struct {
	firstNewKey uint64 // number of the first new key
	ackedLimit  atomic.Uint64
	// earlierRunKeys is the number of keys from firstNewKey on that belong to earlier runs. The new keys follow them.
	earlierRunKeys atomic.Uint64

	mu         sync.Mutex
	nextNumber uint64
	// failedNumbers holds numbers to assign again: a gap would hold ackedLimit back forever.
	failedNumbers []uint64
	// ackedAboveLimit holds the keys that were written while the insert at ackedLimit is in progress.
	ackedAboveLimit map[uint64]struct{}
}

func newInsertTracker(first uint64) *insertTracker {
	n := &insertTracker{firstNewKey: first, nextNumber: first, ackedAboveLimit: make(map[uint64]struct{})}
	n.ackedLimit.Store(first)
	return n
}

// storedKeyNumber returns the number in the name of a key. It leaves out the keys of earlier runs, which may have gaps.
func (t *insertTracker) storedKeyNumber(number uint64) uint64 {
	if number < t.firstNewKey {
		return number
	}
	return number + t.earlierRunKeys.Load()
}

// readableKeyCount returns the limit below which every key is written.
func (t *insertTracker) readableKeyCount() uint64 { return t.ackedLimit.Load() }

// allocatedEnd returns the number after the last one that allocateNumber has returned.
func (t *insertTracker) allocatedEnd() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.nextNumber
}

// allocateNumber returns the number of a key to insert. The caller must call finishInsert afterwards.
func (t *insertTracker) allocateNumber() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last := len(t.failedNumbers) - 1; last >= 0 {
		number := t.failedNumbers[last]
		t.failedNumbers = t.failedNumbers[:last]
		return number
	}
	t.nextNumber++
	return t.nextNumber - 1
}

func (t *insertTracker) finishInsert(number uint64, written bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !written {
		t.failedNumbers = append(t.failedNumbers, number)
		return
	}
	t.ackedAboveLimit[number] = struct{}{}
	limit := t.ackedLimit.Load()
	for ; ; limit++ {
		if _, there := t.ackedAboveLimit[limit]; !there {
			break
		}
		delete(t.ackedAboveLimit, limit)
	}
	t.ackedLimit.Store(limit)
}

// beginRun gives a run keys of its own, and returns notes for its result.
func (m *Mix) beginRun(ctx context.Context, t Target) (notes []string) {
	if m.runsStarted.Add(1) > 1 || !m.hasOpKind(OpInsert) {
		return nil
	}
	end, err := findKeyEndByListing(ctx, t, m.Keys)
	if err != nil {
		end, err = findKeyEndByProbing(ctx, t, m.Keys)
	}
	if err != nil {
		return []string{fmt.Sprintf("inserts may have overwritten those of an earlier run, whose keys could not be read: %v", err)}
	}
	m.inserts.earlierRunKeys.Store(end - m.Keys.Count)
	return nil
}

// findKeyEndByListing returns the number after the last key that earlier runs have inserted behind keys.
func findKeyEndByListing(ctx context.Context, t Target, keys Keys) (uint64, error) {
	target, ok := t.(bulkTarget)
	if !ok {
		return 0, errNoListing
	}
	all, end := KeyRange{Prefix: keys.Prefix}, keys.Count
	for start := all.key(end); ; {
		page, more, err := target.listPage(ctx, start, append(all.key(MaxKeys-1), 0), false)
		for _, k := range page {
			if number, ok := all.parseKeyNumber(k.key); ok {
				end = number + 1
			}
		}
		if err != nil || !more || len(page) == 0 {
			return end, err
		}
		start = append(bytes.Clone(page[len(page)-1].key), 0)
	}
}

// findKeyEndByProbing is findKeyEndByListing for a target without listings. It reads keys at growing distances, and
// starts again behind the last one that exists. So it passes the gaps that failed inserts have left.
func findKeyEndByProbing(ctx context.Context, t Target, keys Keys) (uint64, error) {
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
