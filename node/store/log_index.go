package store

import (
	"fmt"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// logIndex is the indexed part of a partition's log: the entries trimSeq+1 to lastSeq, each with its location on disk.
// An empty index uses no memory.
type logIndex struct {
	trimSeq     uint64
	trimEpoch   ring.Epoch         // epoch of entry trimSeq
	epochs      []entry.EpochStart // covers trimSeq+1 to lastSeq: the first starts at trimSeq+1
	locations   []wal.Location     // locations[i] is entry trimSeq+1+i
	history     []wal.Location     // the entries up to trimSeq that only History reads (log_history.go)
	lastJumpSeq uint64             // the end of the newest known jump; history has no entry up to it
}

func (r *logIndex) lastSeq() uint64 { return r.trimSeq + uint64(len(r.locations)) }

// location returns the location of seq, which must be in trimSeq+1 to lastSeq.
func (r *logIndex) location(seq uint64) *wal.Location { return &r.locations[seq-r.trimSeq-1] }

// contains reports whether seq is in trimSeq+1 to lastSeq.
func (r *logIndex) contains(seq uint64) bool { return seq > r.trimSeq && seq <= r.lastSeq() }

// append adds the entry after lastSeq.
func (r *logIndex) append(seq uint64, epoch ring.Epoch, item wal.Location) error {
	if seq != r.lastSeq()+1 {
		return fmt.Errorf("entry %d after %d", seq, r.lastSeq())
	}
	newest := r.trimEpoch
	if n := len(r.epochs); n > 0 {
		newest = r.epochs[n-1].Epoch
	}
	if epoch < newest {
		return fmt.Errorf("entry %d of epoch %v after epoch %v", seq, epoch, newest)
	}
	if len(r.epochs) == 0 || epoch != newest {
		r.epochs = append(r.epochs, entry.EpochStart{Epoch: epoch, First: seq})
	}
	r.locations = append(r.locations, item)
	return nil
}

// epochOf returns the epoch of seq, which must be trimSeq or in trimSeq+1 to lastSeq.
func (r *logIndex) epochOf(seq uint64) ring.Epoch {
	epoch := r.trimEpoch
	for _, e := range r.epochs {
		if e.First > seq {
			break
		}
		epoch = e.Epoch
	}
	return epoch
}

// truncate removes the entries above seq.
func (r *logIndex) truncate(seq uint64) {
	seq = max(seq, r.trimSeq)
	if seq >= r.lastSeq() {
		return
	}
	keep := seq - r.trimSeq
	clear(r.locations[keep:])
	r.locations = r.locations[:keep]
	for len(r.epochs) > 0 && r.epochs[len(r.epochs)-1].First > seq {
		r.epochs = r.epochs[:len(r.epochs)-1]
	}
}

// trimTo removes the entries up to seq, which must be at most lastSeq.
func (r *logIndex) trimTo(seq uint64) {
	if seq <= r.trimSeq {
		return
	}
	r.trimEpoch = r.epochOf(seq)
	drop := seq - r.trimSeq
	r.trimSeq = seq
	kept := r.locations[drop:]
	switch {
	case len(kept) == 0:
		r.locations, r.epochs = nil, nil
		return
	case int(drop) >= len(kept):
		// Copy the kept entries, so that a log that was long and became short frees its memory. That is cheap, because
		// at least as many entries are dropped as copied.
		r.locations = append(make([]wal.Location, 0, len(kept)+len(kept)/4+1), kept...)
	default:
		clear(r.locations[:drop])
		r.locations = kept
	}
	first := 0
	for first+1 < len(r.epochs) && r.epochs[first+1].First <= seq+1 {
		first++
	}
	r.epochs = append([]entry.EpochStart(nil), r.epochs[first:]...)
	r.epochs[0].First = seq + 1
}

// reset empties the index. The next entry is seq+1, and epoch is that of seq.
func (r *logIndex) reset(seq uint64, epoch ring.Epoch) {
	*r = logIndex{trimSeq: seq, trimEpoch: epoch}
}
