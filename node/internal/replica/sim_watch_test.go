package replica

import (
	"bytes"
	"math/rand/v2"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// simWatch is a position in one partition. It resumes at any node, in sync or not, in the middle of any fault. Whatever
// it gets must be the next committed entry. It has its own random numbers and changes nothing, so runs are the same with
// and without it.
type simWatch struct {
	rnd  *rand.Rand
	seqs map[ring.PartitionID]uint64
}

// watchEvery is the average number of events between two reads.
const watchEvery = 32

func (s *simWatch) step(w *world) {
	// Ablations of other rules must be noticed by other checks.
	if w.without != nil && w.without.history == nil || s.rnd.IntN(watchEvery) != 0 {
		return
	}
	n, id := w.nodes[s.rnd.IntN(len(w.nodes))], ring.PartitionID(s.rnd.IntN(w.profile.partitions))
	log, at := n.disk.logs[id], s.seqs[id]
	if !n.up || log == nil {
		return
	}
	history := entry.History{Trim: log.trim, Applied: n.disk.state[id].applied, Last: log.last()}
	if w.without != nil {
		w.without.history(&history, at)
	}
	through, ok := history.After(at)
	if !ok && at < history.Applied {
		w.saw(sawReset)
		s.seqs[id] = history.Applied
	}
	if through == at {
		return
	}
	for _, b := range log.entries[at:through] {
		if b == nil {
			continue
		}
		at++
		if !s.committed(w, id, at, b) {
			w.fail("partition %d: a watch at %d gets something other than the next committed entry from %v", id, at-1, n.replica)
		}
		w.saw(sawWatched)
	}
	s.seqs[id] = through
	if at != through {
		w.fail("partition %d: a watch skips %d entries up to %d at %v", id, through-at, through, n.replica)
	}
}

// committed reports whether b was committed as entry seq, before or after an override.
func (s *simWatch) committed(w *world, id ring.PartitionID, seq uint64, b []byte) bool {
	for _, era := range w.ghost.eras[id] {
		if bytes.Equal(era.committed[seq], b) {
			return true
		}
	}
	return false
}
