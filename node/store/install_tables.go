package store

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

const (
	// targetTableBytes is the size at which a table ends and the next one begins.
	targetTableBytes = 32 << 20
	// tableSyncBytes is how much of a table is written between syncs. If all of it were synced at the end, the log's
	// syncs would have to wait for that.
	tableSyncBytes = 512 << 10
	// tableBufferBytes is how much of a table is written at once.
	tableBufferBytes = 256 << 10
	// incomingTablePrefix begins the names of tables that Pebble has not ingested yet. Pebble ignores them, and New deletes
	// those that it finds.
	incomingTablePrefix = "incoming-"
	lowestLevel         = 6
	// categoryData labels the writes of tables and value files in statistics.
	categoryData vfs.DiskWriteCategory = "kring-data"
)

// tableWriter writes sorted records into tables, which Pebble then ingests unchanged. Before ingest, none of the
// records is in Pebble. After it, all are.
type tableWriter struct {
	store      *diskStore
	partition  ring.PartitionID
	generation uint32

	paths    []string        // tables that are not ingested yet; the last is open if writer is set
	writer   *sstable.Writer // nil: none is open
	keySpace byte            // key space of the open table
	valueBuf []byte
	unsynced []vfs.File // files of finished tables: at most one for each key space
}

func newTableWriter(d *diskStore, id ring.PartitionID, generation uint32) *tableWriter {
	return &tableWriter{store: d, partition: id, generation: generation}
}

// add adds a record with a new checksum for key. A table contains records of only one key space. The key range of two
// would include the keys of other partitions. Pebble would have to flush those from its memtables first, which never
// ends on a broken disk.
func (w *tableWriter) add(key, value []byte) error {
	if w.keySpace != key[0] {
		if err := w.finishTable(); err != nil {
			return err
		}
	}
	if w.writer == nil {
		if err := w.openTable(); err != nil {
			return err
		}
		w.keySpace = key[0]
	}
	w.valueBuf = append(w.valueBuf[:0], value...)
	if len(value) > 0 { // index records are empty
		updateChecksum(key, w.valueBuf)
	}
	if err := w.writer.Set(key, w.valueBuf); err != nil {
		return diskio.WrapPebbleError(err)
	}
	if !knob.Reached("store.table-bytes", int(w.writer.Raw().EstimatedSize()), targetTableBytes) {
		return nil
	}
	return w.sync()
}

func (w *tableWriter) openTable() error {
	d := w.store
	fs := d.options.FS
	path := fs.PathJoin(d.dataDir(), fmt.Sprintf("%s%d-%d-%d", incomingTablePrefix, w.partition, w.generation, len(w.paths)))
	file, err := fs.Create(path, categoryData)
	if err != nil {
		return diskio.WrapPebbleError(err)
	}
	d.space.refresh()
	w.paths = append(w.paths, path)
	options := d.pebbleOptions.MakeWriterOptions(lowestLevel, d.db.TableFormat())
	w.writer = sstable.NewWriter(newTableOutput(w, file), options)
	return nil
}

// finishTable completes the open table, if there is one. It is durable only after sync.
func (w *tableWriter) finishTable() error {
	if w.writer == nil {
		return nil
	}
	err := w.writer.Close()
	w.writer = nil
	return diskio.WrapPebbleError(err)
}

// sync completes the open table, and makes all tables durable.
func (w *tableWriter) sync() error {
	err := w.finishTable()
	for _, file := range w.unsynced {
		if err == nil {
			err = diskio.WrapPebbleError(file.Sync())
		}
		err = firstError(err, diskio.WrapPebbleError(file.Close()))
	}
	w.unsynced = nil
	return err
}

// ingestTables passes tables to Pebble. No context can cancel it: Pebble only has to link the files and record them, and a
// canceled attempt would look like a failed disk.
func (d *diskStore) ingestTables(paths []string) error {
	stats, err := d.db.IngestWithStats(context.Background(), paths)
	if err != nil {
		return diskio.WrapPebbleError(err)
	}
	if stats.MemtableOverlappingFiles > 0 {
		d.options.Logger.Error("tables of a snapshot overlap with what is being applied, which they never should",
			"tables", stats.MemtableOverlappingFiles)
	}
	return nil
}

// tableOutput writes a table to its file in large pieces. Pebble's own buffer takes one system call for each block.
type tableOutput struct {
	owner  *tableWriter
	raw    vfs.File
	file   vfs.File // syncs raw after each tableSyncBytes
	buffer *bufio.Writer
}

var tableBuffers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, tableBufferBytes) }}

func newTableOutput(owner *tableWriter, raw vfs.File) *tableOutput {
	o := &tableOutput{owner: owner, raw: raw, buffer: tableBuffers.Get().(*bufio.Writer)}
	o.file = vfs.NewSyncingFile(raw, vfs.SyncingFileOptions{BytesPerSync: tableSyncBytes, NoSyncOnClose: true})
	o.buffer.Reset(o.file)
	return o
}

// Write, Finish and Abort implement objstorage.Writable.
func (o *tableOutput) Write(b []byte) error {
	_, err := o.buffer.Write(b)
	return err
}

// Finish leaves the sync to the owner.
func (o *tableOutput) Finish() error {
	err := o.buffer.Flush()
	tableBuffers.Put(o.buffer)
	o.buffer = nil
	if err != nil {
		return firstError(err, o.file.Close())
	}
	cold.StartWriteBack(o.raw)
	o.owner.unsynced = append(o.owner.unsynced, o.file)
	return nil
}

func (o *tableOutput) Abort() {
	_ = o.file.Close() // Pebble aborts after an error, which it returns
}

// remove deletes the tables that are not ingested.
func (w *tableWriter) remove() error {
	err := w.sync()
	for _, path := range w.paths {
		if rerr := w.store.options.FS.Remove(path); rerr != nil && !errors.Is(rerr, iofs.ErrNotExist) {
			err = firstError(err, fmt.Errorf("store: %w", rerr))
		}
	}
	if len(w.paths) > 0 {
		w.store.space.refresh()
	}
	w.paths = nil
	return err
}

// removeUningestedTables deletes the tables that an earlier process has left.
func (d *diskStore) removeUningestedTables() error {
	fs := d.options.FS
	names, err := fs.List(d.dataDir())
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("store: %w", err)
	}
	for _, name := range names {
		if strings.HasPrefix(name, incomingTablePrefix) && name != downgradeBarrierDir {
			if err := fs.Remove(fs.PathJoin(d.dataDir(), name)); err != nil {
				return fmt.Errorf("store: %w", err)
			}
		}
	}
	return nil
}
