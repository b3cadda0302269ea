package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/store/internal/keyspan"
	"github.com/kringdb/kring/node/store/internal/rangeindex"
	"github.com/kringdb/kring/ring"
)

// Scanner is the part of a Store that lists keys.
type Scanner interface {
	// Scan lists applied keys of the partitions in byte order, all as of one moment after the call began. A key that has
	// expired is listed until an entry deletes it.
	Scan(partitions []ring.PartitionID, r ScanRange) (Scanned, error)
}

// ScanRange says which keys Scan returns.
type ScanRange struct {
	From, To []byte // the first key, and the end, which is not included; nil: the first key there is, and no end
	Reverse  bool   // begin with the last key
	Values   bool   // return the values, too
	Count    bool   // return only the number of keys, whatever Keys and Bytes say
	// Keys that are equal up to the first Separator after PrefixBytes form a folder. Scan returns only one key
	// of each folder, without its value. Count ignores folders.
	Separator   []byte
	PrefixBytes int
	// FirstHash and LastHash bound the xxhash64 of the keys, both included. A LastHash of 0 means no bound.
	FirstHash, LastHash uint64
	Keys                int // the maximum number of keys
	Bytes               int // the maximum sum of ScannedKey.Bytes; but at least one key is returned
	// NowMillis makes Scan omit the keys that have expired by that Unix time. 0: it omits none.
	NowMillis uint64
	// MaxValue is the size above which Scan need not read a value. Such a value still counts for Bytes. 0: no limit.
	MaxValue int
	// If Done is closed, Scan soon returns context.Canceled. nil: never.
	Done <-chan struct{}
	// Pause is called between two pieces of work of about half a millisecond, and before a longer one. So a cheap Scan never calls it.
	// Pause may block. Scan returns its error. nil: none.
	Pause func() error
	// Deadline makes Scan fail at once if other listings would keep it from the disk until then. A listing of
	// folders or of a cold disk returns fewer keys in order to end before it. Zero: none.
	Deadline time.Time
	// ReadAheadBytes is the part of Bytes that no caller waits for yet. With a Deadline, it gets only a short time.
	ReadAheadBytes int
}

// Scanned is the result of Scan.
type Scanned struct {
	Keys  []ScannedKey
	Count uint64 // number of all keys in the range, with ScanRange.Count
	More  bool   // there are keys after the last one of Keys
}

// ScannedKey is a key with its value. Without ScanRange.Values, Value.Value and the metadata are nil.
type ScannedKey struct {
	Key []byte
	Value
	Size int // length of the value
}

// Bytes returns the size of what k holds. Its attributes can be far larger than its key and value.
func (k *ScannedKey) Bytes() int {
	return len(k.Key) + len(k.Value.Value) + k.Attributes.EncodedBytes()
}

func (d *diskStore) Scan(partitions []ring.PartitionID, r ScanRange) (Scanned, error) {
	if err := d.rlockIfOpen(); err != nil {
		return Scanned{}, err
	}
	defer d.closeMu.RUnlock()
	if r.To != nil && bytes.Compare(r.From, r.To) >= 0 {
		return Scanned{}, nil
	}
	whole := rangeindex.Listing{Partitions: partitions, Range: rangeindex.Range{From: string(r.From), To: string(r.To)}, Reverse: r.Reverse}
	effort := &scanPacer{done: r.Done, pause: r.Pause}
	// The index also has deleted keys. If the part of the range that it proposes has too few others, the scan repeats with a larger one.
	wanted := min(r.Keys, math.MaxInt32)*17/16 + extraIndexKeys
	if r.Count {
		wanted = math.MaxInt
	}
	for seeks := 0; ; wanted *= 2 {
		s := &scan{ScanRange: r, store: d, pacer: effort}
		var out Scanned
		var part rangeindex.Listing
		err := s.run(func() rangeindex.Listing { part = d.rangeIndex.Find(whole, wanted); return part }, func() (err error) {
			out, err = s.collect()
			return err
		})
		if err != nil {
			return Scanned{}, err
		}
		seeks += len(part.Partitions)
		if out.More || part.Range == whole.Range {
			d.reportWastedSeeks(whole, &r, &out, seeks-s.folderScan.foldersEntered) // no index saves the seeks that find a folder
			return out, nil
		}
	}
}

// extraIndexKeys covers the keys that share an entry's prefix at the end of a range, and the one that shows that there are more.
const extraIndexKeys = 5

// reportWastedSeeks reports to the index what a listing has returned for its seeks.
func (d *diskStore) reportWastedSeeks(l rangeindex.Listing, r *ScanRange, out *Scanned, seeks int) {
	if out.More {
		if len(out.Keys) < max(r.Keys, 1) {
			return // its values have cost more than its seeks
		}
		if last := out.Keys[len(out.Keys)-1].Key; l.Reverse {
			l.From = string(last)
		} else {
			l.To = string(keyspan.Successor(last))
		}
	}
	if r.LastHash == 0 {
		d.rangeIndex.RecordWastedSeeks(l, seeks, len(out.Keys)+int(out.Count))
	}
}

// The work of a scan, in units of about 200 ns.
const (
	keyCost, seekCost = 2, 20
	bytesPerCostUnit  = 256
	costPerPause      = 3000 // work between two calls of ScanRange.Pause
)

// scanPacer ends and pauses a scan.
type scanPacer struct {
	done           <-chan struct{}
	pause          func() error
	costSincePause int
	stopErr        error // why the caller has ended the scan; it is no fault of the store
}

// charge counts work that follows.
func (p *scanPacer) charge(work int) error {
	p.costSincePause += work
	if !knob.Reached("scan.costly", p.costSincePause, costPerPause) {
		return nil
	}
	p.costSincePause = 0
	if p.checkCanceled() == nil && p.pause != nil {
		p.stopErr = p.pause()
	}
	return p.stopErr
}

func (p *scanPacer) checkCanceled() error {
	select {
	case <-p.done:
		p.stopErr = firstError(p.stopErr, context.Canceled)
	default:
	}
	return p.stopErr
}

// run opens the scan on the listing that find returns, and calls read.
func (s *scan) run(find func() rangeindex.Listing, read func() error) error {
	err := s.pacer.checkCanceled()
	if err == nil {
		err = s.open(find)
	}
	if err == nil {
		err = read()
		err = firstError(s.close(), err)
	}
	if err == nil || errors.Is(err, s.pacer.stopErr) {
		return err
	}
	return s.store.handleReadError(fmt.Errorf("listing keys: %w", err))
}

// collect reads the result of Scan.
func (s *scan) collect() (out Scanned, err error) {
	if s.Count {
		return s.count()
	}
	began := time.Now()
	s.beginPhase(0)
	read, err := s.initHeap()
	s.beginPhase(time.Since(began))
	out.Keys = make([]ScannedKey, 0, min(read, s.Keys))
	var large []largeValue
	size := 0
	for err == nil && !s.heap.isEmpty() && len(out.Keys) < s.Keys && (size < s.Bytes || len(out.Keys) == 0) {
		src, at := s.heap.first(), len(out.Keys)
		out.Keys = slices.Grow(out.Keys, 1)[:at+1]
		k := &out.Keys[at]
		src.head().expand(k)
		before := size
		size += k.Bytes()
		if s.Values && knob.Exceeds("scan.large-value", k.Size, maxEagerValueBytes) {
			size += k.Size
			if s.MaxValue == 0 || k.Size <= s.MaxValue {
				large = append(large, largeValue{src, at, before})
			}
		}
		refills := src.pos == len(src.keys)-1 && !src.exhausted // only that reads the disk
		if name := s.folderRule().Of(k.Key); name != nil {
			err = s.advancePastFolder(name)
		} else {
			err = s.advance()
		}
		if s.folderScan.foldersEntered > 0 && s.isLate() || refills && s.hasReadEnough(size) {
			break
		}
	}
	out.More = !s.heap.isEmpty()
	if err == nil && s.store.device.Cold() { // a listing that may not be costly ends before it reads all values at once
		err = s.pacer.charge(size / bytesPerCostUnit)
	}
	if err == nil && len(large) > 0 {
		err = s.loadLargeValues(&out, large)
	}
	return out, err
}

// largeValue is a value that fillSource has left out.
type largeValue struct {
	src         *scanSource
	at          int // index in Scanned.Keys
	bytesBefore int // size of the keys before it
}

// loadLargeValues ends out before the first value for which there is no time.
func (s *scan) loadLargeValues(out *Scanned, large []largeValue) error {
	keys := out.Keys
	err := s.forEachParallel(len(large), true, func(part *scan, i int) error {
		if i > 0 && part.hasReadEnough(large[i].bytesBefore) {
			return nil
		}
		return part.loadLargeValue(large[i].src, &keys[large[i].at])
	})
	if i := slices.IndexFunc(large, func(v largeValue) bool { return keys[v.at].Value.Value == nil }); i >= 0 {
		clear(keys[large[i].at:])
		out.Keys, out.More = keys[:large[i].at], true
	}
	return err
}

func (s *scan) count() (Scanned, error) {
	var all atomic.Uint64
	err := s.forEachParallel(len(s.sources), true, func(part *scan, i int) error {
		var keys uint64
		err := part.forEachKey(&s.sources[i], func([]byte, []byte) (bool, error) { keys++; return true, nil })
		all.Add(keys)
		return err
	})
	return Scanned{Count: all.Load()}, err
}
