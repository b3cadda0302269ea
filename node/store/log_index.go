package store

import (
	"fmt"

	"github.com/kringdb/kring/node/internal/entry"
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

func (i *logIndex) lastSeq() uint64 { return i.trimSeq + uint64(len(i.locations)) }

// location returns the location of seq, which must be in trimSeq+1 to lastSeq.
func (i *logIndex) location(seq uint64) *wal.Location { return &i.locations[seq-i.trimSeq-1] }

// contains reports whether seq is in trimSeq+1 to lastSeq.
func (i *logIndex) contains(seq uint64) bool { return seq > i.trimSeq && seq <= i.lastSeq() }

// append adds the entry after lastSeq.
func (i *logIndex) append(seq uint64, epoch ring.Epoch, item wal.Location) error {
	if seq != i.lastSeq()+1 {
		return fmt.Errorf("entry %d after %d", seq, i.lastSeq())
	}
	newest := i.trimEpoch
	if n := len(i.epochs); n > 0 {
		newest = i.epochs[n-1].Epoch
	}
	if epoch < newest {
		return fmt.Errorf("entry %d of epoch %v after epoch %v", seq, epoch, newest)
	}
	if len(i.epochs) == 0 || epoch != newest {
		i.epochs = append(i.epochs, entry.EpochStart{Epoch: epoch, First: seq})
	}
	i.locations = append(i.locations, item)
	return nil
}

// epochOf returns the epoch of seq, which must be trimSeq or in trimSeq+1 to lastSeq.
func (i *logIndex) epochOf(seq uint64) ring.Epoch {
	epoch := i.trimEpoch
	for _, e := range i.epochs {
		if e.First > seq {
			break
		}
		epoch = e.Epoch
	}
	return epoch
}

// truncate removes the entries above seq.
func (i *logIndex) truncate(seq uint64) {
	seq = max(seq, i.trimSeq)
	if seq >= i.lastSeq() {
		return
	}
	keep := seq - i.trimSeq
	clear(i.locations[keep:])
	i.locations = i.locations[:keep]
	for len(i.epochs) > 0 && i.epochs[len(i.epochs)-1].First > seq {
		i.epochs = i.epochs[:len(i.epochs)-1]
	}
}

// trimTo removes the entries up to seq, which must be at most lastSeq.
func (i *logIndex) trimTo(seq uint64) {
	if seq <= i.trimSeq {
		return
	}
	i.trimEpoch = i.epochOf(seq)
	drop := seq - i.trimSeq
	i.trimSeq = seq
	kept := i.locations[drop:]
	switch {
	case len(kept) == 0:
		i.locations, i.epochs = nil, nil
		return
	case int(drop) >= len(kept):
		// Copy the kept entries, so that a log that was long and became short frees its memory. That is cheap, because
		// at least as many entries are dropped as copied.
		i.locations = append(make([]wal.Location, 0, len(kept)+len(kept)/4+1), kept...)
	default:
		clear(i.locations[:drop])
		i.locations = kept
	}
	first := 0
	for first+1 < len(i.epochs) && i.epochs[first+1].First <= seq+1 {
		first++
	}
	i.epochs = append([]entry.EpochStart(nil), i.epochs[first:]...)
	i.epochs[0].First = seq + 1
}

// reset empties the index. The next entry is seq+1, and epoch is that of seq.
func (i *logIndex) reset(seq uint64, epoch ring.Epoch) {
	*i = logIndex{trimSeq: seq, trimEpoch: epoch}
}
