package usage

import (
	"cmp"
	"math/rand/v2"
	"slices"

	"github.com/kringdb/kring/ring"
)

// This file has the second pass, which reads a sample of the rests and extrapolates it.

// A rest is a stratum of its own if it is more than oddFactor times as large on disk as the median of its class. Overwritten
// values alone make sizes differ by up to that factor. Below oddBytes, the sizes are too coarse: Pebble counts whole blocks.
const (
	oddFactor = 2
	oddBytes  = 32 << 10
)

// class says what a rest contains. The rests of one class are alike, unless keys have hash tags.
type class struct {
	kind   kind
	name   string // of the part, for onePart
	unseen bool   // the sizes on disk are not known
}

type kind uint8

const (
	anchors kind = iota // of collections
	mixed               // keys of any parts
	onePart
)

// rest is a range of keys in one partition that the first pass has skipped.
type rest struct {
	partition ring.PartitionID
	span             // not read yet
	diskBytes uint64 // at the start
	begin     string // the keys from here up to span.from were read
	first     amount // those of them that the first pass has read
}

// stratum is a set of rests that are alike. It reads them one after the other.
type stratum struct {
	class
	rests     []*rest // in random order
	diskBytes uint64  // of all rests
	begun     int     // rests
	done      int     // rests that are read
	complete  amount  // in those
	partial   amount  // in the next one
	direct    amount  // of all that was read: the keys without a further part
	parts     *Tally  // of all that was read; nil for one part, and for one rest
}

// oddAmong sorts the rests of a class by their size, and returns the last ones if they stand out.
func oddAmong(rests []*rest) []*rest {
	if len(rests) == 0 {
		return nil
	}
	slices.SortStableFunc(rests, func(a, b *rest) int { return cmp.Compare(a.diskBytes, b.diskBytes) })
	usual, first := max(oddFactor*rests[(len(rests)-1)/2].diskBytes, oddBytes), len(rests)
	for rests[first-1].diskBytes > usual {
		first--
	}
	return rests[first:]
}

// stratify returns the strata, the largest first.
func (m *measurement) stratify(random *rand.Rand) (strata []*stratum) {
	add := func(c class, rests ...*rest) {
		s := &stratum{class: c, rests: rests}
		for _, r := range rests {
			s.diskBytes += r.diskBytes
		}
		if c.kind != onePart && len(rests) > 1 {
			s.parts = NewTally(m.tally.prefix)
		}
		strata = append(strata, s)
	}
	for _, c := range m.classes {
		rests := m.rests[c]
		odd := oddAmong(rests)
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

// sample lets the strata read in turns, so that all get a sample of the same size. When the time is over, they extrapolate.
func (m *measurement) sample(strata []*stratum) error {
	for len(strata) > 0 && m.used < 1 {
		for _, s := range strata {
			if err := m.takeTurn(s); err != nil {
				return err
			}
		}
		strata = slices.DeleteFunc(strata, func(s *stratum) bool { return s.done == len(s.rests) })
	}
	for _, s := range strata {
		unread, err := m.unread(s)
		if err != nil {
			return err
		}
		m.extrapolate(s, unread)
	}
	return nil
}

// takeTurn lets a stratum read.
func (m *measurement) takeTurn(s *stratum) error {
	for end := m.work + turnWork; m.work < end && s.done < len(s.rests) && m.continues(); {
		if err := m.rehearseRests(s); err != nil {
			return err
		}
		if err := m.readNext(s, end); err != nil {
			return err
		}
	}
	return nil
}

// readNext reads in the current rest of s, until the rest ends or the work reaches end.
func (m *measurement) readNext(s *stratum, end int) (err error) {
	r := s.rests[s.done]
	counted := func(key []byte, a amount) {
		s.partial.add(a)
		if s.kind == onePart {
			return
		}
		if name := m.tally.partOf(key); len(name) == 0 {
			s.direct.add(a)
		} else if s.parts != nil {
			if p := s.parts.add(name, a); p.lastRest <= s.done {
				p.rests, p.lastRest = p.rests+1, s.done+1
			}
		}
	}
	var next string
	if s.kind == anchors {
		next, err = m.readAnchors(r, counted)
	} else {
		next, err = m.read(r.partition, m.keys.within(r.span), func(key []byte, size uint64) bool {
			if m.work >= end {
				return false
			}
			m.count(r.partition, key, size)
			counted(key, amount{1, size})
			return true
		})
	}
	r.from = next
	if next == "" {
		s.complete.add(s.partial)
		s.done, s.partial = s.done+1, amount{}
	}
	return err
}

func (a amount) times(factor float64) amount {
	return amount{uint64(float64(a.keys)*factor + 0.5), uint64(float64(a.bytes)*factor + 0.5)}
}

// unread estimates what s has not read. Complete rests are the better measure, because sizes on disk include overwritten and
// deleted keys, and lack recent ones.
func (m *measurement) unread(s *stratum) (amount, error) {
	if s.done > 0 {
		a := s.complete.times(float64(len(s.rests)-s.done) / float64(s.done))
		return amount{a.keys - min(a.keys, s.partial.keys), a.bytes - min(a.bytes, s.partial.bytes)}, nil
	}
	r, keys := s.rests[0], m.keys
	if s.kind == anchors {
		keys = spans{{r.begin, r.to}}
	}
	before, err := m.diskBytes(r.partition, keys.within(span{r.begin, r.from}))
	if err != nil {
		return amount{}, err
	}
	after, err := m.diskBytes(r.partition, keys.within(r.span))
	if err != nil {
		return amount{}, err
	}
	read := r.first
	read.add(s.partial)
	var a amount
	if before > 0 {
		a = read.times(float64(after) / float64(before))
	}
	one := a
	one.add(s.partial)
	a.add(one.times(float64(len(s.rests) - 1)))
	return a, nil
}

// extrapolate adds what s has not read to the tally.
func (m *measurement) extrapolate(s *stratum, unread amount) {
	m.tally.estimate = true
	usual := 0.0 // the share of its rests that are in usual partitions
	for _, r := range s.rests {
		if s.kind != anchors && !m.odd[r.partition] {
			usual += 1 / float64(len(s.rests))
		}
	}
	m.usual.add(unread.times(usual))
	if s.kind == onePart {
		p := m.tally.add([]byte(s.name), unread)
		p.estimate = true
		p.usual.add(unread.times(usual))
		return
	}
	m.tally.Doubt()
	m.tally.total.add(unread)
	read := s.complete
	read.add(s.partial)
	share := func(name string, a amount) {
		keys, bytes := a.times(float64(unread.keys)/float64(max(read.keys, 1))), a.times(float64(unread.bytes)/float64(max(read.bytes, 1)))
		p, more := m.tally.part([]byte(name)), amount{keys.keys, bytes.bytes}
		p.add(more)
		p.usual.add(more.times(usual))
	}
	if s.direct.bytes > 0 {
		share("", s.direct)
	}
	if s.parts == nil {
		return
	}
	for name, p := range s.parts.parts {
		if p.rests > 1 { // a part that only one rest has is probably in no other partition, as with user:1: or {order-7}:
			share(name, p.amount)
		}
	}
}
