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
// memtables. A larger one is written as tables, which Pebble ingests at the end (tables.go). Its items are sorted
// already, so they need no compaction, and the memtables stay free for applied data. Index records are not sorted and
// always go through the memtables.
type diskInstall struct {
	disk       *disk
	partition  ring.PartitionID
	generation uint32

	mu         sync.Mutex // taken after disk.open and before disk.mu
	order      itemOrder
	items      *pebble.Batch // nil if empty or if tables is set
	index      *pebble.Batch // nil if empty
	tables     *tableWriter  // nil until items reaches installTableBytes
	unflushed  int64         // committed to Pebble since the last flush
	ended      error         // why nothing more can be added; nil: it can
	key        []byte
	values     valueWriter
	valueBytes int64 // added to values
	record     []byte
	lostValues bool // an item lacks the bytes of its value
}

var _ Install = (*diskInstall)(nil)

var (
	errFinished = errors.New("store: the snapshot was finished")
	errAborted  = errors.New("store: the snapshot was canceled")
)

func (d *disk) Install(id ring.PartitionID) (Install, error) {
	if err := d.enter(); err != nil {
		return nil, err
	}
	defer d.open.RUnlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	n := &diskInstall{
		disk: d, partition: id, generation: d.partitions.make(id).nextGeneration(),
		values: newValueWriter(&d.files, d.log, &d.space, &d.options),
	}
	d.installs[n] = struct{}{}
	return n, nil
}

// closeInstalls releases what unfinished installs hold. The next New deletes what cannot be deleted now. open must be
// held exclusively.
func (d *disk) closeInstalls() {
	d.mu.Lock()
	left := make([]*diskInstall, 0, len(d.installs))
	for n := range d.installs {
		left = append(left, n)
	}
	d.mu.Unlock()
	for _, n := range left {
		n.mu.Lock()
		n.ended = ErrClosed
		if err := n.release(); err != nil {
			d.options.Logger.Warn("an unfinished snapshot is left for the next start to delete", "partition", n.partition, "error", err)
		}
		n.mu.Unlock()
	}
}

func (n *diskInstall) Generation() uint32 { return n.generation }

func (n *diskInstall) Add(items []Item) error {
	if err := n.disk.enter(); err != nil {
		return err
	}
	defer n.disk.open.RUnlock()
	n.disk.installing.RLock()
	defer n.disk.installing.RUnlock()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ended != nil {
		return n.ended
	}
	knob.MarkIf("move.chunk-bytes", len(n.key) > 0 && len(items) > 0)
	for i := range items {
		if err := n.add(&items[i]); err != nil {
			n.ended = err // an item is missing now
			return err
		}
	}
	return nil
}

func (n *diskInstall) add(item *Item) error {
	millis, value, err := checkItem(item)
	if err == nil {
		err = n.order.follow(item)
	}
	if err != nil {
		return fmt.Errorf("store: partition %d: item of a snapshot: %w", n.partition, err)
	}
	if err := n.addIndex(item, millis); err != nil {
		return err
	}
	n.key, n.lostValues = appendRecordKey(n.key[:0], n.partition, n.generation, item.Key), n.lostValues || isLostItem(item)
	if len(value) < n.disk.options.SeparateBytes || !n.disk.separating.Load() {
		return n.addRecord(item.Value)
	}
	at, err := n.values.add(value)
	if err != nil {
		return err
	}
	n.valueBytes += int64(at.stored)
	head := item.Value[:len(item.Value)-len(value)-crcBytes]
	n.record = appendPointer(append(n.record[:0], head...), 0, n.key, at)
	return n.addRecord(n.record)
}

// addRecord adds a record under n.key.
func (n *diskInstall) addRecord(record []byte) error {
	if n.tables != nil {
		return n.tables.add(n.key, record)
	}
	if n.items == nil {
		n.items = n.disk.db.NewBatch()
	}
	op := n.items.SetDeferred(len(n.key), len(record))
	copy(op.Key, n.key)
	copy(op.Value, record)
	resum(op.Key, op.Value)
	if err := op.Finish(); err != nil {
		return diskio.DataError(err)
	}
	if !knob.Reached("store.install-table", n.items.Len(), installTableBytes) {
		return nil
	}
	return n.toTables()
}

// addIndex adds the index record of an item, if it has one.
func (n *diskInstall) addIndex(item *Item, millis uint64) error {
	switch {
	case item.Key[0] == spaceAnswer:
		n.key = appendAnswerTime(n.key[:0], n.partition, n.generation, millis, item.Key[1:])
	case millis != 0:
		n.key = appendExpiryKey(n.key[:0], n.partition, n.generation, millis, item.Key[1:])
	default:
		return nil
	}
	if n.index == nil {
		n.index = n.disk.db.NewBatch()
	}
	if err := n.index.Set(n.key, nil, nil); err != nil {
		return diskio.DataError(err)
	}
	if n.index.Len() < n.batchBytes() {
		return nil
	}
	return n.commit(&n.index)
}

func (n *diskInstall) batchBytes() int {
	return int(min(installBatchBytes, n.disk.options.MemTableBytes/32))
}

// toTables moves the items added so far from the batch into tables.
func (n *diskInstall) toTables() error {
	b := n.items
	n.items, n.tables = nil, newTableWriter(n.disk, n.partition, n.generation)
	for reader := b.Reader(); ; {
		_, key, value, ok, err := reader.Next()
		if err != nil || !ok {
			return firstError(diskio.DataError(err), diskio.DataError(b.Close()))
		}
		if err := n.tables.add(key, value); err != nil {
			return firstError(err, diskio.DataError(b.Close()))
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
	n.unflushed += int64(b.Len())
	if err := firstError(diskio.DataError(b.Commit(pebble.NoSync)), diskio.DataError(b.Close())); err != nil {
		return err
	}
	if n.unflushed < n.disk.options.MemTableBytes/2 {
		return nil
	}
	return n.flush()
}

// flush makes the committed batches durable.
func (n *diskInstall) flush() error {
	n.disk.background.unhurried.Store(false)
	err := n.disk.flushData()
	if err == nil {
		n.unflushed = 0
	}
	return err
}

func (n *diskInstall) Finish() error {
	if err := n.disk.enter(); err != nil {
		return err
	}
	defer n.disk.open.RUnlock()
	n.disk.installing.RLock()
	defer n.disk.installing.RUnlock()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ended != nil {
		return n.ended
	}
	err := n.flushRest()
	if err == nil && n.order.last != nil {
		err = n.disk.manifest.saveSynced() // the log will not have these records
	}
	if err != nil {
		n.ended = err
		return err
	}
	if n.lostValues {
		n.disk.damage.noteFile(lostFile)
	}
	n.ended = errFinished
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	delete(n.disk.installs, n)
	n.disk.partitions.make(n.partition).complete = n.generation
	return nil
}

// flushRest writes everything that is left to Pebble. It is durable on return.
func (n *diskInstall) flushRest() error {
	if err := n.markValues(); err != nil {
		return err
	}
	if err := firstError(n.commit(&n.items), n.commit(&n.index)); err != nil {
		return err
	}
	if n.tables != nil {
		n.disk.mu.Lock()
		alone := len(n.disk.installs) == 1
		n.disk.mu.Unlock()
		if err := n.tables.ingest(alone); err != nil {
			return err
		}
	}
	if n.valueBytes > 0 {
		n.disk.sizes.add(place(n.partition, n.generation), n.valueBytes)
	}
	if err := n.values.seal(); err != nil || n.unflushed == 0 {
		return err
	}
	return n.flush()
}

// markValues makes the value files durable, and adds their V records to the index.
func (n *diskInstall) markValues() error {
	if err := n.values.sync(); err != nil || len(n.values.numbers) == 0 {
		return err
	}
	if n.index == nil {
		n.index = n.disk.db.NewBatch()
	}
	return markFiles(n.index, n.values.numbers)
}

func (n *diskInstall) Abort() error {
	n.disk.open.RLock() // not enter: Abort must work on a stopped store, too
	defer n.disk.open.RUnlock()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ended = errAborted
	err := n.release()
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	n.disk.partitions.make(n.partition).giveUp(n.generation)
	n.disk.leave(n.partition, n.generation)
	return err
}

// release drops everything that is not in Pebble yet. mu must be held.
func (n *diskInstall) release() error {
	err := n.values.seal()
	if n.valueBytes > 0 {
		n.disk.collector.wake()
	}
	for _, batch := range []**pebble.Batch{&n.items, &n.index} {
		if *batch != nil {
			err, *batch = firstError(err, diskio.DataError((*batch).Close())), nil
		}
	}
	if n.tables != nil {
		err = firstError(err, n.tables.remove())
	}
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	delete(n.disk.installs, n)
	return err
}
