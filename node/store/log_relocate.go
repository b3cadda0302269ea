package store

import (
	"cmp"
	"slices"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// relocation describes the entries of one partition that are to be repeated.
type relocation struct {
	partition  ring.PartitionID
	generation uint32
	firstSeq   uint64
	locations  []wal.Location
	bytes      int64 // total length
}

// relocateUnapplied repeats entries at the end of the log if they still wait to be applied and only they keep old segments.
// Otherwise a partition that cannot commit for a while would make the log of all partitions grow without limit. The
// waiting entries of a partition are repeated together, which keeps their addresses in the order of their sequence
// numbers.
//
// Entries are repeated once the log since the oldest one exceeds twice their total size plus half of RetainBytes. So
// repeating adds at most as much to the log as everything else does, however many entries wait. The log stays within a
// few times the size of the waiting entries and RetainBytes.
//
// With damaged, it repeats the waiting entries of damaged segments instead, however small the log is.
func (d *diskStore) relocateUnapplied(damaged bool) error {
	d.mu.Lock()
	below, retain := d.log.RelocationCutoff(d.retention().Bytes), d.retention().Bytes
	if damaged {
		below = d.log.DamageEndAddress()
	}
	held := d.pickRelocations(below, retain, damaged)
	var readings []wal.PinnedRead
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
		d.appendRelocated(batch, m, payloads[:len(m.locations)])
		payloads = payloads[len(m.locations):]
	}
	batch.End()
	d.log.Wake()
	return nil
}

// pickRelocations returns the partitions whose entries are to be repeated. Their first unapplied entry must have an address
// below the given one. Together, the entries may take half of the log's retained size. The partition that has waited
// longest is always included, whatever its size. mu must be held.
func (d *diskStore) pickRelocations(below uint64, retain int64, urgent bool) (held []relocation) {
	all := int64(0)
	for id, p := range d.partitions {
		if p == nil || p.appliedSeq == p.log.lastSeq() || p.log.location(p.appliedSeq+1).Address() >= below {
			continue
		}
		m := relocation{partition: ring.PartitionID(id), generation: p.generation, firstSeq: p.appliedSeq + 1}
		m.locations = slices.Clone(p.log.locations[m.firstSeq-p.log.trimSeq-1:])
		for _, at := range m.locations {
			m.bytes += int64(at.Bytes())
		}
		all += m.bytes
		held = append(held, m)
	}
	if len(held) == 0 {
		return nil
	}
	slices.SortFunc(held, func(a, b relocation) int { return cmp.Compare(a.locations[0].Address(), b.locations[0].Address()) })
	if !urgent && int64(d.log.EndAddress()-held[0].locations[0].Address()) < 2*all+retain/2 {
		return nil
	}
	budget := retain/2 - held[0].bytes
	return append(held[:1], slices.DeleteFunc(held[1:], func(m relocation) bool {
		if m.bytes > budget {
			return true
		}
		budget -= m.bytes
		return false
	})...)
}

// appendRelocated appends the entries of m again, as far as they still wait to be applied. It does nothing if the partition's
// log has changed since they were read. mu must be held.
func (d *diskStore) appendRelocated(batch wal.Batch, m relocation, payloads [][]byte) {
	p := d.partitions[m.partition]
	if p.generation != m.generation || p.log.lastSeq() != m.firstSeq+uint64(len(m.locations))-1 {
		// The partition has continued, and the copies would come after its newer entries.
		return
	}
	for i, at := range m.locations {
		if *p.log.location(m.firstSeq + uint64(i)) != at {
			return
		}
	}
	for seq := max(m.firstSeq, p.appliedSeq+1); seq <= p.log.lastSeq(); seq++ {
		r := entry.Record{
			Kind: wal.RecordRelocated, Partition: m.partition, Seq: seq, Epoch: p.log.epochOf(seq), Payload: payloads[seq-m.firstSeq],
		}
		*p.log.location(seq) = batch.Add(&r, p.generation)
	}
}
