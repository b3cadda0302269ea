package store

import (
	"errors"
	"math"
	"slices"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/gaps"
	"github.com/kringdb/kring/node/store/internal/keyspan"
	"github.com/kringdb/kring/ring"
)

// A scan reads a few keys of each partition at a time and merges them. Each refill costs a seek, and each key that is
// read and not returned costs a copy. Keys are spread evenly over the partitions, so a quarter more than the average
// share is enough for most partitions.
const (
	scanAtLeast  = 2
	scanLargest  = 4 << 10 // larger values are read when they are returned
	scanAllBytes = 8 << 20 // of keys and small values that all partitions hold in memory
	// The blocks of an arena double from the least size to the largest.
	leastArenaBytes, largestArenaBytes = 1 << 10, 32 << 10
)

// scan merges the keys of many partitions.
type scan struct {
	ScanRange
	disk    *disk
	effort  *effort
	files   uint64 // its view of the value files
	iter    *gaps.Iter
	sources []scanSource

	chunk, share int        // keys and bytes that are read of a partition at a time
	heads        []scanHead // a heap of the partitions that have a key left, ordered by that key
	filling      []ScannedKey
	arena        []byte
	folderScan   folderScan

	visited  int            // keys in Pebble
	wasted   int            // steps over tombstones and overwritten values
	wasteful []keyspan.Span // the ranges with many of those steps
}

// scanSource is one partition of a scan.
type scanSource struct {
	partition  ring.PartitionID
	generation uint32
	rest       keyspan.Span   // in Pebble: the part of the range that is not read yet
	staged     []stagedRecord // of the whole range, in the order of the scan
	nextStaged int            // the first one in rest
	keys       []ScannedKey
	at         int // in keys
	expected   int // bytes of values that the next fill is likely to need; 0: any number
	done       bool
}

// scanHead is a source in the heap. It repeats the next key, so that a comparison need not read the source.
type scanHead struct {
	key []byte
	src *scanSource
}

// unsafeBytes returns the bytes of s, which must not be modified.
func unsafeBytes(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// alloc returns room for n bytes in memory that many keys share.
func (s *scan) alloc(n int) []byte {
	if s.arena == nil || n > cap(s.arena)-len(s.arena) {
		s.arena = make([]byte, 0, max(n, leastArenaBytes, min(2*cap(s.arena), largestArenaBytes)))
	}
	from := len(s.arena)
	s.arena = s.arena[:from+n]
	return s.arena[from : from : from+n]
}

func (s *scan) clone(b []byte) []byte { return append(s.alloc(len(b)), b...) }

// dataKey returns the key in Pebble of a key of src.
func (s *scan) dataKey(src *scanSource, key []byte) []byte {
	return appendDataKey(s.alloc(dataKeyPrefixBytes+len(key)), src.partition, src.generation, key)
}

// begin fills all sources and builds the heap. It returns the number of keys that it has read.
func (s *scan) begin() (read int, err error) {
	count := max(len(s.sources), 1)
	share := s.Keys / count
	s.chunk, s.share = share+min(share/4, 1<<20)+scanAtLeast, scanAllBytes/count
	if s.disk.reads.Cold() { // a refill waits for the disk alone, so it must be rare
		s.chunk += int(2 * math.Sqrt(float64(share)))
	} else if s.Values { // The answer may end by its bytes long before it has all keys.
		for i := range s.sources {
			s.sources[i].expected = min(s.Bytes, scanAllBytes)*3/2/count + 1
		}
	}
	if err := s.fillAll(); err != nil {
		return 0, err
	}
	s.heads = make([]scanHead, 0, len(s.sources))
	for i := range s.sources {
		src := &s.sources[i]
		if len(src.keys) > 0 {
			s.heads, read = append(s.heads, scanHead{src.keys[0].Key, src}), read+len(src.keys)
		}
	}
	for i := len(s.heads) / 2; i >= 0; i-- {
		s.sink(i)
	}
	return read, nil
}

// sink restores the order of the heap below i.
func (s *scan) sink(i int) {
	h := s.heads
	for child := 2*i + 1; child < len(h); i, child = child, 2*child+1 {
		if child+1 < len(h) && s.compare(h[child+1].key, h[child].key) < 0 {
			child++
		}
		if s.compare(h[child].key, h[i].key) >= 0 {
			return
		}
		h[i], h[child] = h[child], h[i]
	}
}

// advance removes the first key of the first source, and restores the order of the heap.
func (s *scan) advance() error {
	src := s.heads[0].src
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
	return s.effort.spend(keyWork)
}

// fill reads the next keys of a partition. src.keys is empty if there are none left.
func (s *scan) fill(src *scanSource) error {
	s.filling = s.filling[:0]
	size, full, folder := 0, false, folderPass{folderScan: &s.folderScan}
	values := 0
	add := func(k *ScannedKey) {
		s.filling, size = append(s.filling, *k), size+len(k.Key)+len(k.Value.Value)+entryOverhead
		full = len(s.filling)+folder.omitted >= s.chunk || knob.Reached("scan.partition-bytes", size, s.share) ||
			0 < src.expected && src.expected <= values
		values += k.Size
	}
	visit := func(dataKey, record []byte) (bool, error) {
		key := dataKey[dataKeyPrefixBytes:]
		if folder.within(key) {
			return folder.patience > 0, nil
		}
		if name := s.folders().Of(key); name != nil {
			if folder.enter(s, name) {
				add(&ScannedKey{Key: s.clone(key)})
			}
			return !full && folder.patience > 0, nil
		}
		var f found
		if err := s.decode(dataKey, record, &f); err != nil {
			return false, err
		}
		k := ScannedKey{Key: s.clone(key), Value: f.Value, Size: f.length}
		k.Value.Value = nil
		if s.Values && !knob.Exceeds("scan.large-value", k.Size, scanLargest) {
			if err := s.load(&f, &k); err != nil {
				return false, err
			}
		}
		add(&k)
		return !full, nil
	}
	err := s.each(src, visit)
	for err == nil && !src.done && len(folder.name) > 0 {
		s.skipFolder(src, folder.name)
		folder.name, folder.steps = folder.name[:0], folder.steps+stepsOfSeek
		if !full {
			err = s.each(src, visit)
		}
	}
	src.expected = min(2*src.expected, scanAllBytes) // A hash tag may give one partition all keys.
	src.keys, src.at = append(src.keys[:0], s.filling...), 0
	return err
}

// decode decodes a record that each has found.
func (s *scan) decode(dataKey, record []byte, f *found) (err error) {
	if record == nil {
		if record, err = s.iter.ValueAndErr(); err != nil {
			return diskio.DataError(err)
		}
	}
	s.effort.work += len(record) / bytesPerWork
	return f.decode(dataKey, record)
}

// load gives k the value of f.
func (s *scan) load(f *found, k *ScannedKey) (err error) {
	if !f.at.separated() {
		k.Value.Value = s.clone(f.Value.Value)
		return nil
	}
	s.effort.work += seekWork + f.length/bytesPerWork
	k.Value.Value, err = s.disk.files.appendValue(nil, f.at)
	return err
}

var errKeyVanished = errors.New("store: a key has vanished from the state that a listing reads")

// complete reads a value that fill has left out because of its size.
func (s *scan) complete(src *scanSource, k *ScannedKey) error {
	dataKey := s.dataKey(src, k.Key)
	one := scanSource{partition: src.partition, generation: src.generation, rest: keyspan.Span{From: dataKey, To: keyspan.Successor(dataKey)}}
	if i, ok := slices.BinarySearchFunc(src.staged, k.Key, func(r stagedRecord, key []byte) int { return s.compare(unsafeBytes(r.key), key) }); ok {
		one.staged = src.staged[i : i+1]
	}
	err := s.each(&one, func(dataKey, record []byte) (bool, error) {
		var f found
		if err := s.decode(dataKey, record, &f); err != nil {
			return false, err
		}
		return false, s.load(&f, k)
	})
	if err == nil && k.Value.Value == nil {
		return errKeyVanished
	}
	return err
}

// each calls visit for the next keys of src, until visit returns false. src then continues after that key. If record is nil, the
// iterator is at the key.
//
// The iterator has the bounds of the range. Without them, Pebble would step over all tombstones up to the next live key, also over
// those of other prefixes and partitions.
func (s *scan) each(src *scanSource, visit func(dataKey, record []byte) (bool, error)) error {
	src.done = true
	if src.rest.Empty() {
		return nil
	}
	if err := s.effort.spend(seekWork); err != nil {
		return err
	}
	read, visited := src.rest, s.visited
	s.iter.SetBounds(read.From, read.To)
	s.iter.ResetStats()
	last, err := s.walk(src, visit)
	switch {
	case last == nil:
	case s.Reverse:
		src.done, src.rest.To = false, s.clone(last)
		read.From = src.rest.To
	default:
		src.done, src.rest.From = false, append(append(s.alloc(len(last)+1), last...), 0)
		read.To = src.rest.From
	}
	wasted := int(s.iter.Stats().InternalStats.PointCount) - (s.visited - visited)
	s.effort.work += max(wasted, 0)
	if wasted > wasteOfRange+s.visited-visited {
		s.wasted, s.wasteful = s.wasted+wasted, append(s.wasteful, read)
	}
	return err
}

// walk merges the keys in the iterator's bounds with the staged ones, which replace them. It returns the key for which visit has
// returned false; nil: none.
func (s *scan) walk(src *scanSource, visit func(dataKey, record []byte) (bool, error)) (last []byte, err error) {
	first, move := s.iter.First, s.iter.Next
	if s.Reverse {
		first, move = s.iter.Last, s.iter.Prev
	}
	for valid := first(); ; {
		if !valid && (s.iter.Error() != nil || src.nextStaged == len(src.staged)) {
			return nil, diskio.DataError(s.iter.Error())
		}
		order := s.order(src, valid)
		var dataKey, record []byte
		if order >= 0 {
			r := src.staged[src.nextStaged]
			src.nextStaged++
			dataKey, record = s.dataKey(src, unsafeBytes(r.key)), r.record
		} else {
			dataKey = s.iter.Key()
		}
		if order <= 0 {
			s.visited++
		}
		if (order < 0 || record != nil) && s.hashed(dataKey) {
			if more, err := visit(dataKey, record); err != nil || !more {
				return dataKey, err
			}
		}
		if err := s.effort.spend(keyWork); err != nil {
			return nil, err
		}
		if order <= 0 {
			valid = move()
		}
	}
}

// order compares the iterator's key with the next staged one. A missing key comes last.
func (s *scan) order(src *scanSource, valid bool) int {
	switch {
	case !valid:
		return 1
	case src.nextStaged == len(src.staged):
		return -1
	}
	return s.compare(s.iter.Key()[dataKeyPrefixBytes:], unsafeBytes(src.staged[src.nextStaged].key))
}

// hashed reports whether the hash of a key is in the range.
func (s *scan) hashed(dataKey []byte) bool {
	if s.LastHash == 0 {
		return true
	}
	h := xxhash.Sum64(dataKey[dataKeyPrefixBytes:])
	return s.FirstHash <= h && h <= s.LastHash
}
