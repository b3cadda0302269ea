package store

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// The log has two parts. Restarts and other replicas need only the recent part, which the L and M records describe. The
// segments before it are the past: only History reads them. So a long history makes no restart slower, and no replica
// catches up through more log than without it. After a restart, the flusher indexes the past in the background. Older
// releases delete it.

// Historian is a Store that can tell what has changed. New and NewMemory return Historians.
type Historian interface {
	// LastApplied returns the sequence number of a partition's last applied entry.
	LastApplied(p ring.PartitionID) uint64
	// History returns a partition's encoded entries from after+1 on: as many as fit maxBytes, but at least one. It returns
	// no entry above limit, and none that is not applied. It returns ErrTrimmed if the log does not continue at after.
	// Shortly after a start, it returns nothing for entries that the store may still find.
	History(p ring.PartitionID, after, limit uint64, maxBytes int) ([][]byte, error)
}

const (
	historyDiskShare = 10                    // the log takes at most a tenth of the space that is free without it
	indexPastEvery   = 50 * time.Millisecond // one segment, so that a node that has just started can catch up
)

func (d *disk) LastApplied(id ring.PartitionID) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.partitions.get(id); p != nil {
		return p.applied
	}
	return 0
}

func (d *disk) History(id ring.PartitionID, after, limit uint64, maxBytes int) ([][]byte, error) {
	if err := d.enter(); err != nil {
		return nil, err
	}
	defer d.open.RUnlock()
	readings, err := d.pinHistory(id, after, limit, maxBytes)
	if len(readings) == 0 {
		return nil, err
	}
	out, err := d.log.Load(readings)
	if err != nil {
		return nil, d.distrustApplied(err)
	}
	return out, nil
}

// historyAtOnce bounds the entries of one call of History, because writes wait while they are looked up.
const historyAtOnce = 512

func (d *disk) pinHistory(id ring.PartitionID, after, limit uint64, maxBytes int) ([]wal.Reading, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.partitions.get(id)
	if p == nil {
		p = newPartition()
	}
	held := entry.History{Trim: p.run.beforePast(), Applied: p.applied, Last: p.run.last()}
	through, ok := held.After(after)
	if !ok && (after > held.Last || len(d.unindexed) == 0) {
		return nil, fmt.Errorf("%w: partition %d: entries after %d, held are %d to %d", ErrTrimmed, id, after, held.Trim+1, held.Last)
	}
	var locations []wal.Location
	for seq := after + 1; seq <= min(through, limit); seq++ {
		if knob.Reached("store.history-entries", len(locations), historyAtOnce) {
			break
		}
		at := p.run.find(seq)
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

// beforePast returns the newest entry that is neither in the run nor in its past.
func (r *run) beforePast() uint64 { return r.trim - uint64(len(r.past)) }

// find returns the location of seq, which must be in the run or in its past.
func (r *run) find(seq uint64) wal.Location {
	if seq > r.trim {
		return *r.at(seq)
	}
	return r.past[seq-r.beforePast()-1]
}

// dropPast drops the segments of the past that are too old or take too much space. A node sets Options.HistoryFor from
// --history (10 minutes), and Options.HistoryBytes to half its memory, from 64 MiB to 1 GiB.
//
// The L record that has made the segments the past must be durable. flushing must be held.
func (d *disk) dropPast() error {
	keep := wal.Retention{Age: d.options.HistoryFor, Bytes: d.options.HistoryBytes}
	if free := d.space.free.Load(); d.space.low() {
		keep.Bytes = 0
	} else if free > 0 {
		if usage, err := d.options.FS.GetDiskUsage(d.logDir()); err == nil { // the log may have a disk of its own
			free = min(free, usage.AvailBytes)
		}
		keep.Bytes = min(keep.Bytes, (int64(free)+d.log.Size())/historyDiskShare)
	}
	first := d.log.FirstKeptPast(keep)
	d.mu.Lock()
	d.unindexed = slices.DeleteFunc(d.unindexed, func(number uint64) bool { return number < first.Number })
	for _, p := range d.partitions {
		if p == nil {
			continue
		}
		past := p.run.past
		n := sort.Search(len(past), func(i int) bool { return past[i].Address() >= first.Address })
		p.run.past = past[n:]
		if 2*n > len(past) {
			p.run.past = append([]wal.Location(nil), past[n:]...) // frees the memory of the dropped part
		}
	}
	d.mu.Unlock()
	return d.log.Drop(first)
}

// indexPast indexes the newest segment of the past that is not indexed yet. It reports whether there are more. If a
// segment cannot be read, the history begins after it: no data depends on the past.
func (d *disk) indexPast() (more bool) {
	d.flusher.flushing.Lock()
	defer d.flusher.flushing.Unlock()
	left := len(d.unindexed) - 1
	if left < 0 {
		return false
	}
	found := make(map[ring.PartitionID][]logged) // in the order of the log
	err := d.log.ReplayPast(d.unindexed[left], func(r *entry.Record, at wal.Location) error {
		if jump := r.Kind == entry.RecordJump; jump || r.Kind == entry.RecordEntry || r.Kind == wal.RecordMoved {
			found[r.Partition] = append(found[r.Partition], logged{r.Seq, jump, r.Generation, at})
		}
		return nil
	})
	if err != nil {
		d.options.Logger.Warn("an old log file cannot be read, so the history is shorter", "file", d.files.logName(d.unindexed[left]), "error", err)
		left, found = 0, nil
	}
	for id, entries := range found {
		d.extendPast(id, entries)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unindexed = d.unindexed[:left]
	return left > 0
}

// logged is an entry or a jump as a segment has it.
type logged struct {
	seq        uint64
	jump       bool
	generation uint32
	at         wal.Location
}

// extendPast puts entries in front of a partition's past, as far as they continue it. If a truncation has replaced an
// entry, the log has both, and the later one is committed. If a jump has skipped the number of a truncated entry, the
// log has only that one. So the past begins at the newest jump.
func (d *disk) extendPast(id ring.PartitionID, entries []logged) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.partitions.get(id)
	if p == nil {
		return
	}
	var older []wal.Location
	next := p.run.beforePast()
	for _, e := range slices.Backward(entries) {
		switch {
		case e.generation != p.generation || e.seq <= p.run.jumpedTo:
		case e.jump:
			p.run.jumpedTo = e.seq
		case e.seq == next:
			older, next = append(older, e.at), next-1
		}
	}
	slices.Reverse(older)
	p.run.past = slices.Concat(older, p.run.past)
}
