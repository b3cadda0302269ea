package store

import (
	"errors"
	"math"
	"slices"
	"time"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/gaps"
	"github.com/kringdb/kring/node/store/internal/keyspan"
	"github.com/kringdb/kring/ring"
)

// A scan reads a few keys of each partition at a time and merges them. Each refill costs a seek, and each key that is
// read and not returned costs a copy. Keys are spread evenly over the partitions, so a quarter more than the average
// share is enough for most partitions.
const (
	minKeysPerFill     = 2
	maxEagerValueBytes = 4 << 10 // larger values are read when they are returned
	maxScanBufferBytes = 8 << 20 // size of keys and small values that all partitions hold in memory
	// The blocks of an arena double from the least size to the largest.
	minArenaBytes, maxArenaBytes = 1 << 10, 32 << 10
)

// scan merges the keys of many partitions.
type scan struct {
	ScanRange
	store          *diskStore
	pacer          *scanPacer
	valueFilesView uint64 // its view of the value files
	iter           *gaps.Iter
	sources        []scanSource
	limits         phaseLimits

	keysPerFill, bytesPerFill int // keys and bytes that are read of a partition at a time
	heap                      scanHeap
	fillBuf                   []bufferedKey
	arena                     []byte
	folderScan                folderScan

	visitedKeys    int            // keys in Pebble
	wastedSteps    int            // steps over tombstones and overwritten values
	tombstoneSpans []keyspan.Span // the ranges with many of those steps
}

// scanSource is one partition of a scan.
type scanSource struct {
	partition          ring.PartitionID
	generation         uint32
	unread             keyspan.Span   // the part of the range in Pebble that is not read yet
	staged             []stagedRecord // records of the whole range, in the order of the scan
	nextStaged         int            // index of the first unread record in staged
	keys               []bufferedKey
	pos                int // index in keys
	expectedValueBytes int // bytes of values that the next fill is likely to need; 0: any number
	exhausted          bool
}

// bufferedKey is a ScannedKey that waits for the merge. It has half the size, so that the keys of all sources are more
// likely to stay in the processor's cache.
type bufferedKey struct {
	data                []byte // the key, and then the value if hasValue
	version, hybridTime uint64
	epoch               ring.Epoch
	attributes          *entry.Attributes // nil: none
	keyBytes, size      int32
	hasValue            bool
}

func (b *bufferedKey) key() []byte { return b.data[:b.keyBytes:b.keyBytes] }

// expand sets the fields of a zero ScannedKey.
func (b *bufferedKey) expand(k *ScannedKey) {
	k.Key, k.Size = b.key(), int(b.size)
	k.Version, k.Epoch, k.HybridTime = b.version, b.epoch, b.hybridTime
	if b.hasValue {
		k.Value.Value = b.data[b.keyBytes:]
	}
	if b.attributes != nil {
		k.Attributes = *b.attributes
	}
}

// head returns the next key of the source.
func (src *scanSource) head() *bufferedKey { return &src.keys[src.pos] }

// unsafeBytes returns the bytes of s, which must not be modified.
func unsafeBytes(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// alloc returns room for n bytes in memory that many keys share.
func (s *scan) alloc(n int) []byte {
	if s.arena == nil || n > cap(s.arena)-len(s.arena) {
		s.arena = make([]byte, 0, max(n, minArenaBytes, min(2*cap(s.arena), maxArenaBytes)))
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

// initHeap fills all sources and builds the heap. It returns the number of keys that it has read.
func (s *scan) initHeap() (read int, err error) {
	count := max(len(s.sources), 1)
	share := s.Keys / count
	s.keysPerFill, s.bytesPerFill = share+min(share/4, 1<<20)+minKeysPerFill, maxScanBufferBytes/count
	if s.store.device.Cold() { // a refill waits for the disk alone, so it must be rare
		s.keysPerFill += int(2 * math.Sqrt(float64(share)))
	} else if s.Values { // The answer may end by its bytes long before it has all keys.
		for i := range s.sources {
			s.sources[i].expectedValueBytes = min(s.Bytes, maxScanBufferBytes)*3/2/count + 1
		}
	}
	if err := s.fillSources(); err != nil {
		return 0, err
	}
	for i := range s.sources {
		read += len(s.sources[i].keys)
	}
	s.heap.init(s.sources, s.Reverse)
	return read, nil
}

// advance removes the first key of the first source, and restores the order of the heap.
func (s *scan) advance() error {
	src := s.heap.first()
	src.pos++
	if src.pos == len(src.keys) && !src.exhausted {
		if err := s.fillSource(src); err != nil {
			return err
		}
	}
	s.heap.fixFirst()
	return s.pacer.charge(keyCost)
}

// fillSource reads the next keys of a partition. src.keys is empty if there are none left.
func (s *scan) fillSource(src *scanSource) error {
	s.fillBuf = s.fillBuf[:0]
	size, full, folder := 0, false, folderCursor{folderScan: &s.folderScan}
	values, usedUpSlice := 0, false
	var sliceEnd time.Time
	add := func(k *bufferedKey, attributeBytes int) {
		s.fillBuf, size = append(s.fillBuf, *k), size+len(k.data)+attributeBytes+entryOverhead
		full = len(s.fillBuf)+folder.skippedFolders >= s.keysPerFill || knob.Reached("scan.partition-bytes", size, s.bytesPerFill) ||
			0 < src.expectedValueBytes && src.expectedValueBytes <= values || usedUpSlice || s.hasReadEnough(0)
		values += int(k.size) + attributeBytes
	}
	visit := func(dataKey, record []byte) (bool, error) {
		key := dataKey[dataKeyPrefixBytes:]
		if folder.stepInFolder(key) {
			return folder.stepsBeforeSeek > 0, nil
		}
		if name := s.folderRule().Of(key); name != nil {
			if folder.enterFolder(s, name) {
				add(&bufferedKey{data: s.clone(key), keyBytes: int32(len(key))}, 0)
			}
			return !full && folder.stepsBeforeSeek > 0, nil
		}
		var f decodedRecord
		if err := s.decode(dataKey, record, &f); err != nil {
			return false, err
		}
		var k bufferedKey
		if err := s.buffer(key, &f, &k); err != nil {
			return false, err
		}
		if k.hasValue {
			usedUpSlice = f.ptr.separated() && s.chargeValueRead(&sliceEnd)
		}
		add(&k, f.Attributes.EncodedBytes())
		return !full, nil
	}
	err := s.forEachKey(src, visit)
	for err == nil && !src.exhausted && len(folder.name) > 0 {
		s.skipFolder(src, folder.name)
		folder.name, folder.steps = folder.name[:0], folder.steps+stepsPerSeek
		if !full {
			err = s.forEachKey(src, visit)
		}
	}
	src.expectedValueBytes = min(2*src.expectedValueBytes, maxScanBufferBytes) // A hash tag may give one partition all keys.
	src.keys, src.pos = append(src.keys[:0], s.fillBuf...), 0
	return err
}

// decode decodes a record that forEachKey has found.
func (s *scan) decode(dataKey, record []byte, f *decodedRecord) (err error) {
	if record == nil {
		if record, err = s.iter.ValueAndErr(); err != nil {
			return diskio.WrapPebbleError(err)
		}
	}
	s.pacer.costSincePause += len(record) / bytesPerCostUnit
	return f.decode(dataKey, record)
}

// buffer copies into k what the scan needs of a key and its record.
func (s *scan) buffer(key []byte, f *decodedRecord, k *bufferedKey) (err error) {
	k.version, k.epoch, k.hybridTime = f.Version, f.Epoch, f.HybridTime
	k.keyBytes, k.size = int32(len(key)), int32(f.valueLen)
	if !s.Values {
		f.Attributes.Metadata = nil
	}
	if f.Attributes.EncodedBytes() > 0 {
		k.attributes = new(f.Attributes)
	}
	k.hasValue = s.Values && !knob.Exceeds("scan.large-value", f.valueLen, maxEagerValueBytes)
	if !k.hasValue {
		k.data = s.clone(key)
		return nil
	}
	k.data, err = s.appendValue(append(s.alloc(len(key)+f.valueLen), key...), f)
	return err
}

// appendValue appends the value of f.
func (s *scan) appendValue(to []byte, f *decodedRecord) ([]byte, error) {
	if !f.ptr.separated() {
		return append(to, f.Value.Value...), nil
	}
	s.pacer.costSincePause += seekCost + f.valueLen/bytesPerCostUnit
	return s.store.valueFiles.appendValue(to, f.ptr)
}

var errKeyVanished = errors.New("store: a key has vanished from the state that a listing reads")

// loadLargeValue reads a value that fillSource has left out because of its size.
func (s *scan) loadLargeValue(src *scanSource, k *ScannedKey) error {
	dataKey := s.dataKey(src, k.Key)
	one := scanSource{partition: src.partition, generation: src.generation, unread: keyspan.Span{From: dataKey, To: keyspan.Successor(dataKey)}}
	if i, ok := slices.BinarySearchFunc(src.staged, k.Key, func(r stagedRecord, key []byte) int { return s.compare(unsafeBytes(r.key), key) }); ok {
		one.staged = src.staged[i : i+1]
	}
	err := s.forEachKey(&one, func(dataKey, record []byte) (_ bool, err error) {
		var f decodedRecord
		if err := s.decode(dataKey, record, &f); err != nil {
			return false, err
		}
		k.Value.Value, err = s.appendValue(nil, &f)
		return false, err
	})
	if err == nil && k.Value.Value == nil {
		return errKeyVanished
	}
	return err
}

// forEachKey calls visit for the next keys of src, until visit returns false. src then continues after that key. If record is nil, the
// iterator is at the key.
//
// The iterator has the bounds of the range. Without them, Pebble would step over all tombstones up to the next live key, also over
// those of other prefixes and partitions.
func (s *scan) forEachKey(src *scanSource, visit func(dataKey, record []byte) (bool, error)) error {
	src.exhausted = true
	if src.unread.Empty() {
		return nil
	}
	if err := s.pacer.charge(seekCost); err != nil {
		return err
	}
	read, visited := src.unread, s.visitedKeys
	s.iter.SetBounds(read.From, read.To)
	s.iter.ResetStats()
	last, err := s.mergeWithStaged(src, visit)
	switch {
	case last == nil:
	case s.Reverse:
		src.exhausted, src.unread.To = false, s.clone(last)
		read.From = src.unread.To
	default:
		src.exhausted, src.unread.From = false, append(append(s.alloc(len(last)+1), last...), 0)
		read.To = src.unread.From
	}
	wasted := int(s.iter.Stats().InternalStats.PointCount) - (s.visitedKeys - visited)
	s.pacer.costSincePause += max(wasted, 0)
	if wasted > minWastedStepsPerRange+s.visitedKeys-visited {
		s.wastedSteps, s.tombstoneSpans = s.wastedSteps+wasted, append(s.tombstoneSpans, read)
	}
	return err
}

// mergeWithStaged merges the keys in the iterator's bounds with the staged ones, which replace them. It returns the key for which visit has
// returned false; nil: none.
func (s *scan) mergeWithStaged(src *scanSource, visit func(dataKey, record []byte) (bool, error)) (last []byte, err error) {
	first, move := s.iter.First, s.iter.Next
	if s.Reverse {
		first, move = s.iter.Last, s.iter.Prev
	}
	for valid := first(); ; {
		if !valid && (s.iter.Error() != nil || src.nextStaged == len(src.staged)) {
			return nil, diskio.WrapPebbleError(s.iter.Error())
		}
		order := s.compareIterToStaged(src, valid)
		var dataKey, record []byte
		if order >= 0 {
			r := src.staged[src.nextStaged]
			src.nextStaged++
			dataKey, record = s.dataKey(src, unsafeBytes(r.key)), r.record
		} else {
			dataKey = s.iter.Key()
		}
		if order <= 0 {
			s.visitedKeys++
		}
		if (order < 0 || record != nil) && s.inHashRange(dataKey) {
			if more, err := s.visitUnlessExpired(dataKey, record, visit); err != nil || !more {
				return dataKey, err
			}
		}
		if err := s.pacer.charge(keyCost); err != nil {
			return nil, err
		}
		if order <= 0 {
			valid = move()
		}
	}
}

// visitUnlessExpired returns the result of visit, or true for a key that has expired.
func (s *scan) visitUnlessExpired(
	dataKey, record []byte, visit func(dataKey, record []byte) (bool, error),
) (more bool, err error) {
	if s.NowMillis == 0 {
		return visit(dataKey, record)
	}
	if record == nil {
		if record, err = s.iter.ValueAndErr(); err != nil {
			return false, diskio.WrapPebbleError(err)
		}
	}
	if expiry := expiryOf(record); expiry == 0 || expiry > s.NowMillis {
		return visit(dataKey, record)
	}
	return true, s.decode(dataKey, record, new(decodedRecord)) // damage must not hide a key
}

// compareIterToStaged compares the iterator's key with the next staged one. A missing key comes last.
func (s *scan) compareIterToStaged(src *scanSource, valid bool) int {
	switch {
	case !valid:
		return 1
	case src.nextStaged == len(src.staged):
		return -1
	}
	return s.compare(s.iter.Key()[dataKeyPrefixBytes:], unsafeBytes(src.staged[src.nextStaged].key))
}

// inHashRange reports whether the hash of a key is in the range.
func (s *scan) inHashRange(dataKey []byte) bool {
	if s.LastHash == 0 {
		return true
	}
	h := xxhash.Sum64(dataKey[dataKeyPrefixBytes:])
	return s.FirstHash <= h && h <= s.LastHash
}
