package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// pruner deletes the stale records of the index of expiries (expiry.go) before their time. It compares a partition's whole index
// with its data: once after the start, because earlier releases left a record for each write, and then after enough changes.
//
// A lookup for each write would be exact, but would read a block at random. The pruner sorts many records by key, and reads
// the data in order.
type pruner struct {
	disk   *disk
	worker // due: the store has flushed
}

const (
	// pruneShare: a visit is due after one change for so many records. So at most a quarter of the flushed index is stale, and a
	// change costs at most four comparisons.
	pruneShare = 4
	// pruneBytes bounds the records that the pruner sorts at a time.
	pruneBytes = 4 << 20
	// pruneAtOnce is how many records it compares while flushes and listings may wait. That takes about a millisecond.
	pruneAtOnce = 512
	// pruneParts of those are read concurrently on a cold disk.
	pruneParts = 16
	// After its work, the pruner rests for that time, multiplied by the live records for each stale one. So it keeps up with
	// any rate of renewals. pruneMostRest limits the factor: a search that finds nothing takes 2% of a core.
	pruneMostRest = 50
)

func (p *pruner) loop(ctx context.Context) error {
	for {
		if err := p.round(ctx); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-p.due:
		}
	}
}

// round visits the partitions that are due.
func (p *pruner) round(ctx context.Context) error {
	for _, id := range p.disk.partitionIDs() {
		if err := p.visit(ctx, id); err != nil && !isConfined(err) {
			return err
		}
	}
	return nil
}

// visit prunes a partition's index if that is due.
func (p *pruner) visit(ctx context.Context, id ring.PartitionID) error {
	d := p.disk
	d.staged.flushing.Lock()
	x := d.expiryIndexOf(id, d.generation(id))
	due := !x.counted || x.records > 0 && x.changes*pruneShare >= x.records
	if due {
		x.counted, x.records, x.changes = true, 0, 0
	}
	from := x.floor
	d.staged.flushing.Unlock()
	for due && from != nil {
		began := time.Now()
		records, next, err := d.readExpiries(from)
		if err != nil {
			return err
		}
		slices.SortFunc(records, func(a, b []byte) int { return bytes.Compare(a[expiryKeyPrefixBytes:], b[expiryKeyPrefixBytes:]) })
		stale := 0
		for some := range slices.Chunk(records, pruneAtOnce) {
			n, err := d.pruneRecords(id, x, some)
			if err := errors.Join(err, ctx.Err()); err != nil {
				return err
			}
			stale += n
		}
		if err := p.rest(ctx, time.Since(began), len(records)-stale, stale); err != nil {
			return err
		}
		from = next
	}
	return nil
}

// rest pauses after the comparison of some records, unless the disk needs their space.
func (p *pruner) rest(ctx context.Context, worked time.Duration, live, stale int) error {
	if live == 0 || stale > 0 && p.disk.space.full.Load() {
		return ctx.Err()
	}
	select {
	case <-time.After(worked * time.Duration(min(live/(stale+1), pruneMostRest))):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// readExpiries returns the keys of some X records of one generation, from the key from on. next is where to continue; nil: there
// are no more.
func (d *disk) readExpiries(from []byte) (records [][]byte, next []byte, err error) {
	if err := d.enter(); err != nil {
		return nil, nil, err
	}
	defer d.open.RUnlock()
	defer func() { err = d.distrust(err) }()
	iter, err := d.excisions.NewIter(d.db, &pebble.IterOptions{LowerBound: from, UpperBound: prefixEnd(from[:dataKeyPrefixBytes])})
	if err != nil {
		return nil, nil, diskio.DataError(err)
	}
	defer func() { err = firstError(err, diskio.DataError(iter.Close())) }()
	for valid, size := iter.First(), 0; valid; valid = iter.Next() {
		record := bytes.Clone(iter.Key())
		if err := checkExpiry(record); err != nil {
			return nil, nil, err
		}
		if knob.Reached("store.prune-bytes", size, pruneBytes) {
			return records, record, nil
		}
		records, size = append(records, record), size+len(record)+entryOverhead
	}
	return records, nil, diskio.DataError(iter.Error())
}

// pruneRecords deletes those X records that no value in Pebble needs, and returns their number. The records are sorted by the
// keys that they name.
func (d *disk) pruneRecords(id ring.PartitionID, x *expiryIndex, records [][]byte) (int, error) {
	if err := d.enter(); err != nil {
		return 0, err
	}
	defer d.open.RUnlock()
	d.staged.flushing.Lock()
	defer d.staged.flushing.Unlock()
	parts := slices.Collect(slices.Chunk(records, pruneAtOnce/pruneParts))
	found := make([][][]byte, len(parts))
	err := d.readUnlocked(x, func(expiryIndex) error {
		return d.reads.Each(len(parts), func(i int) (err error) {
			found[i], err = d.findStale(appendPrefix(nil, spaceData, id, x.generation), parts[i])
			return err
		})
	})
	stale := slices.Concat(found...)
	if err == nil {
		x.records += len(records)
		err = d.dropStale(id, x, stale)
	}
	if err != nil {
		return 0, d.distrust(fmt.Errorf("partition %d: %w", id, err))
	}
	return len(stale), nil
}

func (d *disk) findStale(prefix []byte, records [][]byte) (stale [][]byte, err error) {
	iter, err := d.excisions.NewIter(d.db, &pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	if err != nil {
		return nil, diskio.DataError(err)
	}
	defer func() { err = firstError(err, diskio.DataError(iter.Close())) }()
	var f found
	for i, record := range records {
		e := decodeExpiry(record)
		if i == 0 || !bytes.Equal(e.Key, decodeExpiry(records[i-1]).Key) {
			f = found{}
			// For a deleted key, SeekGE would step over all tombstones up to the next live key.
			if key := slices.Concat(prefix, e.Key); iter.SeekPrefixGE(key) {
				value, err := iter.ValueAndErr()
				if err == nil {
					err = f.decode(key, value)
				}
				if err != nil {
					return nil, diskio.DataError(err)
				}
			}
			if err := iter.Error(); err != nil {
				return nil, diskio.DataError(err)
			}
		}
		if f.Attributes.ExpiresMillis != e.Millis {
			stale = append(stale, record)
		}
	}
	return stale, nil
}
