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

// indexer keeps the range index: it reads the ranges that the index wants to learn, and takes its memory from the value cache.
//
// A key reaches a partition's data in three ways, and the index must know of each:
//
//	an entry: a write, a transaction, a restore, a replay     staged.putChange calls Index.Add
//	an install                                                the partition has another generation (originOf)
//	the repair of a table                                     the store has another count of excisions (originOf)
type indexer struct {
	disk *disk
	worker
}

// initIndex gives the index up to half of the value cache's memory.
func (d *disk) initIndex() {
	d.indexer = indexer{disk: d, worker: newWorker()}
	d.index = rangeindex.New(rangeindex.Config{MaxBytes: int(d.options.ValueCacheBytes / 2), Origin: d.originOf, Wake: d.indexer.wake})
	d.staged.index = d.index
}

func (d *disk) originOf(id ring.PartitionID) rangeindex.Origin {
	return rangeindex.Origin(d.excisions.Count()<<32 | uint64(d.generation(id)))
}

func (x *indexer) loop(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-x.due:
		}
		if err := x.learn(ctx); err != nil && !isConfined(err) { // the index does not learn a damaged range
			return err
		}
	}
}

// learn runs a round of the index if one is due.
func (x *indexer) learn(ctx context.Context) error {
	d := x.disk
	if err := d.enter(); err != nil {
		return err
	}
	defer d.open.RUnlock()
	work := d.Pacer().Begin(pacer.Indexing, d.Pacer().UrgentIfIdle)
	effort := &effort{done: ctx.Done(), pause: func() error { work.Pause(ctx); return nil }}
	err := d.index.Fill(func(l rangeindex.Listing, keys int, visit func(ring.PartitionID, string) bool) error {
		s := &scan{ScanRange: ScanRange{Reverse: l.Reverse, Keys: keys}, disk: d, effort: effort}
		return s.run(func() rangeindex.Listing { return l }, func() error {
			_, err := s.begin()
			for err == nil && len(s.heads) > 0 {
				if head := s.heads[0]; !visit(head.src.partition, unsafe.String(unsafe.SliceData(head.key), len(head.key))) {
					break
				}
				err = s.advance()
			}
			return err
		})
	}, &sweeper{Disk: d.reads, store: d, effort: effort})
	d.cache.limit(d.options.ValueCacheBytes - int64(d.index.Bytes()))
	return err
}

// sweeper implements rangeindex.Sweeper for one round.
type sweeper struct {
	*cold.Disk
	store *disk

	mu     sync.Mutex
	effort *effort // of all partitions
}

// SeekBytes assumes that a seek on a cold disk takes one operation.
func (w *sweeper) SeekBytes() int {
	if w.Cold() {
		return cold.PieceBytes
	}
	return 0
}

func (w *sweeper) spend(work int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.effort.spend(work)
}

func (w *sweeper) Keys(l rangeindex.Listing, visit func(key string, bytes int) bool) error {
	s := &scan{ScanRange: ScanRange{Reverse: l.Reverse}, disk: w.store}
	s.effort = &effort{done: w.effort.done, pause: func() error { return w.spend(pieceOfWork) }}
	err := s.run(func() rangeindex.Listing { return l }, func() error {
		return s.each(&s.sources[0], func(dataKey, record []byte) (_ bool, err error) {
			if record == nil {
				if record, err = s.iter.ValueAndErr(); err != nil {
					return false, diskio.DataError(err)
				}
			}
			key := dataKey[dataKeyPrefixBytes:]
			return visit(unsafe.String(unsafe.SliceData(key), len(key)), len(key)+len(record)), nil
		})
	})
	return firstError(err, w.spend(s.effort.work))
}
