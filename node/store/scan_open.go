package store

import (
	"bytes"
	"slices"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/gaps"
	"github.com/kringdb/kring/node/store/internal/keyspan"
	"github.com/kringdb/kring/node/store/internal/rangeindex"
	"github.com/kringdb/kring/ring"
)

// A scan reads staged data in place, so that it does not undo the batching of writes. Staged keys are in no order, and applies wait
// while a scan searches them. So it first flushes the partitions that have more than maxStagedKeysForScan.
const maxStagedKeysForScan = 8

// stagedRecord is a staged key with its record; nil: deleted. Both are never modified.
type stagedRecord struct {
	key    string
	record []byte
}

// open takes the state that the scan reads. The caller must close the scan, unless open fails.
func (s *scan) open(find func() rangeindex.Listing) error {
	d := s.store
	d.staged.mu.RLock()
	l := find()
	if crowded := d.staged.partitionsToFlush(l.Partitions); len(crowded) > 0 || len(l.Partitions)*seekCost >= costPerPause {
		d.staged.mu.RUnlock()
		if err := s.paceAndFlush(l.Partitions, crowded); err != nil {
			return err
		}
		d.staged.mu.RLock()
		l = find()
	}
	// While the lock is held, no key arrives, no staged data is forgotten, and no flush begins that could delete a generation.
	s.sources = make([]scanSource, len(l.Partitions))
	for i, id := range l.Partitions {
		src := &s.sources[i]
		src.partition, src.generation = id, d.generation(id)
		src.staged = d.staged.recordsInRange(id, src.generation, l.Range)
	}
	if len(s.sources) == 0 {
		d.staged.mu.RUnlock()
		return nil
	}
	s.valueFilesView = d.valueFiles.beginView()
	iter, err := d.tombstoneGaps.NewIter(d.db, &d.excisions, s.prefixes) // forEachKey sets the bounds
	d.staged.mu.RUnlock()
	if err != nil {
		d.valueFiles.endView(s.valueFilesView)
		return diskio.WrapPebbleError(err)
	}
	s.iter = iter
	for i := range s.sources {
		s.setSourceBounds(&s.sources[i], l.Range)
	}
	return nil
}

// prefixes yields the prefix of each source's keys.
func (s *scan) prefixes(yield func(gaps.Prefix) bool) {
	for i := range s.sources {
		if src := &s.sources[i]; !yield(gapPrefix(src.partition, src.generation)) {
			return
		}
	}
}

// paceAndFlush does what must not happen under the lock of the staged data: a pause before many seeks, and flushes.
func (s *scan) paceAndFlush(partitions, crowded []ring.PartitionID) error {
	if work := len(partitions) * seekCost; work >= costPerPause {
		if err := s.pacer.charge(work); err != nil {
			return err
		}
	}
	d := s.store
	for _, id := range crowded {
		if err := s.pacer.charge(2 * seekCost); err != nil {
			return err
		}
		d.staged.flushMu.Lock()
		err := d.flushPartition(id)
		d.staged.flushMu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// setSourceBounds sets the range of a source, and orders its staged records.
func (s *scan) setSourceBounds(src *scanSource, r rangeindex.Range) {
	key := func(key string) []byte {
		return append(appendPrefix(s.alloc(dataKeyPrefixBytes+len(key)), keySpaceData, src.partition, src.generation), key...)
	}
	src.unread = keyspan.Span{From: key(r.From), To: key(r.To)}
	if r.To == "" {
		src.unread.To = prefixEnd(src.unread.To)
	}
	// Of two records for one key, the newer one is first.
	slices.SortStableFunc(src.staged, func(a, b stagedRecord) int { return s.compare(unsafeBytes(a.key), unsafeBytes(b.key)) })
	src.staged = slices.CompactFunc(src.staged, func(a, b stagedRecord) bool { return a.key == b.key })
}

// compare compares two keys in the order of the scan.
func (s *scan) compare(a, b []byte) int {
	if s.Reverse {
		return bytes.Compare(b, a)
	}
	return bytes.Compare(a, b)
}

func (s *scan) close() error {
	if s.iter == nil {
		return nil
	}
	s.store.reclaimer.recordScanWaste(s.wastedSteps, s.tombstoneSpans)
	defer s.store.valueFiles.endView(s.valueFilesView)
	return diskio.WrapPebbleError(s.iter.Close())
}

// partitionsToFlush returns those of the partitions that have more than maxStagedKeysForScan. mu must be held.
func (s *stagingBuffer) partitionsToFlush(partitions []ring.PartitionID) (crowded []ring.PartitionID) {
	for _, id := range partitions {
		if int(id) >= len(s.partitions) {
			continue
		}
		keys := 0
		for p := &s.partitions[id]; p != nil; p = p.older {
			keys += len(p.values)
		}
		if knob.Exceeds("scan.staged-keys", keys, maxStagedKeysForScan) {
			crowded = append(crowded, id)
		}
	}
	return crowded
}

// recordsInRange returns the staged records of a range, the newer ones first. mu must be held.
func (s *stagingBuffer) recordsInRange(id ring.PartitionID, generation uint32, r rangeindex.Range) (records []stagedRecord) {
	if int(id) >= len(s.partitions) {
		return nil
	}
	for p := &s.partitions[id]; p != nil; p = p.older {
		if p.generation != generation {
			continue
		}
		for key, record := range p.values {
			if r.Has(key) {
				records = append(records, stagedRecord{key, record})
			}
		}
	}
	return records
}
