package store

import (
	"fmt"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// run is the indexed part of a partition's log: the entries trim+1 to last, each with its location on disk. An empty
// run uses no memory.
type run struct {
	trim      uint64
	trimEpoch ring.Epoch         // of entry trim
	epochs    []entry.EpochStart // covers trim+1 to last: the first starts at trim+1
	items     []wal.Location     // items[i] is entry trim+1+i
	past      []wal.Location     // the entries up to trim that only History reads (history.go)
	jumpedTo  uint64             // where the newest known jump ends. The past has no entry up to it.
}

func (r *run) last() uint64 { return r.trim + uint64(len(r.items)) }

// at returns the item of seq, which must be in trim+1 to last.
func (r *run) at(seq uint64) *wal.Location { return &r.items[seq-r.trim-1] }

// holds reports whether seq is in trim+1 to last.
func (r *run) holds(seq uint64) bool { return seq > r.trim && seq <= r.last() }

// append adds the entry after last.
func (r *run) append(seq uint64, epoch ring.Epoch, item wal.Location) error {
	if seq != r.last()+1 {
		return fmt.Errorf("entry %d after %d", seq, r.last())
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
	r.items = append(r.items, item)
	return nil
}

// epochOf returns the epoch of seq, which must be trim or in trim+1 to last.
func (r *run) epochOf(seq uint64) ring.Epoch {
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
func (r *run) truncate(seq uint64) {
	seq = max(seq, r.trim)
	if seq >= r.last() {
		return
	}
	keep := seq - r.trim
	clear(r.items[keep:])
	r.items = r.items[:keep]
	for len(r.epochs) > 0 && r.epochs[len(r.epochs)-1].First > seq {
		r.epochs = r.epochs[:len(r.epochs)-1]
	}
}

// trimTo removes the entries up to seq, which must be at most last.
func (r *run) trimTo(seq uint64) {
	if seq <= r.trim {
		return
	}
	r.trimEpoch = r.epochOf(seq)
	drop := seq - r.trim
	r.trim = seq
	kept := r.items[drop:]
	switch {
	case len(kept) == 0:
		r.items, r.epochs = nil, nil
		return
	case int(drop) >= len(kept):
		// Copy the kept entries, so that a log that was long and became short frees its memory. That is cheap, because
		// at least as many entries are dropped as copied.
		r.items = append(make([]wal.Location, 0, len(kept)+len(kept)/4+1), kept...)
	default:
		clear(r.items[:drop])
		r.items = kept
	}
	first := 0
	for first+1 < len(r.epochs) && r.epochs[first+1].First <= seq+1 {
		first++
	}
	r.epochs = append([]entry.EpochStart(nil), r.epochs[first:]...)
	r.epochs[0].First = seq + 1
}

// reset empties the run. The next entry is seq+1, and epoch is that of seq.
func (r *run) reset(seq uint64, epoch ring.Epoch) {
	*r = run{trim: seq, trimEpoch: epoch}
}
