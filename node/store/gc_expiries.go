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

// expiryPruner deletes the stale records of the index of expiries (expiry.go) before their time. It compares a partition's whole index
// with its data: once after the start, because earlier releases left a record for each write, and then after enough changes.
//
// A lookup for each write would be exact, but would read a block at random. The pruner sorts many records by key, and reads
// the data in order.
type expiryPruner struct {
	store  *diskStore
	worker // woken when the store has flushed
}

const (
	// pruneRecordsPerChange: a visit is due after one change for so many records. So at most a quarter of the flushed index is stale, and a
	// change costs at most four comparisons.
	pruneRecordsPerChange = 4
	// maxPruneSortBytes bounds the records that the pruner sorts at a time.
	maxPruneSortBytes = 4 << 20
	// pruneBatchSize is how many records it compares while flushes and listings may wait. That takes about a millisecond.
	pruneBatchSize = 512
	// pruneConcurrency of those are read concurrently on a cold disk.
	pruneConcurrency = 16
	// After its work, the pruner pauses for that time, multiplied by the live records for each stale one. So it keeps
	// up with any rate of renewals. maxPrunePauseFactor limits the factor: a search that finds nothing takes 2% of a
	// core.
	maxPrunePauseFactor = 50
)

func (p *expiryPruner) loop(ctx context.Context) error {
	for {
		if err := p.pruneAll(ctx); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-p.wakeCh:
		}
	}
}

// pruneAll visits the partitions that are due.
func (p *expiryPruner) pruneAll(ctx context.Context) error {
	for _, id := range p.store.partitionIDs() {
		if err := p.maybePrunePartition(ctx, id); err != nil && !isLocalDamage(err) {
			return err
		}
	}
	return nil
}

// maybePrunePartition prunes a partition's index if that is due.
func (p *expiryPruner) maybePrunePartition(ctx context.Context, id ring.PartitionID) error {
	d := p.store
	d.staged.flushMu.Lock()
	x := d.expiryIndexOf(id, d.generation(id))
	due := !x.recordCountKnown || x.recordCount > 0 && x.changesSincePrune*pruneRecordsPerChange >= x.recordCount
	if due {
		x.recordCountKnown, x.recordCount, x.changesSincePrune = true, 0, 0
	}
	from := x.lowerBound
	d.staged.flushMu.Unlock()
	for due && from != nil {
		began := time.Now()
		records, next, err := d.readExpiries(from)
		if err != nil {
			return err
		}
		slices.SortFunc(records, func(a, b []byte) int { return bytes.Compare(a[expiryKeyPrefixBytes:], b[expiryKeyPrefixBytes:]) })
		stale := 0
		for some := range slices.Chunk(records, pruneBatchSize) {
			n, err := d.pruneExpiries(id, x, some)
			if err := errors.Join(err, ctx.Err()); err != nil {
				return err
			}
			stale += n
		}
		if err := p.pause(ctx, time.Since(began), len(records)-stale, stale); err != nil {
			return err
		}
		from = next
	}
	return nil
}

// pause pauses after the comparison of some records, unless the disk needs their space.
func (p *expiryPruner) pause(ctx context.Context, worked time.Duration, live, stale int) error {
	if live == 0 || stale > 0 && p.store.space.full.Load() {
		return ctx.Err()
	}
	select {
	case <-time.After(worked * time.Duration(min(live/(stale+1), maxPrunePauseFactor))):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// readExpiries returns the keys of some X records of one generation, from the key from on. next is where to continue; nil: there
// are no more.
func (d *diskStore) readExpiries(from []byte) (records [][]byte, next []byte, err error) {
	if err := d.rlockIfOpen(); err != nil {
		return nil, nil, err
	}
	defer d.closeMu.RUnlock()
	defer func() { err = d.handleReadError(err) }()
	iter, err := d.excisions.NewIter(d.db, &pebble.IterOptions{LowerBound: from, UpperBound: prefixEnd(from[:dataKeyPrefixBytes])})
	if err != nil {
		return nil, nil, diskio.WrapPebbleError(err)
	}
	defer func() { err = firstError(err, diskio.WrapPebbleError(iter.Close())) }()
	for valid, size := iter.First(), 0; valid; valid = iter.Next() {
		record := bytes.Clone(iter.Key())
		if err := checkExpiry(record); err != nil {
			return nil, nil, err
		}
		if knob.Reached("store.prune-bytes", size, maxPruneSortBytes) {
			return records, record, nil
		}
		records, size = append(records, record), size+len(record)+entryOverhead
	}
	return records, nil, diskio.WrapPebbleError(iter.Error())
}

// pruneExpiries deletes those X records that no value in Pebble needs, and returns their number. The records are sorted by the
// keys that they name.
func (d *diskStore) pruneExpiries(id ring.PartitionID, x *expiryIndex, records [][]byte) (int, error) {
	if err := d.rlockIfOpen(); err != nil {
		return 0, err
	}
	defer d.closeMu.RUnlock()
	d.staged.flushMu.Lock()
	defer d.staged.flushMu.Unlock()
	parts := slices.Collect(slices.Chunk(records, pruneBatchSize/pruneConcurrency))
	found := make([][][]byte, len(parts))
	err := d.readUnlocked(x, func(expiryIndex) error {
		return d.device.Each(len(parts), func(i int) (err error) {
			found[i], err = d.findStaleExpiries(appendPrefix(nil, keySpaceData, id, x.generation), parts[i])
			return err
		})
	})
	stale := slices.Concat(found...)
	if err == nil {
		x.recordCount += len(records)
		err = d.deleteStaleExpiries(id, x, stale)
	}
	if err != nil {
		return 0, d.handleReadError(fmt.Errorf("partition %d: %w", id, err))
	}
	return len(stale), nil
}

func (d *diskStore) findStaleExpiries(prefix []byte, records [][]byte) (stale [][]byte, err error) {
	iter, err := d.excisions.NewIter(d.db, &pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	if err != nil {
		return nil, diskio.WrapPebbleError(err)
	}
	defer func() { err = firstError(err, diskio.WrapPebbleError(iter.Close())) }()
	var f decodedRecord
	for i, record := range records {
		e := decodeExpiry(record)
		if i == 0 || !bytes.Equal(e.Key, decodeExpiry(records[i-1]).Key) {
			f = decodedRecord{}
			// For a deleted key, SeekGE would step over all tombstones up to the next live key.
			if key := slices.Concat(prefix, e.Key); iter.SeekPrefixGE(key) {
				value, err := iter.ValueAndErr()
				if err == nil {
					err = f.decode(key, value)
				}
				if err != nil {
					return nil, diskio.WrapPebbleError(err)
				}
			}
			if err := iter.Error(); err != nil {
				return nil, diskio.WrapPebbleError(err)
			}
		}
		if f.Attributes.ExpiresMillis != e.Millis {
			stale = append(stale, record)
		}
	}
	return stale, nil
}
