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
	store      *diskStore
	partition  ring.PartitionID
	generation uint32

	mu             sync.Mutex // taken after diskStore.closeMu and before diskStore.mu
	orderChecker   itemOrderChecker
	tables         *tableWriter
	indexBatch     *pebble.Batch // nil if empty
	indexCommitted bool          // the memtables have a part of the index, which no table may overlap
	unflushedBytes int64         // committed to Pebble since the last flush
	endErr         error         // why nothing more can be added; nil: it can
	keyBuf         []byte
	values         valueWriter
	valueBytes     int64 // added to values
	recordBuf      []byte
	hasLostValues  bool // an item lacks the bytes of its value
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
	d.mu.Lock()
	defer d.mu.Unlock()
	n := &diskInstall{
		store: d, partition: id, generation: d.partitions.getOrCreate(id).allocateGeneration(),
		values: newValueWriter(&d.valueFiles, d.log, &d.space, &d.options),
	}
	n.tables = newTableWriter(d, id, n.generation)
	d.installs[n] = struct{}{}
	return n, nil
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

func (d *diskInstall) Add(items []Item) error {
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
	knob.MarkIf("move.chunk-bytes", len(d.keyBuf) > 0 && len(items) > 0)
	for i := range items {
		if err := d.add(&items[i]); err != nil {
			d.endErr = err // an item is missing now
			return err
		}
	}
	return nil
}

func (d *diskInstall) add(item *Item) error {
	millis, value, err := checkItem(item)
	if err == nil {
		err = d.orderChecker.checkNext(item)
	}
	if err != nil {
		return fmt.Errorf("store: partition %d: item of a snapshot: %w", d.partition, err)
	}
	if err := d.addIndex(item, millis); err != nil {
		return err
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

// moveIndexToTables sorts an index that fits into one batch, and adds it to the tables. That saves a flush.
func (d *diskInstall) moveIndexToTables() error {
	b := d.indexBatch
	if b == nil || d.indexCommitted {
		return nil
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
	return firstError(err, diskio.WrapPebbleError(b.Close()))
}

// commitIndex commits indexBatch to Pebble. After each half memtable of data, it waits for a flush. Otherwise a
// snapshot could fill the memtables faster than they are flushed, which would block all applies. mu must be held.
func (d *diskInstall) commitIndex() error {
	b := d.indexBatch
	d.indexBatch = nil
	if b == nil {
		return nil
	}
	d.unflushedBytes += int64(b.Len())
	if err := firstError(diskio.WrapPebbleError(b.Commit(pebble.NoSync)), diskio.WrapPebbleError(b.Close())); err != nil {
		return err
	}
	if d.unflushedBytes < d.store.options.MemTableBytes/2 {
		return nil
	}
	return d.flush()
}

// flush makes the committed batches durable.
func (d *diskInstall) flush() error {
	d.store.pacing.flushCanWait.Store(false)
	err := d.store.flushMemtables()
	if err == nil {
		d.unflushedBytes = 0
	}
	return err
}

func (d *diskInstall) Finish() error {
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
	err := d.flushRemaining()
	if err == nil && d.orderChecker.lastKey != nil {
		err = d.store.manifest.saveSynced() // the log will not have these records
	}
	if err != nil {
		d.endErr = err
		return err
	}
	if d.hasLostValues {
		d.store.damage.recordFile(lostFileNumber)
	}
	d.endErr = errFinished
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	delete(d.store.installs, d)
	d.store.partitions.getOrCreate(d.partition).installedGeneration = d.generation
	return nil
}

// flushRemaining writes everything that is left to Pebble. It is durable on return.
func (d *diskInstall) flushRemaining() error {
	if err := d.moveIndexToTables(); err != nil {
		return err
	}
	if err := d.syncValueFiles(); err != nil {
		return err
	}
	if err := d.commitIndex(); err != nil {
		return err
	}
	d.store.mu.Lock()
	alone := len(d.store.installs) == 1
	d.store.mu.Unlock()
	if err := d.tables.ingest(alone); err != nil {
		return err
	}
	if d.valueBytes > 0 {
		d.store.valueSizes.add(makeGenerationID(d.partition, d.generation), d.valueBytes)
	}
	if err := d.values.seal(); err != nil || d.unflushedBytes == 0 {
		return err
	}
	return d.flush()
}

// syncValueFiles makes the value files durable, and adds their V records to the index.
func (d *diskInstall) syncValueFiles() error {
	if err := d.values.sync(); err != nil || len(d.values.fileNumbers) == 0 {
		return err
	}
	if d.indexBatch == nil {
		d.indexBatch = d.store.db.NewBatch()
	}
	return addFileRecords(d.indexBatch, d.values.fileNumbers)
}

func (d *diskInstall) Abort() error {
	d.store.closeMu.RLock() // not rlockIfOpen: Abort must work on a stopped store, too
	defer d.store.closeMu.RUnlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.endErr = errAborted
	err := d.release()
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	d.store.partitions.getOrCreate(d.partition).abandonGeneration(d.generation)
	d.store.markGenerationObsolete(d.partition, d.generation)
	return err
}

// release drops everything that is not in Pebble yet. mu must be held.
func (d *diskInstall) release() error {
	err := d.values.seal()
	if d.valueBytes > 0 {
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
