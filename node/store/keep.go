package store

import (
	"sync"

	"github.com/kringdb/kring/ring"
)

// This file has what the accounts of moves need (account.Store and account.Keeper).

// sizeSamples is the most entries that EntryBytes looks at, because writes wait meanwhile.
const sizeSamples = 1024

// keptLog has the entries that stay in the log for joiners.
type keptLog struct {
	mu    sync.Mutex // taken after disk.mu
	after map[ring.PartitionID]uint64
}

func (d *disk) KeepLog(after map[ring.PartitionID]uint64) {
	d.flusher.kept.mu.Lock()
	defer d.flusher.kept.mu.Unlock()
	d.flusher.kept.after = after
}

// keptFrom returns the address from which open snapshots and joiners need the log. mu must be held.
func (d *disk) keptFrom() uint64 {
	from := d.log.Tail()
	for s := range d.snapshots {
		if !s.needsNoLog {
			from = min(from, d.addressAfter(s.partition, s.seq))
		}
	}
	d.flusher.kept.mu.Lock()
	defer d.flusher.kept.mu.Unlock()
	for id, seq := range d.flusher.kept.after {
		from = min(from, d.addressAfter(id, seq))
	}
	return from
}

// addressAfter returns the address of a partition's entry seq+1, or the end of the log if the log lacks it. So a partition without new
// entries keeps nothing. mu must be held.
func (d *disk) addressAfter(id ring.PartitionID, seq uint64) uint64 {
	if p := d.partitions.get(id); p != nil && p.run.holds(seq+1) {
		return p.run.at(seq + 1).Address()
	}
	return d.log.Tail()
}

func (d *disk) LogSince(id ring.PartitionID, after uint64) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	from := d.addressAfter(id, after)
	return d.log.Tail() - from
}

func (d *disk) EntryBytes(id ring.PartitionID, after, through uint64) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.partitions.get(id)
	if p == nil {
		return 0
	}
	after, through = max(after, p.run.trim), min(through, p.run.last())
	if after >= through {
		return 0
	}
	count := through - after
	samples, sum := min(count, sizeSamples), uint64(0)
	for i := range samples {
		sum += uint64(p.run.at(after + 1 + i*count/samples).Bytes())
	}
	return sum * count / samples
}

func (d *disk) Space() (free, reserve uint64, ok bool) {
	free = d.space.freeBytes()
	return free, d.space.reserve, free > 0 || d.space.full.Load()
}

func (d *disk) FlushSoon() { notify(d.flusher.full) }

// Kept returns the retired value files that the snapshot keeps, and an estimate of the old records. Pebble counts such a record again
// with each compaction, but it keeps only those that existed when the snapshot began.
func (s *diskSnapshot) Kept() uint64 {
	d := s.disk
	if d.enter() != nil {
		return 0
	}
	defer d.open.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.db == nil {
		return 0
	}
	m := d.db.Metrics()
	if s.began == nil { // most snapshots end before the first call, and so never pay for the metrics
		s.began = &tableSizes{pinned: m.Snapshots.PinnedSize, all: uint64(m.Total().TablesSize)}
	}
	return d.files.keptBy(s.db.number) + min(m.Snapshots.PinnedSize-s.began.pinned, s.began.all)
}

// tableSizes has the size of Pebble's tables, and its count of the bytes that it has written only for snapshots.
type tableSizes struct{ all, pinned uint64 }
