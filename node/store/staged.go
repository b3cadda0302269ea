package store

import (
	"context"
	"slices"
	"sync"
	"unsafe"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/gaps"
	"github.com/kringdb/kring/node/store/internal/rangeindex"
	"github.com/kringdb/kring/ring"
)

// stagingBuffer holds applied data until it is flushed to Pebble: for each partition, the newest value of each key, encoded as
// in Pebble. "Flushed to Pebble" means written to its memtables. Only when Pebble flushes these is the data durable.
//
// A memtable is a list in key order. A single insert searches it from the top, in memory that is in no CPU cache. An
// insert here takes only a lookup in a small map. Later, all keys of a partition are flushed in order, each of them
// once, however often it was written. Each search in the memtable then continues from the previous key.
//
//   - A read looks here first, then in the value cache (cache.go), then in Pebble. Data reaches the other two before
//     it is removed here.
//   - To flush a partition, its data is first made immutable, and reads still find it. So applies continue meanwhile.
//   - Snapshots and audits read Pebble in key order. They first flush the partition's staged data, the last of it while
//     no apply is in progress (pauseAppliesAndFlush). Listings read the staged data in place (scan_open.go).
//   - A flush of the store (flush.go) first records how far each partition is applied. Then it flushes all staged data,
//     and only then does it write the M records. The deletion of old generations comes last.
//   - A value's record in the index of expiries goes to Pebble together with the value (expiry.go).
//   - Locks and decisions are staged with the values (txn_slots.go). Most end before a flush, and then cost Pebble nothing but
//     one deletion for their slot.
//   - Answers are not staged. The same apply writes them to Pebble, after it has staged the data that they refer to.
type stagingBuffer struct {
	flushMu    sync.Mutex // held while a partition is flushed, so that Pebble gets the newest value of a key last
	mu         sync.RWMutex
	partitions []stagedPartition
	chunk      []byte // free part of the newest chunk
	keyBuf     []byte
	bytes      int64             // approximate size of what was added since the last flush began
	rangeIndex *rangeindex.Index // receives every key that is put (scan_index.go)
}

type stagedPartition struct {
	values          map[string][]byte // records by key; nil: deleted
	txnSlots        map[uint32][]byte // P records; nil: emptied
	generation      uint32            // the generation that the values belong to
	sizeHint        uint32            // number of values at the last flush
	servesReads     bool              // Applied.ReadHere was set for at least one value
	hasPointers     bool              // at least one value is a pointer
	minExpiryMillis uint64            // no value expires earlier; 0: none expires
	// older is being flushed, or belongs to an earlier generation. That generation is obsolete only once the flip is
	// durable in the log.
	older *stagedPartition
}

const stagedChunkBytes = 64 << 10

// put adds an applied entry.
func (s *stagingBuffer) put(id ring.PartitionID, generation uint32, e *entry.Entry, o entryOrigin) {
	o.offset += int64(e.ValueOffset())
	if e.Run != nil {
		s.putTxnSlots(id, generation, e)
	}
	if e.Op.ChangesKey() {
		s.putChange(id, generation, e, o)
	}
	for i := range e.Parts {
		part := &e.Parts[i]
		o.offset += int64(part.PartValueOffset())
		s.putChange(id, generation, part, o)
		o.offset += int64(len(part.Value))
	}
}

func (s *stagingBuffer) putTxnSlots(id ring.PartitionID, generation uint32, e *entry.Entry) {
	p := s.partition(id, generation)
	if p.txnSlots == nil {
		p.txnSlots = make(map[uint32][]byte)
	}
	for slot, record := range txnSlotChanges(id, generation, e) {
		s.bytes += int64(len(record) + entryOverhead)
		p.txnSlots[slot] = record
	}
}

// partition returns the place for new data of a partition.
func (s *stagingBuffer) partition(id ring.PartitionID, generation uint32) *stagedPartition {
	for int(id) >= len(s.partitions) {
		s.partitions = append(s.partitions, stagedPartition{})
	}
	p := &s.partitions[id]
	if p.values != nil && p.generation != generation {
		older := *p
		*p = stagedPartition{older: &older}
	}
	if p.values == nil {
		p.values, p.generation = make(map[string][]byte, p.sizeHint), generation
	}
	return p
}

// putChange adds the change of one key. The offset of o is that of the value.
func (s *stagingBuffer) putChange(id ring.PartitionID, generation uint32, e *entry.Entry, o entryOrigin) {
	p := s.partition(id, generation)
	if e.Op != entry.OpPut {
		b := append(s.alloc(len(e.Key)), e.Key...)
		p.values[unsafe.String(unsafe.SliceData(b), len(b))] = nil
		return
	}
	if at := e.Attributes.ExpiresMillis; at != 0 && (p.minExpiryMillis == 0 || at < p.minExpiryMillis) {
		p.minExpiryMillis = at
	}
	s.keyBuf = appendDataKey(s.keyBuf[:0], id, generation, e.Key)
	var b []byte
	if o.shouldSeparate(e) {
		b = appendRecordHeader(append(s.alloc(len(e.Key)+recordHeaderBytes(e)+pointerBytes+crcBytes), e.Key...), e)
		b = appendPointer(b, len(e.Key), s.keyBuf, newValuePointer(e.Value, o.file, o.offset))
		p.hasPointers = true
	} else {
		b = appendValue(append(s.alloc(len(e.Key)+recordHeaderBytes(e)+len(e.Value)+crcBytes), e.Key...), s.keyBuf, e)
	}
	key := unsafe.String(unsafe.SliceData(b), len(e.Key))
	s.rangeIndex.Add(id, key)
	p.values[key] = b[len(e.Key):]
}

// alloc returns room for n bytes in a chunk that many values share. A chunk is freed as a whole.
func (s *stagingBuffer) alloc(n int) []byte {
	s.bytes += int64(n + entryOverhead)
	if n > stagedChunkBytes/4 {
		return make([]byte, 0, n)
	}
	if n > len(s.chunk) {
		s.chunk = make([]byte, stagedChunkBytes)
	}
	b := s.chunk[:0:n]
	s.chunk = s.chunk[n:]
	return b
}

// get looks for a key. The value is nil if the key was deleted. It must not be modified.
func (s *stagingBuffer) get(id ring.PartitionID, generation uint32, key []byte) (value []byte, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if int(id) >= len(s.partitions) {
		return nil, false
	}
	for p := &s.partitions[id]; p != nil; p = p.older {
		if p.generation != generation {
			continue
		}
		if value, ok = p.values[string(key)]; ok {
			return value, true
		}
	}
	return nil, false
}

// txnSlots returns copies of the staged P records of a partition, by their keys in Pebble; nil: the slot was emptied.
func (s *stagingBuffer) txnSlots(id ring.PartitionID, generation uint32) map[string][]byte {
	s.mu.RLock()
	defer s.mu.RUnlock()
	records := make(map[string][]byte)
	if int(id) >= len(s.partitions) {
		return records
	}
	for p := &s.partitions[id]; p != nil; p = p.older {
		for slot, record := range p.txnSlots {
			key := string(appendPendingKey(nil, id, generation, slot))
			if _, newer := records[key]; !newer && p.generation == generation {
				records[key] = slices.Clone(record)
			}
		}
	}
	return records
}

// minExpiry returns the earliest expiry of a partition's staged values, or an earlier time; 0: none expires.
// staged.flushMu must be held.
func (s *stagingBuffer) minExpiry(id ring.PartitionID) uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if int(id) >= len(s.partitions) {
		return 0
	}
	return s.partitions[id].minExpiryMillis
}

// stopServingReads keeps the partition's staged data out of the value cache, unless a later entry asks for that again.
func (s *stagingBuffer) stopServingReads(id ring.PartitionID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if int(id) < len(s.partitions) {
		s.partitions[id].servesReads = false
	}
}

// makeImmutable freezes the staged data of a partition, so that new entries are staged separately. It returns nil if
// there is none.
func (s *stagingBuffer) makeImmutable(id ring.PartitionID) *stagedPartition {
	s.mu.Lock()
	defer s.mu.Unlock()
	if int(id) >= len(s.partitions) || s.partitions[id].values == nil {
		return nil
	}
	immutable := s.partitions[id]
	s.partitions[id] = stagedPartition{older: &immutable, sizeHint: uint32(len(immutable.values))}
	return &immutable
}

// dropImmutable removes data that makeImmutable has returned.
func (s *stagingBuffer) dropImmutable(id ring.PartitionID, immutable *stagedPartition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := &s.partitions[id]
	for p.older != immutable {
		p = p.older
	}
	p.older = nil
}

// stage makes a batch visible, all at once.
func (d *diskStore) stage(batch []Applied, origins entryOrigins) {
	d.staged.mu.Lock()
	defer d.staged.mu.Unlock()
	for i := range batch {
		a := &batch[i]
		d.staged.put(a.Partition, d.generation(a.Partition), a.Entry, origins.at(i))
		if a.ReadHere && (a.Entry.Op.ChangesKey() || len(a.Entry.Parts) > 0) {
			d.staged.partitions[a.Partition].servesReads = true
		}
	}
}

// maybeFlushStaged flushes all staged data to Pebble if the store's flushes do not keep up with the applies. It waits until
// Pebble has accepted the data.
func (d *diskStore) maybeFlushStaged() error {
	d.staged.mu.RLock()
	full := d.staged.bytes > 2*d.options.FlushBytes
	d.staged.mu.RUnlock()
	if !full {
		return nil
	}
	defer d.device.Prioritize(cold.WorkTables)() // garbage collection may read tables while it holds staged.flushMu
	return d.flushStaged(true)
}

// flushStaged flushes the data that is staged when it is called. It pauses as Pebble's flushes do (pebble_pacing.go),
// unless that is urgent.
func (d *diskStore) flushStaged(urgent bool) error {
	d.staged.mu.Lock()
	count := len(d.staged.partitions)
	d.staged.bytes = 0
	d.staged.mu.Unlock()
	work := d.pacing.beginFlush()
	for id := range count {
		if err := d.log.Err(); err != nil {
			return err // Pebble may block forever
		}
		d.staged.flushMu.Lock()
		err := d.flushPartition(ring.PartitionID(id))
		d.staged.flushMu.Unlock()
		if err != nil {
			return err
		}
		if !urgent {
			work.Pause(context.Background())
		}
	}
	return nil
}

// pauseAppliesAndFlush blocks all applies and flushes the staged data of the partition. appliedSeq and Pebble then
// agree until resumeApplies. Most of the data is flushed before applies have to wait. The caller must call
// resumeApplies even after an error.
func (d *diskStore) pauseAppliesAndFlush(id ring.PartitionID) error {
	d.staged.flushMu.Lock()
	err := d.flushPartition(id)
	d.applyMu.Lock()
	return firstError(err, d.flushPartition(id))
}

func (d *diskStore) resumeApplies() {
	d.applyMu.Unlock()
	d.staged.flushMu.Unlock()
}

// flushPartition flushes the staged data of a partition to Pebble. staged.flushMu must be held.
func (d *diskStore) flushPartition(id ring.PartitionID) error {
	immutable := d.staged.makeImmutable(id)
	if immutable == nil {
		return nil
	}
	if err := d.flushImmutable(id, immutable); err != nil {
		d.log.Fail(err) // otherwise this data would be flushed again, after newer data
		return err
	}
	return nil
}

func (d *diskStore) flushImmutable(id ring.PartitionID, immutable *stagedPartition) error {
	for p := immutable; p != nil; p = p.older {
		if err := d.writeStaged(id, p); err != nil {
			return err
		}
		if err := d.cache.updateAfterFlush(id, p.generation, p.values, p.servesReads); err != nil {
			return d.handleCorruptRecord(id, err)
		}
	}
	d.staged.dropImmutable(id, immutable)
	return nil
}

func (d *diskStore) writeStaged(id ring.PartitionID, p *stagedPartition) error {
	keys := make([]string, 0, len(p.values))
	size := 0
	for key, value := range p.values {
		keys = append(keys, key)
		size += len(key) + len(value) + entryOverhead
	}
	slices.Sort(keys)
	b, puts := d.db.NewBatchWithSize(size), make([]string, 0, len(keys))
	for _, key := range keys {
		value := p.values[key]
		var op *pebble.DeferredBatchOp
		if value == nil {
			op = b.DeleteDeferred(dataKeyPrefixBytes + len(key))
		} else {
			op = b.SetDeferred(dataKeyPrefixBytes+len(key), len(value))
			copy(op.Value, value)
			puts = append(puts, key)
		}
		copy(op.Key, appendPrefix(op.Key[:0], keySpaceData, id, p.generation))
		copy(op.Key[dataKeyPrefixBytes:], key)
		if err := op.Finish(); err != nil {
			return firstError(diskio.WrapPebbleError(err), b.Close())
		}
	}
	if err := firstError(addTxnSlots(b, id, p), d.recordPointers(b, id, p), d.indexExpiries(b, id, p, keys)); err != nil {
		return firstError(err, b.Close())
	}
	return d.tombstoneGaps.Put(gapPrefix(id, p.generation), puts, func() error { return d.commitBatch(b) })
}

func gapPrefix(id ring.PartitionID, generation uint32) (prefix gaps.Prefix) {
	return gaps.Prefix(appendPrefix(prefix[:0], keySpaceData, id, generation))
}

// commitBatch returns when Pebble has accepted the batch or never will. Pebble blocks while its memtables are full. If
// the flush that it waits for is blocked permanently (pebbleLogger.Fatalf), that never ends.
func (d *diskStore) commitBatch(b *pebble.Batch) error {
	done := make(chan error, 1)
	go func() {
		done <- firstError(diskio.WrapPebbleError(b.Commit(pebble.NoSync)), diskio.WrapPebbleError(b.Close()))
	}()
	select {
	case err := <-done:
		return err
	case <-d.fatalCh:
		return d.log.Err()
	}
}
