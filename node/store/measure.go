package store

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/tablerepair"
	"github.com/kringdb/kring/ring"
)

// recordWork is the work of reading one record, in bytes, in addition to its length.
const recordWork = 256

// MeasureCopy returns the bytes of the keys and values that a snapshot of the partition would contain now. It reads the records,
// because sizes on disk lack unflushed data, include overwritten data, and are compressed. It reads no value file. work is
// what it has read, in bytes. From maxWork on, it extrapolates.
func (d *disk) MeasureCopy(id ring.PartitionID, maxWork int) (bytes uint64, work int, err error) {
	if err := d.enter(); err != nil {
		return 0, 0, err
	}
	defer d.open.RUnlock()
	d.staged.flushing.Lock()
	err = d.flushPartition(id)
	d.staged.flushing.Unlock()
	if err != nil {
		return 0, 0, err
	}
	m := measurement{db: d.db, excisions: &d.excisions, maxWork: maxWork}
	for _, space := range itemSpaces {
		if err := m.add(appendPrefix(nil, space, id, d.generation(id))); err != nil {
			return 0, 0, d.distrust(fmt.Errorf("partition %d: %w", id, err))
		}
	}
	return m.bytes, m.work, nil
}

// measurement sums the sizes of records, with their separated values.
type measurement struct {
	db        *pebble.DB
	excisions *tablerepair.Excisions
	maxWork   int // for each prefix

	bytes uint64
	work  int
}

// add adds the records that begin with prefix.
func (m *measurement) add(prefix []byte) (err error) {
	end := prefixEnd(prefix)
	iter, err := m.excisions.NewIter(m.db, &pebble.IterOptions{LowerBound: prefix, UpperBound: end})
	if err != nil {
		return diskio.DataError(err)
	}
	defer func() { err = firstError(err, diskio.DataError(iter.Close())) }()
	var bytes uint64
	limit := m.work + m.maxWork
	for valid := iter.First(); valid; valid = iter.Next() {
		if m.work >= limit {
			factor, err := m.restFactor(prefix, iter.Key(), end)
			if err != nil || factor > 0 {
				m.bytes += bytes + uint64(factor*float64(bytes))
				return err
			}
			limit += m.maxWork // one part is only in the memtables, whose size limits this
		}
		record, err := iter.ValueAndErr()
		if err != nil {
			return diskio.DataError(err)
		}
		length := len(iter.Key()) - len(prefix) + len(record)
		bytes, m.work = bytes+uint64(length), m.work+length+recordWork
		if isSeparated(record) {
			var f found
			if err := f.decode(iter.Key(), record); err != nil {
				return err
			}
			bytes += uint64(f.length)
		}
	}
	m.bytes += bytes
	return diskio.DataError(iter.Error())
}

// restFactor returns the size of the tables from next to end, as a multiple of those from begin to next. It returns 0 if
// either range has no tables.
func (m *measurement) restFactor(begin, next, end []byte) (float64, error) {
	read, err := m.db.EstimateDiskUsage(begin, next)
	if err != nil || read == 0 {
		return 0, diskio.DataError(err)
	}
	rest, err := m.db.EstimateDiskUsage(next, end)
	return float64(rest) / float64(read), diskio.DataError(err)
}
