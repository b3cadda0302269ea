package store

import (
	"sync"

	"github.com/kringdb/kring/ring"
)

// This file has what the accounts of moves need (account.Store and account.RetainingSnapshot).

// maxEntrySizeSamples is the most entries that EntryBytes looks at, because writes wait meanwhile.
const maxEntrySizeSamples = 1024

// logPins has the entries that stay in the log for joiners.
type logPins struct {
	mu       sync.Mutex // taken after diskStore.mu
	afterSeq map[ring.PartitionID]uint64
}

func (d *diskStore) KeepLog(after map[ring.PartitionID]uint64) {
	d.flusher.logPins.mu.Lock()
	defer d.flusher.logPins.mu.Unlock()
	d.flusher.logPins.afterSeq = after
}

// minPinnedAddress returns the address from which open snapshots and joiners need the log. mu must be held.
func (d *diskStore) minPinnedAddress() uint64 {
	from := d.log.EndAddress()
	for s := range d.snapshots {
		if !s.needsNoLog {
			from = min(from, d.addressAfter(s.partition, s.seq))
		}
	}
	d.flusher.logPins.mu.Lock()
	defer d.flusher.logPins.mu.Unlock()
	for id, seq := range d.flusher.logPins.afterSeq {
		from = min(from, d.addressAfter(id, seq))
	}
	return from
}

// addressAfter returns the address of a partition's entry seq+1, or the end of the log if the log lacks it. So a partition without new
// entries keeps nothing. mu must be held.
func (d *diskStore) addressAfter(id ring.PartitionID, seq uint64) uint64 {
	if p := d.partitions.get(id); p != nil && p.log.contains(seq+1) {
		return p.log.location(seq + 1).Address()
	}
	return d.log.EndAddress()
}

func (d *diskStore) LogSince(id ring.PartitionID, after uint64) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	from := d.addressAfter(id, after)
	return d.log.EndAddress() - from
}

func (d *diskStore) EntryBytes(id ring.PartitionID, after, through uint64) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.partitions.get(id)
	if p == nil {
		return 0
	}
	after, through = max(after, p.log.trimSeq), min(through, p.log.lastSeq())
	if after >= through {
		return 0
	}
	count := through - after
	samples, sum := min(count, maxEntrySizeSamples), uint64(0)
	for i := range samples {
		sum += uint64(p.log.location(after + 1 + i*count/samples).Bytes())
	}
	return sum * count / samples
}

func (d *diskStore) Space() (free, reserve uint64, ok bool) {
	free = d.space.freeBytes()
	return free, d.space.reserveBytes, free > 0 || d.space.full.Load()
}

func (d *diskStore) FlushSoon() { notify(d.flusher.flushNowCh) }

// Kept returns the retired value files that the snapshot keeps, and an estimate of the old records. Pebble counts such a record again
// with each compaction, but it keeps only those that existed when the snapshot began.
func (s *diskSnapshot) Kept() uint64 {
	d := s.store
	if d.rlockIfOpen() != nil {
		return 0
	}
	defer d.closeMu.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.view == nil {
		return 0
	}
	m := d.db.Metrics()
	if s.initialTableSizes == nil { // most snapshots end before the first call, and so never pay for the metrics
		s.initialTableSizes = &tableSizes{pinned: m.Snapshots.PinnedSize, total: uint64(m.Total().TablesSize)}
	}
	return d.valueFiles.bytesPinnedBy(s.view.number) + min(m.Snapshots.PinnedSize-s.initialTableSizes.pinned, s.initialTableSizes.total)
}

// tableSizes has the size of Pebble's tables, and its count of the bytes that it has written only for snapshots.
type tableSizes struct{ total, pinned uint64 }
