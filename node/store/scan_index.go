package store

import (
	"context"
	"sync"
	"unsafe"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/rangeindex"
	"github.com/kringdb/kring/ring"
)

// indexer keeps the range index: it reads the ranges that the index wants to add, and takes its memory from the value
// cache.
//
// A key reaches a partition's data in three ways, and the index must know of each:
//
//	an entry: a write, a transaction, a restore, a replay     staged.putChange calls Index.Add
//	an install                                                the partition has another generation (dataVersionOf)
//	the repair of a table                                     the store has another count of excisions (dataVersionOf)
type indexer struct {
	store *diskStore
	worker
}

// initIndex gives the index up to half of the value cache's memory.
func (d *diskStore) initIndex() {
	d.indexer = indexer{store: d, worker: newWorker()}
	d.rangeIndex = rangeindex.New(rangeindex.Config{MaxBytes: int(d.options.ValueCacheBytes / 2), DataVersion: d.dataVersionOf, Wake: d.indexer.wake})
	d.staged.rangeIndex = d.rangeIndex
}

func (d *diskStore) dataVersionOf(id ring.PartitionID) rangeindex.DataVersion {
	return rangeindex.DataVersion(d.excisions.Count()<<32 | uint64(d.generation(id)))
}

func (i *indexer) loop(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-i.wakeCh:
		}
		if err := i.fillIndex(ctx); err != nil && !isLocalDamage(err) { // the index skips a damaged range
			return err
		}
	}
}

// fillIndex runs a round of the index if one is due.
func (i *indexer) fillIndex(ctx context.Context) error {
	d := i.store
	if err := d.rlockIfOpen(); err != nil {
		return err
	}
	defer d.closeMu.RUnlock()
	work := d.Pacer().NewWorker(pacer.Indexing, d.Pacer().UrgentIfIdle)
	effort := &scanPacer{done: ctx.Done(), pause: func() error { work.Pause(ctx); return nil }}
	err := d.rangeIndex.Fill(func(l rangeindex.Listing, keys int, visit func(ring.PartitionID, string) bool) error {
		s := &scan{ScanRange: ScanRange{Reverse: l.Reverse, Keys: keys}, store: d, pacer: effort}
		return s.run(func() rangeindex.Listing { return l }, func() error {
			_, err := s.initHeap()
			for err == nil && !s.heap.isEmpty() {
				src := s.heap.first()
				if key := src.head().key(); !visit(src.partition, unsafe.String(unsafe.SliceData(key), len(key))) {
					break
				}
				err = s.advance()
			}
			return err
		})
	}, &indexSweeper{Disk: d.device, store: d, pacer: effort})
	d.cache.setCapacity(d.options.ValueCacheBytes - int64(d.rangeIndex.Bytes()))
	return err
}

// indexSweeper implements rangeindex.Sweeper for one round.
type indexSweeper struct {
	*cold.Disk
	store *diskStore

	mu    sync.Mutex
	pacer *scanPacer // shared by all partitions
}

// SeekBytes assumes that a seek on a cold disk takes one operation.
func (i *indexSweeper) SeekBytes() int {
	if i.Cold() {
		return cold.PieceBytes
	}
	return 0
}

func (i *indexSweeper) charge(work int) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.pacer.charge(work)
}

func (i *indexSweeper) Keys(l rangeindex.Listing, visit func(key string, bytes int) bool) error {
	s := &scan{ScanRange: ScanRange{Reverse: l.Reverse}, store: i.store}
	s.pacer = &scanPacer{done: i.pacer.done, pause: func() error { return i.charge(costPerPause) }}
	err := s.run(func() rangeindex.Listing { return l }, func() error {
		return s.forEachKey(&s.sources[0], func(dataKey, record []byte) (_ bool, err error) {
			if record == nil {
				if record, err = s.iter.ValueAndErr(); err != nil {
					return false, diskio.WrapPebbleError(err)
				}
			}
			key := dataKey[dataKeyPrefixBytes:]
			return visit(unsafe.String(unsafe.SliceData(key), len(key)), len(key)+len(record)), nil
		})
	})
	return firstError(err, i.charge(s.pacer.costSincePause))
}
