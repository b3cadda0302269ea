// Package gaps lets listings skip tombstones without a compaction.
//
// The head of a queue lies behind the tombstones of all finished jobs, in every partition. A compaction of those would
// rewrite all tables. So an iterator that has stepped over many tombstones records their range as a gap, which has no
// live key. Later iterators seek past the gap, and a put into it divides it. Gaps exist only in memory.
package gaps

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
	"strings"
	"sync"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/store/internal/keyspan"
)

const (
	// PrefixBytes is the length of the prefix that the keys of a partition's generation share.
	PrefixBytes = 9

	maxGapsPerPartition = 64
	maxGapPieces        = 10      // pieces that one write leaves of a gap, because each costs a listing a seek
	maxGapBytes         = 4 << 20 // total size of all gaps
	maxRecentWriteBytes = 4 << 20 // total size of the keys that are kept for open iterators
	overheadBytes       = 64      // memory overhead of a gap or a kept key
)

// Prefix names a generation of a partition.
type Prefix [PrefixBytes]byte

// Set has the gaps of one Pebble database. The zero value is empty. It is safe for concurrent use.
type Set struct {
	mu            sync.Mutex
	gaps          map[Prefix][]gap // sorted, and never modified, because iterators share them
	gapBytes      int
	excisionCount uint64 // the number of excisions when the gaps were found
	clock         uint64 // counts writes and new gaps

	// An iterator sees an older state. So the keys that were put since then must be cut out of the gaps that it finds.
	openIterators    int
	currentWrite     write
	recentWrites     map[Prefix][]write // writes made while iterators were open, oldest first
	recentWriteBytes int
	writesDroppedAt  uint64 // recentWrites lacks writes up to this time
}

type gap struct {
	keyspan.Span
	foundAt uint64
}

type write struct {
	prefix  Prefix
	keys    []string // sorted, without the prefix
	endedAt uint64
}

// Put calls commit, which must put these keys into Pebble. They are sorted, and lack the prefix. Every new key must
// reach Pebble this way, and the calls must not overlap.
func (s *Set) Put(prefix Prefix, keys []string, commit func() error) error {
	s.mu.Lock()
	s.currentWrite = write{prefix: prefix, keys: keys}
	s.setGaps(prefix, s.currentWrite.splitGaps(s.gaps[prefix]))
	s.mu.Unlock()
	defer s.endWrite()
	return commit()
}

func (s *Set) endWrite() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clock++
	w := s.currentWrite
	s.currentWrite = write{}
	if s.openIterators == 0 || len(w.keys) == 0 {
		return
	}
	w.keys, w.endedAt = slices.Clone(w.keys), s.clock
	for i, key := range w.keys {
		w.keys[i] = strings.Clone(key) // the key shares its memory with values
		s.recentWriteBytes += len(key) + overheadBytes
	}
	if s.recentWrites == nil {
		s.recentWrites = make(map[Prefix][]write)
	}
	s.recentWrites[w.prefix] = append(s.recentWrites[w.prefix], w)
	if s.recentWriteBytes > maxRecentWriteBytes {
		s.dropRecentWrites()
	}
}

func (s *Set) dropRecentWrites() {
	s.recentWrites, s.recentWriteBytes, s.writesDroppedAt = nil, 0, s.clock
}

// setGaps sets the gaps of a partition. At a limit, it forgets the partition's oldest gaps, or those of any partitions.
func (s *Set) setGaps(prefix Prefix, gaps []gap) {
	if most := knob.Value("gaps.count", maxGapsPerPartition); len(gaps) > most {
		knob.Mark("gaps.count")
		gaps = keepLowest(gaps, most, func(g gap) int { return int(s.clock - g.foundAt) })
	}
	s.gapBytes += bytesOf(gaps) - bytesOf(s.gaps[prefix])
	delete(s.gaps, prefix)
	if len(gaps) == 0 {
		return
	}
	for other, its := range s.gaps {
		if s.gapBytes <= maxGapBytes {
			break
		}
		s.gapBytes -= bytesOf(its)
		delete(s.gaps, other)
	}
	if s.gaps == nil {
		s.gaps = make(map[Prefix][]gap)
	}
	s.gaps[prefix] = gaps
}

func bytesOf(gaps []gap) (n int) {
	for _, g := range gaps {
		n += len(g.From) + len(g.To) + overheadBytes
	}
	return n
}

// add records a range in which an iterator has found no key.
func (s *Set) add(empty keyspan.Span, by *Iter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if by.openedAt < s.writesDroppedAt || by.excisionCount != s.excisionCount {
		return
	}
	s.clock++
	prefix, gaps := Prefix(empty.From), []gap{{empty, s.clock}}
	if s.currentWrite.prefix == prefix {
		gaps = s.currentWrite.splitGaps(gaps)
	}
	for _, w := range slices.Backward(s.recentWrites[prefix]) {
		if w.endedAt <= by.openedAt {
			break
		}
		gaps = keepLowest(w.splitGaps(gaps), maxGapPieces, sharedPrefixLen)
	}
	s.setGaps(prefix, merge(append(gaps, s.gaps[prefix]...)))
}

// splitGaps returns what the write leaves of the gaps.
func (w *write) splitGaps(gaps []gap) (left []gap) {
	var scratch []byte
	key := func(i int) []byte {
		scratch = append(append(scratch[:0], w.prefix[:]...), w.keys[i]...)
		return scratch
	}
	for _, g := range gaps {
		var pieces []gap
		first := sort.Search(len(w.keys), func(i int) bool { return bytes.Compare(key(i), g.From) >= 0 })
		for i := first; i < len(w.keys) && g.Has(key(i)); i++ {
			below := g
			g.From = keyspan.Successor(key(i))
			below.To = g.From[:len(g.From)-1]
			pieces = append(pieces, below)
		}
		knob.MarkIf("gaps.divided", len(pieces) > 0)
		pieces = slices.DeleteFunc(append(pieces, g), gap.Empty)
		left = append(left, keepLowest(pieces, maxGapPieces, sharedPrefixLen)...)
	}
	return left
}

// sharedPrefixLen returns how many bytes the ends of a gap share. Few tombstones lie between two new jobs of one queue.
func sharedPrefixLen(g gap) (n int) {
	for n < min(len(g.From), len(g.To)) && g.From[n] == g.To[n] {
		n++
	}
	return n
}

func byStart(a, b gap) int { return bytes.Compare(a.From, b.From) }

// keepLowest returns the n gaps of the lowest rank, in the order of their keys. It may reorder gaps.
func keepLowest(gaps []gap, n int, rank func(gap) int) []gap {
	if len(gaps) <= n {
		return gaps
	}
	slices.SortStableFunc(gaps, func(a, b gap) int { return cmp.Compare(rank(a), rank(b)) })
	return slices.SortedFunc(slices.Values(gaps[:n]), byStart)
}

// merge joins gaps that overlap or touch.
func merge(gaps []gap) (merged []gap) {
	slices.SortFunc(gaps, byStart)
	for _, g := range gaps {
		if len(merged) == 0 || bytes.Compare(g.From, merged[len(merged)-1].To) > 0 {
			merged = append(merged, g)
			continue
		}
		last := &merged[len(merged)-1]
		last.foundAt = max(last.foundAt, g.foundAt)
		if bytes.Compare(g.To, last.To) > 0 {
			last.To = g.To
		}
	}
	return merged
}
