package store

import (
	"cmp"
	"slices"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// moving describes the entries of one partition that are to be repeated.
type moving struct {
	partition  ring.PartitionID
	generation uint32
	first      uint64 // seq of the first
	locations  []wal.Location
	bytes      int64 // total length
}

// relocateWaiting repeats entries at the end of the log if they still wait to be applied and only they keep old segments.
// Otherwise a partition that cannot commit for a while would make the log of all partitions grow without limit. The
// waiting entries of a partition are repeated together, which keeps their addresses in the order of their sequence
// numbers.
//
// Entries are repeated once the log since the oldest one exceeds twice their total size plus half of RetainBytes. So
// repeating adds at most as much to the log as everything else does, however many entries wait. The log stays within a
// few times the size of the waiting entries and RetainBytes.
//
// With damaged, it repeats the waiting entries of damaged segments instead, however small the log is.
func (d *disk) relocateWaiting(damaged bool) error {
	d.mu.Lock()
	below, retain := d.log.Crowded(d.retention().Bytes), d.retention().Bytes
	if damaged {
		below = d.log.AfterDamage()
	}
	held := d.waiting(below, retain, damaged)
	var readings []wal.Reading
	for _, m := range held {
		readings = append(readings, d.log.Pin(m.locations)...)
	}
	d.mu.Unlock()
	if len(held) == 0 {
		return nil
	}
	payloads, err := d.log.Load(readings)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	batch := d.log.Begin()
	for _, m := range held {
		d.repeat(batch, m, payloads[:len(m.locations)])
		payloads = payloads[len(m.locations):]
	}
	batch.End()
	d.log.Wake()
	return nil
}

// waiting returns the partitions whose entries are to be repeated. Their first unapplied entry must have an address
// below the given one. Together, the entries may take half of the log's retained size. The partition that has waited
// longest is always included, whatever its size. mu must be held.
func (d *disk) waiting(below uint64, retain int64, urgent bool) (held []moving) {
	all := int64(0)
	for id, p := range d.partitions {
		if p == nil || p.applied == p.run.last() || p.run.at(p.applied+1).Address() >= below {
			continue
		}
		m := moving{partition: ring.PartitionID(id), generation: p.generation, first: p.applied + 1}
		m.locations = slices.Clone(p.run.items[m.first-p.run.trim-1:])
		for _, at := range m.locations {
			m.bytes += int64(at.Bytes())
		}
		all += m.bytes
		held = append(held, m)
	}
	if len(held) == 0 {
		return nil
	}
	slices.SortFunc(held, func(a, b moving) int { return cmp.Compare(a.locations[0].Address(), b.locations[0].Address()) })
	if !urgent && int64(d.log.Tail()-held[0].locations[0].Address()) < 2*all+retain/2 {
		return nil
	}
	budget := retain/2 - held[0].bytes
	return append(held[:1], slices.DeleteFunc(held[1:], func(m moving) bool {
		if m.bytes > budget {
			return true
		}
		budget -= m.bytes
		return false
	})...)
}

// repeat appends the entries of m again, as far as they still wait to be applied. It does nothing if the partition's
// log has changed since they were read. mu must be held.
func (d *disk) repeat(batch wal.Batch, m moving, payloads [][]byte) {
	p := d.partitions[m.partition]
	if p.generation != m.generation || p.run.last() != m.first+uint64(len(m.locations))-1 {
		// The partition has continued, and the copies would come after its newer entries.
		return
	}
	for i, at := range m.locations {
		if *p.run.at(m.first + uint64(i)) != at {
			return
		}
	}
	for seq := max(m.first, p.applied+1); seq <= p.run.last(); seq++ {
		r := entry.Record{
			Kind: wal.RecordMoved, Partition: m.partition, Seq: seq, Epoch: p.run.epochOf(seq), Payload: payloads[seq-m.first],
		}
		*p.run.at(seq) = batch.Add(&r, p.generation)
	}
}
