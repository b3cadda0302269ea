package rangeindex

import (
	"bytes"
	"slices"
	"strings"
	"sync"

	"github.com/kringdb/kring/ring"
)

// A sweep is a round that reads a wide range, one partition at a time and so in the order of the files. On a cold
// disk, that takes hardly more operations than the seeks of an ordinary round.

const (
	// A sweep holds its keys in at most sweepBytes. With less than leastRunBytes for a partition, it would mostly seek.
	sweepBytes, leastRunBytes = 32 << 20, 1 << 10
	// packKeys of a sweep are decoded at a time.
	packKeys = 4 << 10
)

// Sweeper is a store that reads single partitions.
type Sweeper interface {
	// SeekBytes returns how many bytes a sequential read gets for the cost of one seek; 0: sweeps do not pay.
	SeekBytes() int
	// Each calls read for 0 to count-1, perhaps concurrently, until one fails.
	Each(count int, read func(i int) error) error
	// Keys is a Source for one partition. bytes is the size of a key's record.
	Keys(l Listing, visit func(key string, bytes int) bool) error
}

// allowance is what a sweep may take of each partition: bytes of records that it reads, and of memory.
type allowance struct{ read, memory int }

// allowance returns what the wasted seeks pay for on both sides of a listing, and what fits into the index. ok is
// false if an ordinary round is due.
func (x *Index) allowance(s Sweeper, partitions int) (a allowance, ok bool) {
	seekBytes := s.SeekBytes()
	x.mu.Lock()
	defer x.mu.Unlock()
	a = allowance{2 * seekBytes * x.waste / partitions, min(x.config.MaxBytes-x.bytes, sweepBytes) / partitions}
	ok, x.sweptInVain = a.read > 0 && a.memory >= leastRunBytes && !x.sweptInVain, false
	return a, ok
}

// readRun returns the first keys of a partition, encoded as in a leaf, and the key that follows; empty: none.
func readRun(s Sweeper, l Listing, a allowance) (run []byte, next string, err error) {
	var previous []byte
	err = s.Keys(l, func(key string, size int) bool {
		if a.read <= 0 || len(run) >= a.memory {
			next = strings.Clone(key)
			return false
		}
		run = appendEntry(run, borrow(previous), entry{key, l.Partitions[0]})
		previous, a.read = append(previous[:0], key...), a.read-size
		return true
	})
	return slices.Clone(run), next, err
}

// sweep runs a round around the end of before, which is nil if there are no unknown keys before the listing.
func (x *Index) sweep(s Sweeper, a allowance, whole leaf, partitions []ring.PartitionID, before *Range) error {
	var err error
	if before != nil { // keys are hashed, so one partition shows how far back all can begin
		var from string
		_, from, err = readRun(s, Listing{partitions[:1], *before, true}, allowance{a.read / 2, a.memory / 2})
		whole.From = max(whole.From, from)
	}
	var mu sync.Mutex // guards whole, which ends where the first partition has used up its allowance
	runs := make([][]byte, len(partitions))
	if err == nil {
		err = s.Each(len(partitions), func(i int) error {
			mu.Lock()
			l := Listing{Partitions: partitions[i : i+1], Range: whole.Range}
			mu.Unlock()
			run, next, err := readRun(s, l, a)
			mu.Lock()
			defer mu.Unlock()
			runs[i] = run
			if next != "" && whole.endsAfter(next) {
				whole.To = next
			}
			return err
		})
	}
	err = x.end(whole.Range, func(early []entry) []*leaf {
		slices.SortFunc(early, compareEntries)
		return packRuns(whole, slices.Concat(runs, [][]byte{encode("", early)}))
	}, err)
	x.mu.Lock()
	defer x.mu.Unlock()
	// Damage, a large hash tag or many writes can keep a sweep from the listing that has caused it.
	x.sweptInVain = err != nil || x.room < 0 || before != nil && !whole.reaches(before.To)
	return err
}

// packRuns is pack for sorted runs. It ignores their keys after the range of whole.
func packRuns(whole leaf, runs [][]byte) (leaves []*leaf) {
	var heads []*reader // in descending order of their keys
	advance := func(r *reader) {
		if r.next() && whole.endsAfter(borrow(r.prefix)) {
			i, _ := slices.BinarySearchFunc(heads, r, func(a, b *reader) int { return bytes.Compare(b.prefix, a.prefix) })
			heads = slices.Insert(heads, i, r)
		}
	}
	for _, run := range runs {
		advance(&reader{data: run})
	}
	var some entries
	for len(heads) > 0 {
		r := heads[len(heads)-1]
		heads = heads[:len(heads)-1]
		if n := len(some.list); n >= packKeys && some.list[n-1].prefix != borrow(r.prefix) {
			part := whole
			part.To = string(r.prefix)
			leaves, whole.From = append(leaves, pack(part, some.list)...), part.To
			some.reset()
		}
		some.add(borrow(r.prefix), r.partition)
		advance(r)
	}
	return append(leaves, pack(whole, some.list)...)
}
