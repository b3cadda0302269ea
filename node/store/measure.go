package store

import (
	"bytes"
	"context"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/keyspan"
	"github.com/kringdb/kring/ring"
)

// Measurer is the part of a Store that measures its copies.
type Measurer interface {
	// Size estimates how much disk space a partition's data takes: compressed, and without what was applied since the
	// last flush. It reads little. It returns 0 on a stopped store.
	Size(id ring.PartitionID) uint64
	// Churn returns counters that tell how much a partition has changed. It does no I/O.
	Churn(id ring.PartitionID) Churn
	// MeasureCopy returns what a snapshot of the partition would contain now. It reads about exactBytes of records in order, and at
	// most 16 MiB of samples from the rest. It reads no value file. It calls pause between two short turns, without any lock. If pause
	// returns false, it fails with context.Canceled.
	MeasureCopy(id ring.PartitionID, exactBytes uint64, pause func() bool) (Measured, error)
}

// Churn describes the changes of a partition since the store was opened.
type Churn struct {
	Generation uint32 // changes when a snapshot replaces the data
	Changes    uint64 // applied entries and their parts
	Written    uint64 // bytes of their keys and values
	Separated  uint64 // present bytes in value files; too high until the collector has seen the overwritten values
}

// Measured is the size of a copy.
type Measured struct {
	Bytes   uint64 // size of keys, attributes and values, before compression
	Records uint64
}

const (
	recordCostBytes  = 64 // the work of reading one record, in bytes, in addition to its length
	measureStepBytes = 64 << 10
	// A sampled range covers enough of Pebble's blocks to tell how much their records are compressed.
	sampleRangeBytes, sampleRangeCount = 1 << 20, 16
)

func (d *diskStore) Churn(id ring.PartitionID) Churn {
	c := Churn{Generation: d.generation(id)}
	c.Separated = d.valueSizes.get(makeGenerationID(id, c.Generation))
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.partitions.get(id); p != nil {
		c.Changes, c.Written = p.changeCount, p.writtenBytes
	}
	return c
}

func (d *diskStore) MeasureCopy(id ring.PartitionID, exactBytes uint64, pause func() bool) (Measured, error) {
	m, generation := &measurement{store: d, id: id, pause: pause}, d.generation(id)
	err := m.runStep(func() error {
		d.staged.flushMu.Lock()
		defer d.staged.flushMu.Unlock()
		return d.flushPartition(id)
	})
	for _, space := range snapshotKeySpaces {
		rest := prefixSpan(appendPrefix(nil, space, id, generation))
		if err == nil && exactBytes > 0 {
			rest, _, err = m.measureFirstRecords(rest, exactBytes)
		}
		if err == nil {
			err = m.sampleRange(rest, sampleRangeCount)
		}
	}
	if m.extrapolated { // pointers are small, so samples can miss most of them
		expansion := float64(m.separatedBytes+1) / float64(m.separatedStoredBytes+1)
		m.separatedBytes = max(m.separatedBytes, uint64(expansion*float64(d.valueSizes.get(makeGenerationID(id, generation)))))
	}
	return Measured{Bytes: m.Bytes + m.separatedBytes, Records: m.Records}, err
}

// measurement sums the sizes of records.
type measurement struct {
	store *diskStore
	id    ring.PartitionID
	pause func() bool

	Measured // excludes separated values
	// Size of the separated values that were read, before and after compression.
	separatedBytes, separatedStoredBytes uint64
	extrapolated                         bool // some records were not read
}

// runStep runs f while the store is open, and then pauses.
func (m *measurement) runStep(f func() error) error {
	if err := m.store.rlockIfOpen(); err != nil {
		return err
	}
	err := f()
	if err != nil {
		err = m.store.handleReadError(fmt.Errorf("partition %d: %w", m.id, err))
	}
	m.store.closeMu.RUnlock()
	if err == nil && !m.pause() {
		return context.Canceled
	}
	return err
}

// iterate runs f on an iterator over s, in one step.
func (m *measurement) iterate(s keyspan.Span, f func(*pebble.Iterator) error) error {
	return m.runStep(func() error {
		iter, err := m.store.excisions.NewIter(m.store.db, &pebble.IterOptions{LowerBound: s.From, UpperBound: s.To})
		if err != nil {
			return diskio.WrapPebbleError(err)
		}
		return firstError(f(iter), diskio.WrapPebbleError(iter.Close()))
	})
}

// measureFirstRecords adds the first records of s, for about so much work. It returns the rest of s, and what it has added.
func (m *measurement) measureFirstRecords(s keyspan.Span, work uint64) (rest keyspan.Span, added Measured, err error) {
	for done := uint64(0); err == nil && done < work && !s.Empty(); {
		err = m.iterate(s, func(iter *pebble.Iterator) error {
			for end, valid := done+measureStepBytes, iter.First(); valid; valid = iter.Next() {
				if done >= end {
					s.From = bytes.Clone(iter.Key())
					return nil
				}
				length, err := m.measureRecord(iter)
				if err != nil {
					return err
				}
				added.Bytes, added.Records, done = added.Bytes+length, added.Records+1, done+length+recordCostBytes
			}
			s.From = s.To
			return nil
		})
	}
	m.Bytes, m.Records = m.Bytes+added.Bytes, m.Records+added.Records
	return s, added, err
}

// measureRecord returns the length of the present record, and adds its separated value.
func (m *measurement) measureRecord(iter *pebble.Iterator) (length uint64, err error) {
	record, err := iter.ValueAndErr()
	if err != nil {
		return 0, diskio.WrapPebbleError(err)
	}
	if iter.Key()[0] == keySpaceData && isSeparated(record) {
		at, err := decodeRecord(iter.Key(), record, new(Value))
		if err != nil {
			return 0, err
		}
		m.separatedBytes, m.separatedStoredBytes = m.separatedBytes+uint64(at.length), m.separatedStoredBytes+uint64(at.storedLength)
	}
	return uint64(len(iter.Key()) - dataKeyPrefixBytes + len(record)), nil
}

// sampleRange adds s by reading about count samples. The keys of a hash tag lie together, and may differ much from all
// others. So after the first sample, sampleRange halves the rest, and divides the samples between the halves by their
// space on disk. The last sample of a range predicts the rest of that range.
func (m *measurement) sampleRange(s keyspan.Span, count int) error {
	rest, added, err := m.measureFirstRecords(s, sampleRangeBytes)
	if err != nil || rest.Empty() {
		return err
	}
	var middle []byte
	err = m.iterate(rest, func(iter *pebble.Iterator) error {
		if iter.Last() {
			middle = midpointKey(rest.From, iter.Key())
		}
		return nil
	})
	if err != nil || middle == nil {
		return err
	}
	lower, upper := keyspan.Span{From: rest.From, To: middle}, keyspan.Span{From: middle, To: rest.To}
	space, err := m.diskUsageOf(s, rest, upper)
	switch all, unread, inUpper := space[0], space[1], space[2]; {
	case err != nil:
		return err
	case unread == 0 || all <= unread: // the memtables have that part, and their size limits this
		return m.sampleRange(rest, count)
	case count > 1:
		forUpper := int(min(inUpper/unread, 1)*float64(count-1) + 0.5)
		if err := m.sampleRange(lower, count-1-forUpper); err != nil {
			return err
		}
		return m.sampleRange(upper, forUpper)
	default:
		factor := unread / (all - unread)
		m.Bytes, m.Records = m.Bytes+uint64(factor*float64(added.Bytes)), m.Records+uint64(factor*float64(added.Records))
		m.extrapolated = true
		return nil
	}
}

// diskUsageOf returns the space of each range in Pebble's tables.
func (m *measurement) diskUsageOf(ranges ...keyspan.Span) (space []float64, err error) {
	space = make([]float64, len(ranges))
	return space, m.runStep(func() error {
		for i, s := range ranges {
			bytes, err := m.store.db.EstimateDiskUsage(s.From, s.To)
			if err != nil {
				return diskio.WrapPebbleError(err)
			}
			space[i] = float64(bytes)
		}
		return nil
	})
}

// midpointKey returns a key from first up to last, near the middle of both in byte order.
func midpointKey(first, last []byte) []byte {
	at := 0
	for at < len(first) && at < len(last) && first[at] == last[at] {
		at++
	}
	if at == len(last) {
		return bytes.Clone(last)
	}
	low := 0
	if at < len(first) {
		low = int(first[at])
	}
	return append(bytes.Clone(last[:at]), byte((low+int(last[at])+1)/2))
}
