package usage

import (
	"cmp"
	"math/rand/v2"
	"slices"

	"github.com/kringdb/kring/ring"
)

// This file has the second pass, which reads a sample of the ranges and extrapolates it.

// A range is a stratum of its own if it is more than outlierFactor times as large on disk as the median of its class.
// Overwritten values alone make sizes differ by up to that factor. Below minOutlierBytes, the sizes are too coarse:
// Pebble counts whole blocks.
const (
	outlierFactor   = 2
	minOutlierBytes = 32 << 10
)

// class says what a range contains. The ranges of one class are alike, unless keys have hash tags.
type class struct {
	kind        kind
	name        string // the part's name, for kindOnePart
	sizeUnknown bool
}

type kind uint8

const (
	kindAnchors kind = iota
	kindMixed        // keys of any parts
	kindOnePart
)

// skippedRange is a range of keys in one partition that the first pass has skipped.
type skippedRange struct {
	partition       ring.PartitionID
	span                   // not read yet
	diskBytes       uint64 // measured at the start
	startKey        string // the keys from here up to span.from were read
	firstPassAmount amount // those of them that the first pass has read
}

// stratum is a set of ranges that are alike. It reads them one after the other.
type stratum struct {
	class
	ranges        []*skippedRange // shuffled
	diskBytes     uint64          // the sum over all ranges
	rangesStarted int
	rangesDone    int
	doneAmount    amount // what the completed ranges contain
	partialAmount amount // what was read of the next range
	directKeys    amount // the keys without a further part, among all that were read
	parts         *Tally // counts all that was read; nil for one part, and for one range
}

// sizeOutliers sorts the ranges of a class by their size, and returns the last ones if they stand out.
func sizeOutliers(rests []*skippedRange) []*skippedRange {
	if len(rests) == 0 {
		return nil
	}
	slices.SortStableFunc(rests, func(a, b *skippedRange) int { return cmp.Compare(a.diskBytes, b.diskBytes) })
	usual, first := max(outlierFactor*rests[(len(rests)-1)/2].diskBytes, minOutlierBytes), len(rests)
	for rests[first-1].diskBytes > usual {
		first--
	}
	return rests[first:]
}

// stratify returns the strata, the largest first.
func (m *measurement) stratify(random *rand.Rand) (strata []*stratum) {
	add := func(c class, rests ...*skippedRange) {
		s := &stratum{class: c, ranges: rests}
		for _, r := range rests {
			s.diskBytes += r.diskBytes
		}
		if c.kind != kindOnePart && len(rests) > 1 {
			s.parts = NewTally(m.tally.prefix)
		}
		strata = append(strata, s)
	}
	for _, c := range m.classes {
		rests := m.skippedRanges[c]
		odd := sizeOutliers(rests)
		for _, r := range odd {
			add(c, r)
		}
		rests = rests[:len(rests)-len(odd)]
		shuffle(random, rests)
		add(c, rests...)
	}
	slices.SortStableFunc(strata, func(a, b *stratum) int { return cmp.Compare(b.diskBytes, a.diskBytes) })
	return strata
}

// sampleStrata lets the strata read in turns, so that all get a sample of the same size. When the time is over, they extrapolate.
func (m *measurement) sampleStrata(strata []*stratum) error {
	for len(strata) > 0 && m.timeShareUsed < 1 {
		for _, s := range strata {
			if err := m.takeTurn(s); err != nil {
				return err
			}
		}
		strata = slices.DeleteFunc(strata, func(s *stratum) bool { return s.rangesDone == len(s.ranges) })
	}
	for _, s := range strata {
		unread, err := m.estimateUnread(s)
		if err != nil {
			return err
		}
		m.extrapolate(s, unread)
	}
	return nil
}

// takeTurn lets a stratum read.
func (m *measurement) takeTurn(s *stratum) error {
	for end := m.work + turnWork; m.work < end && s.rangesDone < len(s.ranges) && m.yieldAndCheckTime(); {
		if err := m.prefetchRanges(s); err != nil {
			return err
		}
		if err := m.readNext(s, end); err != nil {
			return err
		}
	}
	return nil
}

// readNext reads in the current range of s, until the range ends or the work reaches end.
func (m *measurement) readNext(s *stratum, end int) (err error) {
	r := s.ranges[s.rangesDone]
	counted := func(key []byte, a amount) {
		s.partialAmount.add(a)
		if s.kind == kindOnePart {
			return
		}
		if name := m.tally.partOf(key); len(name) == 0 {
			s.directKeys.add(a)
		} else if s.parts != nil {
			if p := s.parts.add(name, a); p.lastRange <= s.rangesDone {
				p.rangeCount, p.lastRange = p.rangeCount+1, s.rangesDone+1
			}
		}
	}
	var next string
	if s.kind == kindAnchors {
		next, err = m.readAnchors(r, counted)
	} else {
		next, err = m.read(r.partition, m.keys.within(r.span), func(key []byte, size uint64) bool {
			if m.work >= end {
				return false
			}
			m.countKey(r.partition, key, size)
			counted(key, amount{1, size})
			return true
		})
	}
	r.from = next
	if next == "" {
		s.doneAmount.add(s.partialAmount)
		s.rangesDone, s.partialAmount = s.rangesDone+1, amount{}
	}
	return err
}

func (a amount) scaled(factor float64) amount {
	return amount{uint64(float64(a.keys)*factor + 0.5), uint64(float64(a.bytes)*factor + 0.5)}
}

// estimateUnread estimates what s has not read. Complete ranges are the better measure, because sizes on disk include
// overwritten and deleted keys, and lack recent ones.
func (m *measurement) estimateUnread(s *stratum) (amount, error) {
	if s.rangesDone > 0 {
		a := s.doneAmount.scaled(float64(len(s.ranges)-s.rangesDone) / float64(s.rangesDone))
		return amount{a.keys - min(a.keys, s.partialAmount.keys), a.bytes - min(a.bytes, s.partialAmount.bytes)}, nil
	}
	r, keys := s.ranges[0], m.keys
	if s.kind == kindAnchors {
		keys = spans{{r.startKey, r.to}}
	}
	before, err := m.diskBytes(r.partition, keys.within(span{r.startKey, r.from}))
	if err != nil {
		return amount{}, err
	}
	after, err := m.diskBytes(r.partition, keys.within(r.span))
	if err != nil {
		return amount{}, err
	}
	read := r.firstPassAmount
	read.add(s.partialAmount)
	var a amount
	if before > 0 {
		a = read.scaled(float64(after) / float64(before))
	}
	one := a
	one.add(s.partialAmount)
	a.add(one.scaled(float64(len(s.ranges) - 1)))
	return a, nil
}

// extrapolate adds what s has not read to the tally.
func (m *measurement) extrapolate(s *stratum, unread amount) {
	m.tally.estimated = true
	usual := 0.0 // the share of its ranges that are in typical partitions
	for _, r := range s.ranges {
		if s.kind != kindAnchors && !m.outliers[r.partition] {
			usual += 1 / float64(len(s.ranges))
		}
	}
	m.typicalTotal.add(unread.scaled(usual))
	if s.kind == kindOnePart {
		p := m.tally.add([]byte(s.name), unread)
		p.estimated = true
		p.typicalAmount.add(unread.scaled(usual))
		return
	}
	m.tally.MarkRough()
	m.tally.total.add(unread)
	read := s.doneAmount
	read.add(s.partialAmount)
	share := func(name string, a amount) {
		keys, bytes := a.scaled(float64(unread.keys)/float64(max(read.keys, 1))), a.scaled(float64(unread.bytes)/float64(max(read.bytes, 1)))
		p, more := m.tally.part([]byte(name)), amount{keys.keys, bytes.bytes}
		p.add(more)
		p.typicalAmount.add(more.scaled(usual))
	}
	if s.directKeys.bytes > 0 {
		share("", s.directKeys)
	}
	if s.parts == nil {
		return
	}
	for name, p := range s.parts.parts {
		// A part that only one range has is probably in no other partition, as with "user:1:" or "{order-7}:".
		if p.rangeCount > 1 {
			share(name, p.amount)
		}
	}
}
