package store

import (
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

const (
	// installBatchBytes is the approximate size of a batch that an install commits to Pebble's memtables.
	installBatchBytes = 512 << 10
	// installTableBytes is the size from which the items are written as tables. Items in a memtable must be flushed,
	// and each flush leaves a file that has to be compacted with all data around it. A table is written once and stays
	// in its place.
	installTableBytes = 32 << 10
)

// diskInstall writes a snapshot into Pebble under a generation that no read uses. A small snapshot goes through the
// memtables. A larger one is written as tables, which Pebble ingests at the end (install_tables.go). Its items are sorted
// already, so they need no compaction, and the memtables stay free for applied data. Index records are not sorted and
// always go through the memtables.
type diskInstall struct {
	store      *diskStore
	partition  ring.PartitionID
	generation uint32

	mu             sync.Mutex // taken after diskStore.closeMu and before diskStore.mu
	orderChecker   itemOrderChecker
	itemBatch      *pebble.Batch // nil if empty or if tables is set
	indexBatch     *pebble.Batch // nil if empty
	tables         *tableWriter  // nil until itemBatch reaches installTableBytes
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

func (n *diskInstall) Generation() uint32 { return n.generation }

func (n *diskInstall) Add(items []Item) error {
	if err := n.store.rlockIfOpen(); err != nil {
		return err
	}
	defer n.store.closeMu.RUnlock()
	n.store.installMu.RLock()
	defer n.store.installMu.RUnlock()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.endErr != nil {
		return n.endErr
	}
	knob.MarkIf("move.chunk-bytes", len(n.keyBuf) > 0 && len(items) > 0)
	for i := range items {
		if err := n.add(&items[i]); err != nil {
			n.endErr = err // an item is missing now
			return err
		}
	}
	return nil
}

func (n *diskInstall) add(item *Item) error {
	millis, value, err := checkItem(item)
	if err == nil {
		err = n.orderChecker.checkNext(item)
	}
	if err != nil {
		return fmt.Errorf("store: partition %d: item of a snapshot: %w", n.partition, err)
	}
	if err := n.addIndex(item, millis); err != nil {
		return err
	}
	n.keyBuf, n.hasLostValues = appendRecordKey(n.keyBuf[:0], n.partition, n.generation, item.Key), n.hasLostValues || isLostItem(item)
	if len(value) < n.store.options.SeparateBytes || !n.store.valueSeparation.Load() {
		return n.addRecord(item.Value)
	}
	at, err := n.values.add(value)
	if err != nil {
		return err
	}
	n.valueBytes += int64(at.storedLength)
	head := item.Value[:len(item.Value)-len(value)-crcBytes]
	n.recordBuf = appendPointer(append(n.recordBuf[:0], head...), 0, n.keyBuf, at)
	return n.addRecord(n.recordBuf)
}

// addRecord adds a record under n.keyBuf.
func (n *diskInstall) addRecord(record []byte) error {
	if n.tables != nil {
		return n.tables.add(n.keyBuf, record)
	}
	if n.itemBatch == nil {
		n.itemBatch = n.store.db.NewBatch()
	}
	op := n.itemBatch.SetDeferred(len(n.keyBuf), len(record))
	copy(op.Key, n.keyBuf)
	copy(op.Value, record)
	updateChecksum(op.Key, op.Value)
	if err := op.Finish(); err != nil {
		return diskio.WrapPebbleError(err)
	}
	if !knob.Reached("store.install-table", n.itemBatch.Len(), installTableBytes) {
		return nil
	}
	return n.spillToTables()
}

// addIndex adds the index record of an item, if it has one.
func (n *diskInstall) addIndex(item *Item, millis uint64) error {
	switch {
	case item.Key[0] == keySpaceAnswer:
		n.keyBuf = appendAnswerTimeKey(n.keyBuf[:0], n.partition, n.generation, millis, item.Key[1:])
	case millis != 0:
		n.keyBuf = appendExpiryKey(n.keyBuf[:0], n.partition, n.generation, millis, item.Key[1:])
	default:
		return nil
	}
	if n.indexBatch == nil {
		n.indexBatch = n.store.db.NewBatch()
	}
	if err := n.indexBatch.Set(n.keyBuf, nil, nil); err != nil {
		return diskio.WrapPebbleError(err)
	}
	if n.indexBatch.Len() < n.batchBytes() {
		return nil
	}
	return n.commit(&n.indexBatch)
}

func (n *diskInstall) batchBytes() int {
	return int(min(installBatchBytes, n.store.options.MemTableBytes/32))
}

// spillToTables moves the items added so far from the batch into tables.
func (n *diskInstall) spillToTables() error {
	b := n.itemBatch
	n.itemBatch, n.tables = nil, newTableWriter(n.store, n.partition, n.generation)
	for reader := b.Reader(); ; {
		_, key, value, ok, err := reader.Next()
		if err != nil || !ok {
			return firstError(diskio.WrapPebbleError(err), diskio.WrapPebbleError(b.Close()))
		}
		if err := n.tables.add(key, value); err != nil {
			return firstError(err, diskio.WrapPebbleError(b.Close()))
		}
	}
}

// commit commits a batch to Pebble. After each half memtable of data, it waits for a flush. Otherwise a snapshot could
// fill the memtables faster than they are flushed, which would block all applies (for up to 2 s in BenchmarkInstall).
// mu must be held.
func (n *diskInstall) commit(batch **pebble.Batch) error {
	b := *batch
	*batch = nil
	if b == nil {
		return nil
	}
	n.unflushedBytes += int64(b.Len())
	if err := firstError(diskio.WrapPebbleError(b.Commit(pebble.NoSync)), diskio.WrapPebbleError(b.Close())); err != nil {
		return err
	}
	if n.unflushedBytes < n.store.options.MemTableBytes/2 {
		return nil
	}
	return n.flush()
}

// flush makes the committed batches durable.
func (n *diskInstall) flush() error {
	n.store.pacing.flushCanWait.Store(false)
	err := n.store.flushMemtables()
	if err == nil {
		n.unflushedBytes = 0
	}
	return err
}

func (n *diskInstall) Finish() error {
	if err := n.store.rlockIfOpen(); err != nil {
		return err
	}
	defer n.store.closeMu.RUnlock()
	n.store.installMu.RLock()
	defer n.store.installMu.RUnlock()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.endErr != nil {
		return n.endErr
	}
	err := n.flushRemaining()
	if err == nil && n.orderChecker.lastKey != nil {
		err = n.store.manifest.saveSynced() // the log will not have these records
	}
	if err != nil {
		n.endErr = err
		return err
	}
	if n.hasLostValues {
		n.store.damage.recordFile(lostFileNumber)
	}
	n.endErr = errFinished
	n.store.mu.Lock()
	defer n.store.mu.Unlock()
	delete(n.store.installs, n)
	n.store.partitions.getOrCreate(n.partition).installedGeneration = n.generation
	return nil
}

// flushRemaining writes everything that is left to Pebble. It is durable on return.
func (n *diskInstall) flushRemaining() error {
	if err := n.syncValueFiles(); err != nil {
		return err
	}
	if err := firstError(n.commit(&n.itemBatch), n.commit(&n.indexBatch)); err != nil {
		return err
	}
	if n.tables != nil {
		n.store.mu.Lock()
		alone := len(n.store.installs) == 1
		n.store.mu.Unlock()
		if err := n.tables.ingest(alone); err != nil {
			return err
		}
	}
	if n.valueBytes > 0 {
		n.store.valueSizes.add(makeGenerationID(n.partition, n.generation), n.valueBytes)
	}
	if err := n.values.seal(); err != nil || n.unflushedBytes == 0 {
		return err
	}
	return n.flush()
}

// syncValueFiles makes the value files durable, and adds their V records to the index.
func (n *diskInstall) syncValueFiles() error {
	if err := n.values.sync(); err != nil || len(n.values.fileNumbers) == 0 {
		return err
	}
	if n.indexBatch == nil {
		n.indexBatch = n.store.db.NewBatch()
	}
	return addFileRecords(n.indexBatch, n.values.fileNumbers)
}

func (n *diskInstall) Abort() error {
	n.store.closeMu.RLock() // not rlockIfOpen: Abort must work on a stopped store, too
	defer n.store.closeMu.RUnlock()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.endErr = errAborted
	err := n.release()
	n.store.mu.Lock()
	defer n.store.mu.Unlock()
	n.store.partitions.getOrCreate(n.partition).abandonGeneration(n.generation)
	n.store.markGenerationObsolete(n.partition, n.generation)
	return err
}

// release drops everything that is not in Pebble yet. mu must be held.
func (n *diskInstall) release() error {
	err := n.values.seal()
	if n.valueBytes > 0 {
		n.store.collector.wake()
	}
	for _, batch := range []**pebble.Batch{&n.itemBatch, &n.indexBatch} {
		if *batch != nil {
			err, *batch = firstError(err, diskio.WrapPebbleError((*batch).Close())), nil
		}
	}
	if n.tables != nil {
		err = firstError(err, n.tables.remove())
	}
	n.store.mu.Lock()
	defer n.store.mu.Unlock()
	delete(n.store.installs, n)
	return err
}
