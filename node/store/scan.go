package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/keyspan"
	"github.com/kringdb/kring/node/store/internal/tablerepair"
	"github.com/kringdb/kring/ring"
)

// Scanner is a Store that can list keys. New and NewMemory return Scanners.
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
	// FirstHash and LastHash bound the xxhash64 of the keys, both included. A LastHash of 0 means no bound.
	FirstHash, LastHash uint64
	Keys                int // at most
	Bytes               int // of keys and values, at most; but at least one key is returned
	// If Done is closed, Scan soon returns context.Canceled. nil: never.
	Done <-chan struct{}
}

// Scanned is the result of Scan.
type Scanned struct {
	Keys  []ScannedKey
	Count uint64 // of all keys in the range, with ScanRange.Count
	More  bool   // there are keys after the last one of Keys
}

// ScannedKey is a key with its value. Without ScanRange.Values, Value.Value is nil.
type ScannedKey struct {
	Key []byte
	Value
	Size int // length of the value
}

// A scan reads a few keys of each partition at a time and merges them. Each refill costs a seek, and each key that is
// read and not returned costs a copy. Keys are spread evenly over the partitions, so half as much again as the average
// share is enough for most partitions.
const (
	scanAtLeast  = 2
	scanLargest  = 4 << 10 // larger values are read when they are returned
	scanAllBytes = 8 << 20 // of keys and small values that all partitions hold in memory
	// scanLooksEvery is the number of keys between two looks at ScanRange.Done.
	scanLooksEvery = 1024
	scanArenaBytes = 16 << 10
)

func (d *disk) Scan(partitions []ring.PartitionID, r ScanRange) (Scanned, error) {
	if err := d.enter(); err != nil {
		return Scanned{}, err
	}
	defer d.open.RUnlock()
	view, prefixes, err := d.view(partitions)
	if err != nil {
		return Scanned{}, err
	}
	s := scan{
		ScanRange: r, view: view, chunk: r.Keys*3/2/max(len(partitions), 1) + scanAtLeast,
		share: scanAllBytes / max(len(partitions), 1),
	}
	out, err := s.run(prefixes)
	d.reclaimer.noteWaste(s.wasted, s.wasteful)
	err = view.check(err)
	switch err = firstError(diskio.DataError(view.Close()), err); {
	case errors.Is(err, context.Canceled):
		return Scanned{}, err
	case err != nil:
		return Scanned{}, d.distrust(fmt.Errorf("listing keys: %w", err))
	}
	return out, nil
}

// view returns a Pebble snapshot of all data that is applied to the partitions, and the prefix of each partition's
// keys. Applies wait only while the last of the staged data is flushed. The snapshot must be closed soon, because it
// keeps deleted data on the disk.
func (d *disk) view(partitions []ring.PartitionID) (*view, [][]byte, error) {
	d.staged.flushing.Lock()
	defer d.staged.flushing.Unlock()
	for _, id := range partitions {
		if err := d.flushPartition(id); err != nil {
			return nil, nil, err
		}
	}
	d.applying.Lock()
	defer d.applying.Unlock()
	prefixes := make([][]byte, len(partitions))
	for i, id := range partitions {
		if err := d.flushPartition(id); err != nil {
			return nil, nil, err
		}
		prefixes[i] = appendPrefix(nil, spaceData, id, d.generation(id))
	}
	return d.newView(), prefixes, nil
}

// view is a Pebble snapshot that also keeps the value files of its records.
type view struct {
	*pebble.Snapshot
	files  *valueFiles
	number uint64

	excisions *tablerepair.Excisions
	excised   uint64 // their count when the view began
}

// newView returns a view. applying must be held, so that no excision is in progress.
func (d *disk) newView() *view {
	number := d.files.beginView()
	return &view{Snapshot: d.db.NewSnapshot(), files: &d.files, number: number, excisions: &d.excisions, excised: d.excisions.Count()}
}

func (v *view) Close() error {
	v.files.endView(v.number)
	return v.Snapshot.Close()
}

// valueOf returns the value of a decoded record in memory of its own.
func (v *view) valueOf(f *found) ([]byte, error) {
	if f.at.separated() {
		return v.files.appendValue(nil, f.at)
	}
	return cloneBytes(f.Value.Value), nil
}

// scan merges the keys of many partitions.
type scan struct {
	ScanRange
	view         *view
	iter         *pebble.Iterator
	chunk, share int        // keys and bytes that are read of a partition at a time
	heads        []scanHead // a heap of the partitions that have a key left, ordered by that key
	arena        []byte

	visited  int            // keys
	wasted   int            // steps over tombstones and overwritten values
	wasteful []keyspan.Span // the ranges with many of those steps
}

// scanSource is one partition of a scan.
type scanSource struct {
	prefix []byte
	rest   keyspan.Span // in Pebble: the part of the range that is not read yet
	keys   []ScannedKey
	at     int // in keys
	done   bool
}

// scanHead is a source in the heap. It repeats the next key, so that a comparison need not read the source.
type scanHead struct {
	key []byte
	src *scanSource
}

// sink restores the order of the heap below i.
func (s *scan) sink(i int) {
	h := s.heads
	before := func(a, b int) bool { return bytes.Compare(h[a].key, h[b].key) < 0 != s.Reverse }
	for child := 2*i + 1; child < len(h); i, child = child, 2*child+1 {
		if child+1 < len(h) && before(child+1, child) {
			child++
		}
		if !before(child, i) {
			return
		}
		h[i], h[child] = h[child], h[i]
	}
}

// concat joins a and b in memory that many keys share.
func (s *scan) concat(a, b []byte) []byte {
	if n := len(a) + len(b); n > cap(s.arena)-len(s.arena) {
		s.arena = make([]byte, 0, max(n, scanArenaBytes))
	}
	from := len(s.arena)
	s.arena = append(append(s.arena, a...), b...)
	return slices.Clip(s.arena[from:])
}

func (s *scan) run(prefixes [][]byte) (out Scanned, err error) {
	s.iter, err = s.view.NewIter(nil) // each sets the bounds
	if err != nil {
		return out, diskio.DataError(err)
	}
	defer func() { err = firstError(err, diskio.DataError(s.iter.Close())) }()
	sources, read := make([]scanSource, len(prefixes)), 0
	s.heads = make([]scanHead, 0, len(prefixes))
	for i, prefix := range prefixes {
		src := &sources[i]
		*src = scanSource{prefix: prefix, rest: keyspan.Span{From: s.concat(prefix, s.From), To: prefixEnd(prefix)}}
		if s.To != nil {
			src.rest.To = s.concat(prefix, s.To)
		}
		if s.Count {
			if err := s.each(src, func() (bool, error) { out.Count++; return true, nil }); err != nil {
				return out, err
			}
			continue
		}
		if err := s.fill(src); err != nil {
			return out, err
		}
		if len(src.keys) > 0 {
			s.heads, read = append(s.heads, scanHead{src.keys[0].Key, src}), read+len(src.keys)
		}
	}
	for i := len(s.heads) / 2; i >= 0; i-- {
		s.sink(i)
	}
	out.Keys = make([]ScannedKey, 0, min(read, s.Keys))
	for size := 0; len(s.heads) > 0 && len(out.Keys) < s.Keys && (size < s.Bytes || len(out.Keys) == 0); {
		src := s.heads[0].src
		k := src.keys[src.at]
		if err := s.complete(src, &k); err != nil {
			return out, err
		}
		out.Keys = append(out.Keys, k)
		size += len(k.Key) + len(k.Value.Value)
		if err := s.advance(src); err != nil {
			return out, err
		}
	}
	out.More = len(s.heads) > 0
	return out, nil
}

// advance removes the first key of the first source, and restores the order of the heap.
func (s *scan) advance(src *scanSource) error {
	src.at++
	if src.at == len(src.keys) && !src.done {
		if err := s.fill(src); err != nil {
			return err
		}
	}
	if last := len(s.heads) - 1; src.at == len(src.keys) {
		s.heads[0], s.heads = s.heads[last], s.heads[:last]
	} else {
		s.heads[0].key = src.keys[src.at].Key
	}
	s.sink(0)
	return nil
}

// each calls visit with the iterator at the next keys of src, until visit returns false. src then continues after that key.
//
// The iterator has the bounds of the range. Without them, Pebble would step over all tombstones up to the next live key, also over
// those of other prefixes and partitions.
func (s *scan) each(src *scanSource, visit func() (bool, error)) error {
	src.done = true
	if src.rest.Empty() {
		return nil
	}
	read, visited := src.rest, s.visited
	s.iter.SetBounds(read.From, read.To)
	s.iter.ResetStats()
	defer func() {
		if wasted := int(s.iter.Stats().InternalStats.PointCount) - (s.visited - visited); wasted > wasteOfRange+s.visited-visited {
			s.wasted, s.wasteful = s.wasted+wasted, append(s.wasteful, read)
		}
	}()
	first, move := s.iter.First, s.iter.Next
	if s.Reverse {
		first, move = s.iter.Last, s.iter.Prev
	}
	if s.abandoned() {
		return context.Canceled
	}
	for valid := first(); valid; valid = move() {
		s.visited++
		if s.visited%scanLooksEvery == 0 && s.abandoned() {
			return context.Canceled
		}
		if !s.hashed(src) {
			continue
		}
		if more, err := visit(); err != nil || !more {
			src.done = false
			if s.Reverse {
				src.rest.To = s.concat(s.iter.Key(), nil)
				read.From = src.rest.To
			} else {
				src.rest.From = s.concat(s.iter.Key(), []byte{0})
				read.To = src.rest.From
			}
			return err
		}
	}
	return diskio.DataError(s.iter.Error())
}

func (s *scan) abandoned() bool {
	select {
	case <-s.Done:
		return true
	default:
		return false
	}
}

// hashed reports whether the hash of the iterator's key is in the range.
func (s *scan) hashed(src *scanSource) bool {
	if s.LastHash == 0 {
		return true
	}
	h := xxhash.Sum64(s.iter.Key()[len(src.prefix):])
	return s.FirstHash <= h && h <= s.LastHash
}

// fill reads the next keys of a partition. src.keys is empty if there are none left.
func (s *scan) fill(src *scanSource) error {
	src.keys, src.at = src.keys[:0], 0
	size := 0
	return s.each(src, func() (bool, error) {
		b, err := s.iter.ValueAndErr()
		if err != nil {
			return false, diskio.DataError(err)
		}
		var f found
		if err := f.decode(s.iter.Key(), b); err != nil {
			return false, err
		}
		k := ScannedKey{Key: s.concat(s.iter.Key()[len(src.prefix):], nil), Value: f.Value, Size: f.length}
		k.Value.Value = nil
		if s.Values && k.Size <= scanLargest {
			if k.Value.Value, err = s.view.valueOf(&f); err != nil {
				return false, err
			}
		}
		size += len(k.Key) + len(k.Value.Value) + entryOverhead
		if src.keys == nil {
			src.keys = make([]ScannedKey, 0, s.chunk)
		}
		src.keys = append(src.keys, k)
		return len(src.keys) < s.chunk && size < s.share, nil
	})
}

// complete reads a value that fill has left out because of its size.
func (s *scan) complete(src *scanSource, k *ScannedKey) error {
	if !s.Values || k.Size <= scanLargest {
		return nil
	}
	return s.view.get(slices.Concat(src.prefix, k.Key), k)
}

// get reads the state of k, with its value.
func (v *view) get(dataKey []byte, k *ScannedKey) error {
	b, closer, err := v.Get(dataKey)
	if err != nil {
		return diskio.DataError(err)
	}
	var f found
	if err = f.decode(dataKey, b); err == nil {
		k.Value, k.Size = f.Value, f.length
		k.Value.Value, err = v.valueOf(&f)
	}
	return firstError(err, diskio.DataError(closer.Close()))
}

var errViewOutdated = confined(errors.New("store: a repair has replaced a table during the read"))

// check returns err, which is the result of reading v, unless an excision may have made that result wrong.
func (v *view) check(err error) error {
	if v.excisions.Count() != v.excised {
		return errViewOutdated
	}
	return err
}
