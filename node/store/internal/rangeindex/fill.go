package rangeindex

import (
	"slices"
	"strings"

	"github.com/kringdb/kring/ring"
)

const (
	// toleratedSeeks in vain are normal for a listing, because the entries have only prefixes.
	toleratedSeeks = 16
	// A round of filling begins when listings have wasted two seeks for each partition, which is the least that it
	// costs. If the index is full, what it reads displaces other leaves. Listings must then have wasted far more than
	// a round can cost.
	wastedSeeksToFill, wastedSeeksToFillIfFull = 2, 128
	// A round reads roundKeysPerPartition of each partition in each direction, and at most maxRoundBytes. With fewer, it would mostly seek.
	roundKeysPerPartition, maxRoundKeys, maxRoundBytes = 32, 16384, 1 << 20
	// A round fails if more than maxConcurrentPutBytes of keys arrive in its range.
	maxConcurrentPutBytes, concurrentPutOverhead = 2 << 20, 32
	// maxReplacedLeaves limits the search for outdated leaves beside a wasteful listing.
	maxReplacedLeaves = 1024
)

// filler is the part of an Index that reads ranges from the store, in rounds.
type filler struct {
	round       uint64   // the number of the newest round
	wastedSeeks int      // wasted since that round began
	nextTarget  *Listing // the subject of the next round; nil: none is due

	lastSweepFailed bool // the next round is no sweep

	// A key that is put during a round may be missing from what the round reads. So the round adds these keys at its end.
	fillRange      *Range // nil: there is no round
	concurrentPuts entries
	putBytesLeft   int // room left in concurrentPuts; negative: some puts were lost
}

// RecordWastedSeeks reports that a listing has made so many seeks for so many keys. l has the range that it has passed, and the partitions
// before Find.
func (x *Index) RecordWastedSeeks(l Listing, seeks, keys int) {
	waste := seeks - 2*keys - toleratedSeeks
	if waste <= 0 || x.config.MaxBytes <= 0 {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	price := wastedSeeksToFill
	if x.bytes > x.config.MaxBytes-x.config.MaxBytes/16 {
		price = wastedSeeksToFillIfFull
	}
	x.wastedSeeks += waste
	if x.wastedSeeks >= price*len(l.Partitions) {
		x.nextTarget = &Listing{Range: Range{strings.Clone(l.From), strings.Clone(l.To)}, Reverse: l.Reverse}
		x.config.Wake()
	}
}

func (x *Index) recordConcurrentPut(id ring.PartitionID, key string) {
	if x.fillRange == nil || !x.fillRange.Has(key) {
		return
	}
	x.putBytesLeft -= len(key) + concurrentPutOverhead
	if x.putBytesLeft >= 0 {
		x.concurrentPuts.add(key, id)
	}
}

// Source calls visit for the keys of a listing in order, until it returns false. The keys are those of a moment after the call
// began. visit does not keep key, and wants about so many keys.
type Source func(l Listing, keys int, visit func(id ring.PartitionID, key string) bool) error

// Fill runs a round if one is due. The round reads the keys on both sides of the place where a wasteful listing began. Only one
// goroutine may call Fill. It returns the error of the store.
func (x *Index) Fill(source Source, sweeper Sweeper) error {
	partitions, wasteful, round := x.beginRound()
	if wasteful == nil {
		return nil
	}
	before, after := Listing{partitions, *x.fillRange, true}, Listing{partitions, *x.fillRange, false}
	before.To, after.From = wasteful.From, wasteful.From
	if wasteful.Reverse {
		before.To, after.From = wasteful.To, wasteful.To
	}
	var found entries
	var err error
	whole := leaf{Range: *x.fillRange, round: round}
	atEnd := wasteful.Reverse && wasteful.To == ""
	var earlier *Range
	if atEnd || before.From < before.To {
		earlier = &before.Range
	}
	if a, ok := x.sweepBudget(sweeper, len(partitions)); ok {
		return x.sweep(sweeper, a, whole, partitions, earlier)
	}
	if earlier != nil {
		whole.From, err = found.read(source, before)
		slices.Reverse(found.list)
	}
	if err == nil && !atEnd && after.endsAfter(after.From) {
		whole.To, err = found.read(source, after)
	}
	return x.endRound(whole.Range, func(early []entry) []*leaf { return packLeaves(whole, append(found.list, early...)) }, err)
}

// read adds the first keys of a listing. It returns the far end of the range of which it has all keys.
func (e *entries) read(source Source, l Listing) (end string, err error) {
	end = l.To
	if l.Reverse {
		end = l.From
	}
	keys, room := min(roundKeysPerPartition*len(l.Partitions), maxRoundKeys), maxRoundBytes
	err = source(l, keys, func(id ring.PartitionID, key string) bool {
		if last := len(e.list) - 1; (keys <= 0 || room <= 0) && key != e.list[last].prefix {
			end = key
			if l.Reverse {
				end = e.list[last].prefix
			}
			end = strings.Clone(end)
			return false
		}
		keys, room = keys-1, room-len(key)
		e.add(key, id)
		return true
	})
	return end, err
}

// beginRound starts a round for the partitions that were listed since the last one. So the index does not grow for the copies that
// the node only follows. wasteful is nil if no round is due.
func (x *Index) beginRound() (partitions []ring.PartitionID, wasteful *Listing, round uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	wasteful, x.nextTarget = x.nextTarget, nil
	if wasteful == nil || !slices.ContainsFunc(x.partitions, func(p partition) bool { return p.recentlyListed }) {
		return nil, nil, 0
	}
	x.round++
	var current uint64 // the first round whose leaves have all partitions
	for i := range x.partitions {
		id, p := ring.PartitionID(i), &x.partitions[i]
		if !p.recentlyListed {
			p.firstIndexedRound = 0
			continue
		}
		if origin := x.config.DataVersion(id); p.firstIndexedRound == 0 || p.dataVersion != origin {
			p.firstIndexedRound, p.dataVersion = x.round, origin
		}
		p.recentlyListed, partitions, current = false, append(partitions, id), max(current, p.firstIndexedRound)
	}
	x.fillRange, x.putBytesLeft = new(x.widenRange(wasteful.Range, current)), maxConcurrentPutBytes
	return partitions, wasteful, x.round
}

// widenRange extends r to the nearest leaves on both sides that are not older than a round.
func (x *Index) widenRange(r Range, round uint64) (wide Range) {
	left := maxReplacedLeaves
	if r.From != "" {
		x.forEachLeaf(Range{To: r.From}, true, func(l *leaf) bool {
			left--
			if l.endsAfter(r.From) || l.round < round && left > 0 {
				return true
			}
			wide.From = l.To
			return false
		})
	}
	left = maxReplacedLeaves
	if r.To != "" {
		x.forEachLeaf(Range{From: r.To}, false, func(l *leaf) bool {
			left--
			if l.From < r.To || l.round < round && left > 0 {
				return true
			}
			wide.To = l.From
			return false
		})
	}
	return wide
}

// endRound ends a round. Unless it has failed, the leaves of its keys and of the early concurrent puts replace all
// others in whole.
func (x *Index) endRound(whole Range, leavesWith func(early []entry) []*leaf, failure error) error {
	var leaves []*leaf
	if failure == nil {
		// Applies wait for the lock, so only the keys that arrive from now on are added under it.
		x.mu.Lock()
		early := x.drainConcurrentPuts(whole)
		x.mu.Unlock()
		leaves = leavesWith(early)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	late := x.drainConcurrentPuts(whole)
	x.fillRange, x.wastedSeeks, x.nextTarget = nil, 0, nil
	if failure != nil || x.putBytesLeft < 0 {
		return failure
	}
	var replaced []*leaf
	x.forEachLeaf(whole, false, func(l *leaf) bool { replaced = append(replaced, l); return true })
	for _, l := range replaced {
		x.remove(l)
	}
	x.insert(leaves)
	for _, e := range late {
		x.add(e.partition, e.prefix)
	}
	x.evict()
	return nil
}

// drainConcurrentPuts empties concurrentPuts, and returns those in r.
func (x *Index) drainConcurrentPuts(r Range) []entry {
	list := x.concurrentPuts.list
	x.concurrentPuts = entries{}
	return slices.DeleteFunc(list, func(e entry) bool { return !r.Has(e.prefix) })
}
