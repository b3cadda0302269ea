package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// installBatchBytes is the approximate size of a batch of index records that an install commits to Pebble's memtables.
const installBatchBytes = 512 << 10

// diskInstall writes a snapshot into Pebble under a generation that no read uses. Its items are sorted already, so it
// writes them as tables, which Pebble ingests at the end (install_tables.go). A table is written once and stays in its
// place. Items in a memtable would need a flush, and each flush is compacted with all data around it. A join of many
// small copies would then write its data twenty times.
//
// Index records arrive unsorted. They become tables too if they fit into one batch, and otherwise go through the
// memtables.
type diskInstall struct {
	*installGroup // its mu guards the fields below
	partition     ring.PartitionID
	generation    uint32

	orderChecker   itemOrderChecker
	tables         *tableWriter
	indexBatch     *pebble.Batch // nil if empty
	indexCommitted bool          // the memtables have a part of the index, which no table may overlap
	endErr         error         // why nothing more can be added; nil: it can
	keyBuf         []byte
	valueBytes     int64 // added to values
	recordBuf      []byte
	hasLostValues  bool // an item lacks the bytes of its value
	cachesValues   bool
}

// installGroup has the installs that become durable together. Each has tables of its own. A table with several
// partitions would overlap those between them, so Pebble would have to flush and compact these first.
type installGroup struct {
	store *diskStore

	mu             sync.Mutex     // taken after diskStore.closeMu and before diskStore.mu
	members        []*diskInstall // neither finished nor aborted
	values         valueWriter    // sealed when the last member has left
	unflushedBytes int64          // committed to Pebble since the last flush
}

var _ Install = (*diskInstall)(nil)

var (
	errFinished = errors.New("store: the snapshot was finished")
	errAborted  = errors.New("store: the snapshot was canceled")
)

func (d *diskStore) Install(id ring.PartitionID) (Install, error) {
	if err := d.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer d.closeMu.RUnlock()
	g := &installGroup{store: d, values: newValueWriter(&d.valueFiles, d.log, &d.space, &d.options)}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.addMember(id), nil
}

func (d *diskInstall) Also(id ring.PartitionID) (Install, error) {
	var next Install
	err := d.write(func() error {
		if err := d.finishTables(); err != nil { // frees the memory of their writer
			return err
		}
		next = d.addMember(id)
		return nil
	})
	return next, err
}

// addMember begins an install. mu must be held.
func (g *installGroup) addMember(id ring.PartitionID) *diskInstall {
	d := g.store
	d.mu.Lock()
	defer d.mu.Unlock()
	n := &diskInstall{installGroup: g, partition: id, generation: d.partitions.getOrCreate(id).allocateGeneration()}
	n.tables = newTableWriter(d, id, n.generation)
	d.installs[n] = struct{}{}
	g.members = append(g.members, n)
	return n
}

// closeInstalls releases what unfinished installs hold. The next New deletes what cannot be deleted now. closeMu must
// be held exclusively.
func (d *diskStore) closeInstalls() {
	d.mu.Lock()
	left := make([]*diskInstall, 0, len(d.installs))
	for n := range d.installs {
		left = append(left, n)
	}
	d.mu.Unlock()
	for _, n := range left {
		n.mu.Lock()
		n.endErr = ErrClosed
		if err := n.release(); err != nil {
			d.options.Logger.Warn("an unfinished snapshot is left for the next start to delete", "partition", n.partition, "error", err)
		}
		n.mu.Unlock()
	}
}

func (d *diskInstall) Generation() uint32 { return d.generation }

func (d *diskInstall) CacheValues() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cachesValues = true
}

// write calls f with the locks that a write needs. If f fails, so do all members, because the shared value file may
// lack their values.
func (d *diskInstall) write(f func() error) error {
	if err := d.store.rlockIfOpen(); err != nil {
		return err
	}
	defer d.store.closeMu.RUnlock()
	d.store.installMu.RLock()
	defer d.store.installMu.RUnlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.endErr != nil {
		return d.endErr
	}
	err := f()
	if err != nil {
		for _, m := range d.members {
			m.endErr = err
		}
	}
	return err
}

func (d *diskInstall) Add(items []Item) error {
	return d.write(func() error {
		knob.MarkIf("move.chunk-bytes", len(d.keyBuf) > 0 && len(items) > 0)
		caches := d.cachesValues && d.store.cache.warmingRoom() > 0
		for i := range items {
			if err := d.add(&items[i], caches); err != nil {
				return err
			}
		}
		return nil
	})
}

func (d *diskInstall) add(item *Item, caches bool) error {
	millis, decoded, err := checkItem(item)
	if err == nil {
		err = d.orderChecker.checkNext(item)
	}
	if err != nil {
		return fmt.Errorf("store: partition %d: item of a snapshot: %w", d.partition, err)
	}
	if err := d.addIndex(item, millis); err != nil {
		return err
	}
	value := decoded.Value
	if caches && item.Key[0] == keySpaceData && !isLostItem(item) && len(value) <= maxCachedValueBytes {
		// No read or flush uses this generation before its flip, and an aborted one is never used again.
		decoded.Value = cloneBytes(value)
		key := unsafeCacheKey(d.partition, d.generation, item.Key[1:])
		d.store.cache.fill(d.partition, key, &decoded, d.store.cache.flushCount(d.partition))
	}
	d.keyBuf, d.hasLostValues = appendRecordKey(d.keyBuf[:0], d.partition, d.generation, item.Key), d.hasLostValues || isLostItem(item)
	if len(value) < d.store.options.SeparateBytes || !d.store.valueSeparation.Load() {
		return d.tables.add(d.keyBuf, item.Value)
	}
	at, err := d.values.add(value)
	if err != nil {
		return err
	}
	d.valueBytes += int64(at.storedLength)
	head := item.Value[:len(item.Value)-len(value)-crcBytes]
	d.recordBuf = appendPointer(append(d.recordBuf[:0], head...), 0, d.keyBuf, at)
	return d.tables.add(d.keyBuf, d.recordBuf)
}

// addIndex adds the index record of an item, if it has one.
func (d *diskInstall) addIndex(item *Item, millis uint64) error {
	switch {
	case item.Key[0] == keySpaceAnswer:
		d.keyBuf = appendAnswerTimeKey(d.keyBuf[:0], d.partition, d.generation, millis, item.Key[1:])
	case millis != 0:
		d.keyBuf = appendExpiryKey(d.keyBuf[:0], d.partition, d.generation, millis, item.Key[1:])
	default:
		return nil
	}
	if d.indexBatch == nil {
		d.indexBatch = d.store.db.NewBatch()
	}
	if err := d.indexBatch.Set(d.keyBuf, nil, nil); err != nil {
		return diskio.WrapPebbleError(err)
	}
	if !knob.Reached("store.install-index", d.indexBatch.Len(), d.batchBytes()) {
		return nil
	}
	d.indexCommitted = true
	return d.commitIndex()
}

func (d *diskInstall) batchBytes() int {
	return int(min(installBatchBytes, d.store.options.MemTableBytes/32))
}

// finishTables completes the tables. It sorts an index that fits into one batch, and adds it to them, which saves a
// flush.
func (d *diskInstall) finishTables() error {
	b := d.indexBatch
	if b == nil || d.indexCommitted {
		return firstError(d.commitIndex(), d.tables.finishTable())
	}
	d.indexBatch = nil
	keys, reader := make([][]byte, 0, b.Count()), b.Reader()
	_, key, _, ok, err := reader.Next()
	for ; ok && err == nil; _, key, _, ok, err = reader.Next() {
		keys = append(keys, key)
	}
	err = diskio.WrapPebbleError(err)
	slices.SortFunc(keys, bytes.Compare)
	for i := 0; i < len(keys) && err == nil; i++ {
		err = d.tables.add(keys[i], nil)
	}
	return firstError(err, diskio.WrapPebbleError(b.Close()), d.tables.finishTable())
}

// commitIndex commits indexBatch to Pebble. mu must be held.
func (d *diskInstall) commitIndex() error {
	b := d.indexBatch
	d.indexBatch = nil
	if b == nil {
		return nil
	}
	return d.commit(b)
}

// commit commits and closes b. After each half memtable of data, it waits for a flush. Otherwise a snapshot could fill
// the memtables faster than they are flushed, which would block all applies. mu must be held.
func (g *installGroup) commit(b *pebble.Batch) error {
	g.unflushedBytes += int64(b.Len())
	if err := firstError(diskio.WrapPebbleError(b.Commit(pebble.NoSync)), diskio.WrapPebbleError(b.Close())); err != nil {
		return err
	}
	if g.unflushedBytes < g.store.options.MemTableBytes/2 {
		return nil
	}
	return g.flush()
}

// flush makes the committed batches durable.
func (g *installGroup) flush() error {
	if g.unflushedBytes == 0 {
		return nil
	}
	g.store.pacing.flushCanWait.Store(false)
	err := g.store.flushMemtables()
	if err == nil {
		g.unflushedBytes = 0
	}
	return err
}

func (d *diskInstall) Finish() error { return d.write(d.finishAll) }

// finishAll makes all members durable. mu must be held.
func (g *installGroup) finishAll() error {
	if err := g.flushRemaining(); err != nil {
		return err
	}
	if slices.ContainsFunc(g.members, func(m *diskInstall) bool { return m.orderChecker.lastKey != nil }) {
		if err := g.store.manifest.saveSynced(); err != nil { // the log will not have these records
			return err
		}
	}
	for _, m := range g.members {
		if m.hasLostValues {
			g.store.damage.recordFile(lostFileNumber)
		}
		m.endErr = errFinished
		g.store.mu.Lock()
		delete(g.store.installs, m)
		g.store.partitions.getOrCreate(m.partition).installedGeneration = m.generation
		g.store.mu.Unlock()
	}
	g.members = nil
	return nil
}

// flushRemaining writes everything that is left to Pebble. It is durable on return.
func (g *installGroup) flushRemaining() error {
	var paths []string
	for _, m := range g.members {
		if err := m.finishTables(); err != nil {
			return err
		}
		paths = append(paths, m.tables.paths...)
	}
	if err := g.syncValueFiles(); err != nil {
		return err
	}
	for _, m := range g.members {
		if err := m.tables.sync(); err != nil {
			return err
		}
	}
	if len(paths) > 0 {
		if err := g.store.ingester.add(paths); err != nil {
			return err
		}
	}
	for _, m := range g.members {
		m.tables.paths = nil // Pebble has taken the files
		if m.valueBytes > 0 {
			g.store.valueSizes.add(makeGenerationID(m.partition, m.generation), m.valueBytes)
		}
	}
	if err := g.values.seal(); err != nil {
		return err
	}
	return g.flush()
}

// syncValueFiles makes the value files durable, and commits their V records.
func (g *installGroup) syncValueFiles() error {
	if err := g.values.sync(); err != nil || len(g.values.fileNumbers) == 0 {
		return err
	}
	b := g.store.db.NewBatch()
	if err := addFileRecords(b, g.values.fileNumbers); err != nil {
		return firstError(err, b.Close())
	}
	return g.commit(b)
}

func (d *diskInstall) Abort() error {
	d.store.closeMu.RLock() // not rlockIfOpen: Abort must work on a stopped store, too
	defer d.store.closeMu.RUnlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.endErr = errAborted
	err := d.release()
	if d.cachesValues {
		d.store.Uncache(d.partition)
	}
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	d.store.partitions.getOrCreate(d.partition).abandonGeneration(d.generation)
	d.store.markGenerationObsolete(d.partition, d.generation)
	return err
}

// release drops everything that is not in Pebble yet. mu must be held.
func (d *diskInstall) release() (err error) {
	d.members = slices.DeleteFunc(d.members, func(m *diskInstall) bool { return m == d })
	hasGarbage := d.valueBytes > 0 || len(d.values.fileNumbers) > 0
	if len(d.members) == 0 {
		err = d.values.seal()
	}
	if hasGarbage {
		d.store.collector.wake()
	}
	if d.indexBatch != nil {
		err, d.indexBatch = firstError(err, diskio.WrapPebbleError(d.indexBatch.Close())), nil
	}
	err = firstError(err, d.tables.remove())
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	delete(d.store.installs, d)
	return err
}
