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
	// A sweep holds its keys in at most maxSweepBytes. With less than minRunBytes for a partition, it would mostly seek.
	maxSweepBytes, minRunBytes = 32 << 20, 1 << 10
	// packBatchKeys of a sweep are decoded at a time.
	packBatchKeys = 4 << 10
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

// sweepBudget is what a sweep may take of each partition: bytes of records that it reads, and of memory.
type sweepBudget struct{ readBytes, memoryBytes int }

// sweepBudget returns what the wasted seeks pay for on both sides of a listing, and what fits into the index. ok is
// false if an ordinary round is due.
func (x *Index) sweepBudget(s Sweeper, partitions int) (a sweepBudget, ok bool) {
	seekBytes := s.SeekBytes()
	x.mu.Lock()
	defer x.mu.Unlock()
	a = sweepBudget{2 * seekBytes * x.wastedSeeks / partitions, min(x.config.MaxBytes-x.bytes, maxSweepBytes) / partitions}
	ok, x.lastSweepFailed = a.readBytes > 0 && a.memoryBytes >= minRunBytes && !x.lastSweepFailed, false
	return a, ok
}

// readRun returns the first keys of a partition, encoded as in a leaf, and the key that follows; empty: none.
func readRun(s Sweeper, l Listing, a sweepBudget) (run []byte, next string, err error) {
	var previous []byte
	err = s.Keys(l, func(key string, size int) bool {
		if a.readBytes <= 0 || len(run) >= a.memoryBytes {
			next = strings.Clone(key)
			return false
		}
		run = appendEntry(run, unsafeString(previous), entry{key, l.Partitions[0]})
		previous, a.readBytes = append(previous[:0], key...), a.readBytes-size
		return true
	})
	return slices.Clone(run), next, err
}

// sweep runs a round around the end of before, which is nil if there are no unknown keys before the listing.
func (x *Index) sweep(s Sweeper, a sweepBudget, whole leaf, partitions []ring.PartitionID, before *Range) error {
	var err error
	if before != nil { // keys are hashed, so one partition shows how far back all can begin
		var from string
		_, from, err = readRun(s, Listing{partitions[:1], *before, true}, sweepBudget{a.readBytes / 2, a.memoryBytes / 2})
		whole.From = max(whole.From, from)
	}
	var mu sync.Mutex // guards whole, which ends where the first partition has used up its budget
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
	err = x.endRound(whole.Range, func(early []entry) []*leaf {
		slices.SortFunc(early, compareEntries)
		return packRuns(whole, slices.Concat(runs, [][]byte{encode("", early)}))
	}, err)
	x.mu.Lock()
	defer x.mu.Unlock()
	// Damage, a large hash tag or many writes can keep a sweep from the listing that has caused it.
	x.lastSweepFailed = err != nil || x.putBytesLeft < 0 || before != nil && !whole.extendsTo(before.To)
	return err
}

// packRuns is packLeaves for sorted runs. It ignores their keys after the range of whole.
func packRuns(whole leaf, runs [][]byte) (leaves []*leaf) {
	var heads []*leafReader // sorted in descending order of their keys
	advance := func(r *leafReader) {
		if r.next() && whole.endsAfter(unsafeString(r.prefix)) {
			i, _ := slices.BinarySearchFunc(heads, r, func(a, b *leafReader) int { return bytes.Compare(b.prefix, a.prefix) })
			heads = slices.Insert(heads, i, r)
		}
	}
	for _, run := range runs {
		advance(&leafReader{data: run})
	}
	var some entries
	for len(heads) > 0 {
		r := heads[len(heads)-1]
		heads = heads[:len(heads)-1]
		if n := len(some.list); n >= packBatchKeys && some.list[n-1].prefix != unsafeString(r.prefix) {
			part := whole
			part.To = string(r.prefix)
			leaves, whole.From = append(leaves, packLeaves(part, some.list)...), part.To
			some.reset()
		}
		some.add(unsafeString(r.prefix), r.partition)
		advance(r)
	}
	return append(leaves, packLeaves(whole, some.list)...)
}
