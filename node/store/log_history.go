package store

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// The log has two parts. Restarts and other replicas need only the recent part, which the L and M records describe. The
// segments before it are the history: only History reads them. So a long history makes no restart slower, and no
// replica catches up through more log than without it. After a restart, the flusher indexes the history in the
// background. Older releases delete it.

// Historian is the part of a Store that tells what has changed.
type Historian interface {
	// LastApplied returns the sequence number of a partition's last applied entry.
	LastApplied(p ring.PartitionID) uint64
	// History returns a partition's encoded entries from after+1 on: as many as fit maxBytes, but at least one. It returns
	// no entry above limit, and none that is not applied. It returns ErrTrimmed if the log does not continue at after.
	// Shortly after a start, it returns nothing for entries that the store may still find.
	History(p ring.PartitionID, after, limit uint64, maxBytes int) ([][]byte, error)
}

const (
	historyDiskDivisor = 10 // the log takes at most a tenth of the space that is free without it
	// The delay per segment, so that a node that has just started can catch up.
	historyIndexInterval = 50 * time.Millisecond
)

func (d *diskStore) LastApplied(id ring.PartitionID) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.partitions.get(id); p != nil {
		return p.appliedSeq
	}
	return 0
}

func (d *diskStore) History(id ring.PartitionID, after, limit uint64, maxBytes int) ([][]byte, error) {
	if err := d.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer d.closeMu.RUnlock()
	readings, err := d.pinHistory(id, after, limit, maxBytes)
	if len(readings) == 0 {
		return nil, err
	}
	out, err := d.log.Load(readings)
	if err != nil {
		return nil, d.handleAppliedReadError(err)
	}
	return out, nil
}

// maxHistoryEntries bounds the entries of one call of History, because writes wait while they are looked up.
const maxHistoryEntries = 512

func (d *diskStore) pinHistory(id ring.PartitionID, after, limit uint64, maxBytes int) ([]wal.PinnedRead, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.partitions.get(id)
	if p == nil {
		p = newPartition()
	}
	held := entry.History{Trim: p.log.historyTrimSeq(), Applied: p.appliedSeq, Last: p.log.lastSeq()}
	through, ok := held.After(after)
	if !ok && (after > held.Last || len(d.unindexedSegments) == 0) {
		return nil, fmt.Errorf("%w: partition %d: entries after %d, held are %d to %d", ErrTrimmed, id, after, held.Trim+1, held.Last)
	}
	var locations []wal.Location
	for seq := after + 1; seq <= min(through, limit); seq++ {
		if knob.Reached("store.history-entries", len(locations), maxHistoryEntries) {
			break
		}
		at := p.log.locationWithHistory(seq)
		maxBytes -= at.Bytes()
		if maxBytes < 0 && len(locations) > 0 {
			break
		}
		locations = append(locations, at)
	}
	if len(locations) == 0 {
		return nil, nil
	}
	return d.log.Pin(locations), nil
}

// historyTrimSeq returns the newest entry that is neither in locations nor in history.
func (i *logIndex) historyTrimSeq() uint64 { return i.trimSeq - uint64(len(i.history)) }

// locationWithHistory returns the location of seq, which must be in locations or in history.
func (i *logIndex) locationWithHistory(seq uint64) wal.Location {
	if seq > i.trimSeq {
		return *i.location(seq)
	}
	return i.history[seq-i.historyTrimSeq()-1]
}

// trimHistory drops the segments of the history that are too old or take too much space. A node sets
// Options.HistoryFor from --history (10 minutes), and Options.HistoryBytes to half its memory, from 64 MiB to 1 GiB.
//
// The L record that has made the segments the history must be durable. flusher.flushMu must be held.
func (d *diskStore) trimHistory() error {
	keep := wal.Retention{Age: d.options.HistoryFor, Bytes: d.options.HistoryBytes}
	if free := d.space.free.Load(); d.space.isLow() {
		keep.Bytes = 0
	} else if free > 0 {
		if usage, err := d.options.FS.GetDiskUsage(d.logDir()); err == nil { // the log may have a disk of its own
			free = min(free, usage.AvailBytes)
		}
		keep.Bytes = min(keep.Bytes, (int64(free)+d.log.Size())/historyDiskDivisor)
	}
	first := d.log.FirstRetainedHistory(keep)
	d.mu.Lock()
	d.unindexedSegments = slices.DeleteFunc(d.unindexedSegments, func(number uint64) bool { return number < first.Number })
	for _, p := range d.partitions {
		if p == nil {
			continue
		}
		past := p.log.history
		n := sort.Search(len(past), func(i int) bool { return past[i].Address() >= first.Address })
		p.log.history = past[n:]
		if 2*n > len(past) {
			p.log.history = append([]wal.Location(nil), past[n:]...) // frees the memory of the dropped part
		}
	}
	d.mu.Unlock()
	return d.log.Drop(first)
}

// indexHistorySegment indexes the newest segment of the history that is not indexed yet. It reports whether there are
// more. If a segment cannot be read, the history begins after it: no data depends on the history.
func (d *diskStore) indexHistorySegment() (more bool) {
	d.flusher.flushMu.Lock()
	defer d.flusher.flushMu.Unlock()
	left := len(d.unindexedSegments) - 1
	if left < 0 {
		return false
	}
	found := make(map[ring.PartitionID][]historyRecord) // kept in the order of the log
	err := d.log.ReplayHistorySegment(d.unindexedSegments[left], func(r *entry.Record, at wal.Location) error {
		if jump := r.Kind == entry.RecordJump; jump || r.Kind == entry.RecordEntry || r.Kind == wal.RecordRelocated {
			found[r.Partition] = append(found[r.Partition], historyRecord{r.Seq, jump, r.Generation, at})
		}
		return nil
	})
	if err != nil {
		d.options.Logger.Warn("an old log file cannot be read, so the history is shorter", "file", d.valueFiles.logPath(d.unindexedSegments[left]), "error", err)
		left, found = 0, nil
	}
	for id, entries := range found {
		d.prependHistory(id, entries)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unindexedSegments = d.unindexedSegments[:left]
	return left > 0
}

// historyRecord is an entry or a jump as a segment has it.
type historyRecord struct {
	seq        uint64
	isJump     bool
	generation uint32
	location   wal.Location
}

// prependHistory puts entries in front of a partition's history, as far as they continue it. If a truncation has
// replaced an entry, the log has both, and the later one is committed. If a jump has skipped the number of a truncated
// entry, the log has only that one. So the history begins at the newest jump.
func (d *diskStore) prependHistory(id ring.PartitionID, entries []historyRecord) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.partitions.get(id)
	if p == nil {
		return
	}
	var older []wal.Location
	next := p.log.historyTrimSeq()
	for _, e := range slices.Backward(entries) {
		switch {
		case e.generation != p.generation || e.seq <= p.log.lastJumpSeq:
		case e.isJump:
			p.log.lastJumpSeq = e.seq
		case e.seq == next:
			older, next = append(older, e.location), next-1
		}
	}
	slices.Reverse(older)
	p.log.history = slices.Concat(older, p.log.history)
}
