package rangeindex

import (
	"math"
	"slices"
	"strings"

	"github.com/kringdb/kring/ring"
)

// Listing describes what a listing reads.
type Listing struct {
	Partitions []ring.PartitionID
	Range           // not empty
	Reverse    bool // it begins with the last key
}

// Find narrows a listing that needs about so many keys. The result has the first part of the range, or all of it. It lacks only
// partitions that have no key in that part.
func (x *Index) Find(l Listing, keys int) Listing {
	if len(l.Partitions) <= toleratedSeeks {
		return l
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, id := range l.Partitions {
		p := x.partition(id)
		p.recentlyListed, p.matched = true, false
	}
	// With twice as many entries as partitions, nearly all partitions have a key.
	s := search{index: x, Listing: l, unread: l.Range, entriesWanted: keys, entriesLeft: 2 * len(l.Partitions), oldestRound: math.MaxUint64}
	x.forEachLeaf(l.Range, l.Reverse, s.visitLeaf)
	if !s.complete {
		return l
	}
	s.Partitions = nil
	for _, id := range l.Partitions {
		if p := &x.partitions[id]; p.matched || p.firstIndexedRound == 0 || p.firstIndexedRound > s.oldestRound || p.dataVersion != x.config.DataVersion(id) {
			s.Partitions = append(s.Partitions, id)
		}
	}
	return s.Listing
}

// search is one call of Find.
type search struct {
	index *Index
	Listing
	unread                     Range
	entriesWanted, entriesLeft int
	oldestRound                uint64 // the oldest round of the visited leaves
	complete                   bool   // the leaves have covered all of Range
}

// visitLeaf names the partitions that the next leaf has in the range. It reports whether the search needs another leaf.
func (s *search) visitLeaf(l *leaf) bool {
	if s.Reverse && !l.extendsTo(s.unread.To) || !s.Reverse && l.From > s.unread.From {
		return false // the range between is unknown
	}
	x := s.index
	l.referenced, l.idleRepacks, s.oldestRound = true, 0, min(s.oldestRound, l.round)
	x.matches.reset()
	for x.reader.open(l); x.reader.next(); {
		if prefix := unsafeString(x.reader.prefix); s.unread.overlapsPrefix(prefix) {
			x.matches.add(prefix, x.reader.partition)
		}
	}
	matches := x.matches.list
	if len(matches) > s.entriesWanted {
		s.truncateRange(l, matches)
	}
	for _, e := range matches {
		if s.overlapsPrefix(e.prefix) {
			x.partitions[e.partition].matched = true
		}
	}
	s.entriesWanted, s.entriesLeft = s.entriesWanted-len(matches), s.entriesLeft-len(matches)-1
	if s.Reverse {
		s.unread.To, s.complete = l.From, l.From <= s.From
	} else {
		s.unread.From, s.complete = l.To, l.extendsTo(s.To)
	}
	return !s.complete && s.entriesLeft > 0
}

// extendsTo reports whether r ends at or after the end of another range.
func (r Range) extendsTo(to string) bool { return r.To == "" || to != "" && r.To >= to }

// truncateRange ends the range within a leaf, after the wanted entries. Any end would be correct.
func (s *search) truncateRange(l *leaf, matches []entry) {
	slices.SortFunc(matches, compareEntries)
	if s.Reverse {
		s.From = max(s.From, l.From, strings.Clone(matches[len(matches)-1-s.entriesWanted].prefix))
	} else if end := matches[s.entriesWanted].prefix; end > s.unread.From {
		s.To = strings.Clone(end)
	} else if !l.extendsTo(s.To) {
		s.To = l.To
	}
}
