package gaps

import (
	"bytes"
	"iter"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/store/internal/keyspan"
)

const (
	stepsPerSeek = 8  // what a seek costs, in steps to the next record
	minGapSteps  = 16 // steps that one move must cost to record a gap
)

// Excisions opens iterators, and counts the repairs that have replaced records. Each repair ends all gaps.
type Excisions interface {
	NewIter(db *pebble.DB, o *pebble.IterOptions) (*pebble.Iterator, error)
	Count() uint64
}

// Iter is a Pebble iterator that skips gaps and records new ones. After each SetBounds, it makes one pass: with First
// and Next, or with Last and Prev.
type Iter struct {
	raw           *pebble.Iterator
	set           *Set
	gaps          map[Prefix][]gap // the gaps that hold for the state which raw sees
	openedAt      uint64           // Set.clock
	excisionCount uint64

	bounds          keyspan.Span
	reverse         bool
	parts           []keyspan.Span // the pieces of the bounds, between the gaps, in the order of the pass
	nextPart        int
	moveStartKey    []byte // the bound of the range that the present move covers
	stepsBeforeMove uint64 // the count in raw's statistics
}

// NewIter returns an iterator that knows the gaps of these partitions. The caller must close it.
func (s *Set) NewIter(db *pebble.DB, x Excisions, partitions iter.Seq[Prefix]) (_ *Iter, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	it := &Iter{set: s, openedAt: s.clock, excisionCount: x.Count()}
	if it.raw, err = x.NewIter(db, nil); err != nil {
		return nil, err
	}
	s.openIterators++
	if count := x.Count(); count != s.excisionCount {
		s.gaps, s.gapBytes, s.excisionCount = nil, 0, count
	}
	if len(s.gaps) > 0 {
		it.gaps = make(map[Prefix][]gap)
		for prefix := range partitions {
			if gaps := s.gaps[prefix]; gaps != nil {
				it.gaps[prefix] = gaps
			}
		}
	}
	return it, nil
}

// Clone returns another iterator over the same state. The caller must close it.
func (it *Iter) Clone(o pebble.CloneOptions) (*Iter, error) {
	raw, err := it.raw.Clone(o)
	if err != nil {
		return nil, err
	}
	it.set.mu.Lock()
	defer it.set.mu.Unlock()
	it.set.openIterators++
	return &Iter{raw: raw, set: it.set, gaps: it.gaps, openedAt: it.openedAt, excisionCount: it.excisionCount}, nil
}

func (it *Iter) Close() error {
	s := it.set
	s.mu.Lock()
	s.openIterators--
	if s.openIterators == 0 {
		s.dropRecentWrites()
	}
	s.mu.Unlock()
	return it.raw.Close()
}

func (it *Iter) Key() []byte                  { return it.raw.Key() }
func (it *Iter) ValueAndErr() ([]byte, error) { return it.raw.ValueAndErr() }
func (it *Iter) Error() error                 { return it.raw.Error() }
func (it *Iter) Stats() pebble.IteratorStats  { return it.raw.Stats() }

func (it *Iter) ResetStats() {
	it.raw.ResetStats()
	it.stepsBeforeMove = 0
}

// SetBounds sets a range within one partition. The keys must not change during the pass.
func (it *Iter) SetBounds(from, to []byte) {
	rest := keyspan.Span{From: from, To: to}
	it.bounds, it.parts, it.nextPart = rest, it.parts[:0], 0
	for _, g := range it.gaps[Prefix(from)] {
		if !g.Intersect(rest).Empty() {
			it.parts = append(it.parts, keyspan.Span{From: rest.From, To: g.From})
			rest.From = g.To
		}
	}
	it.parts = slices.DeleteFunc(append(it.parts, rest), keyspan.Span.Empty)
}

func (it *Iter) First() bool {
	it.reverse, it.moveStartKey = false, append(it.moveStartKey[:0], it.bounds.From...)
	return it.finishMove(false)
}

// Next steps over the older versions of a key, of which a memtable can have thousands. Such a move records a gap right
// behind the key, so later iterators leave the key without a step.
//
// Pebble's NextPrefix would skip these versions at once. But in Pebble 2.1.7, it drops the error of a read within the
// span of a range deletion, and omits the rest of that table.
func (it *Iter) Next() bool {
	it.moveStartKey = append(append(it.moveStartKey[:0], it.raw.Key()...), 0)
	endsPart := bytes.Equal(it.moveStartKey, it.parts[it.nextPart-1].To)
	return it.finishMove(!endsPart && it.raw.Next())
}

func (it *Iter) Last() bool {
	slices.Reverse(it.parts)
	it.reverse, it.moveStartKey = true, append(it.moveStartKey[:0], it.bounds.To...)
	return it.finishMove(false)
}

func (it *Iter) Prev() bool {
	it.moveStartKey = append(it.moveStartKey[:0], it.raw.Key()...)
	return it.finishMove(it.raw.Prev())
}

// finishMove continues in the next parts until the iterator is valid. It records a gap if the move was costly.
func (it *Iter) finishMove(valid bool) bool {
	var seeks uint64
	for ; !valid && it.nextPart < len(it.parts) && it.raw.Error() == nil; it.nextPart++ {
		it.raw.SetBounds(it.parts[it.nextPart].From, it.parts[it.nextPart].To)
		if it.reverse {
			valid = it.raw.Last()
		} else {
			valid = it.raw.First()
		}
		seeks++
	}
	before := it.stepsBeforeMove
	it.stepsBeforeMove = it.raw.Stats().InternalStats.PointCount
	if knob.Exceeds("gaps.steps", int(it.stepsBeforeMove-before+seeks*stepsPerSeek), minGapSteps) && it.raw.Error() == nil {
		if empty := it.skippedSpan(valid); !empty.Empty() {
			knob.MarkIf("gaps.backwards", it.reverse && valid)
			it.set.add(keyspan.Span{From: bytes.Clone(empty.From), To: bytes.Clone(empty.To)}, it)
		}
	}
	return valid
}

// skippedSpan returns the range in which the present move has found no key.
func (it *Iter) skippedSpan(valid bool) keyspan.Span {
	switch {
	case it.reverse && valid:
		return keyspan.Span{From: keyspan.Successor(it.raw.Key()), To: it.moveStartKey}
	case it.reverse:
		return keyspan.Span{From: it.bounds.From, To: it.moveStartKey}
	case valid:
		return keyspan.Span{From: it.moveStartKey, To: it.raw.Key()}
	}
	return keyspan.Span{From: it.moveStartKey, To: it.bounds.To}
}
