package coordinator

import (
	"context"
	"maps"
	"sync"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	surveyEvery    = 30 * time.Second // while copies have to move
	surveyRecent   = 5 * time.Second  // operations that start within this time share a survey
	surveyPatience = 2 * time.Second  // how long the start of an operation waits for the nodes
	surveySilence  = time.Second      // it does not wait for a node that has been silent for this long
)

// copySizes holds the size of each partition, for estimates. Measuring costs the nodes some work, so they do it only for a
// survey. The leader requests one in its answers to heartbeats, and each primary reports its partitions.
type copySizes struct {
	mu      sync.Mutex
	survey  uint64 // the newest; 0: none
	begun   time.Time
	nodes   map[ring.NodeID]surveyed    // those that can measure
	bytes   map[ring.PartitionID]uint64 // replaced, never modified
	changed chan struct{}               // closed by the next report; nil: no caller waits
}

type surveyed struct {
	heard    time.Time
	answered uint64 // survey
}

// forget drops everything, because this coordinator no longer leads.
func (s *copySizes) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.survey, s.begun, s.nodes, s.bytes = 0, time.Time{}, nil, nil
}

// begin starts a survey, unless the last one is younger than age. Its number comes from the clock, so that it differs from
// those of earlier leaders.
func (s *copySizes) begin(age time.Duration, now time.Time) (survey uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.survey == 0 || now.Sub(s.begun) >= age {
		s.survey, s.begun = max(s.survey+1, uint64(now.UnixNano())), now
		maps.DeleteFunc(s.nodes, func(_ ring.NodeID, n surveyed) bool { return now.Sub(n.heard) > surveyEvery })
	}
	return s.survey
}

// heard takes the sizes from a node's heartbeat. It returns the survey that the node has yet to answer; 0: none.
func (s *copySizes) heard(t *ring.Table, id ring.NodeID, told *kringv1.CopySizes, now time.Time) (survey uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if told == nil {
		delete(s.nodes, id)
		return 0
	}
	if s.nodes == nil {
		s.nodes = map[ring.NodeID]surveyed{}
	}
	n := surveyed{heard: now, answered: s.nodes[id].answered}
	if told.GetSurvey() > n.answered && told.GetSurvey() <= s.survey {
		n.answered = told.GetSurvey()
		s.take(t, told)
	}
	s.nodes[id] = n
	if n.answered == s.survey {
		return 0
	}
	return s.survey
}

// take stores reported sizes. mu must be held.
func (s *copySizes) take(t *ring.Table, told *kringv1.CopySizes) {
	next := make(map[ring.PartitionID]uint64, len(s.bytes))
	maps.Copy(next, s.bytes)
	for i, id := range told.GetPartitions() {
		if i < len(told.GetBytes()) && int(id) < len(t.Partitions) {
			next[ring.PartitionID(id)] = told.GetBytes()[i]
		}
	}
	s.bytes = next
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// younger reports whether the last survey began less than age ago.
func (s *copySizes) younger(age time.Duration, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.survey != 0 && now.Sub(s.begun) < age
}

// refresh starts a survey and waits for the nodes, at most for surveyPatience. Late nodes keep their earlier sizes.
//
// If another operation is open, a recent survey is enough. While the second of two drains waited, the first would move copies
// to its node.
func (s *copySizes) refresh(ctx context.Context, othersOpen bool) {
	now := time.Now()
	if othersOpen && s.younger(surveyRecent, now) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, surveyPatience)
	defer cancel()
	survey := s.begin(0, now)
	for changed := s.awaited(survey, now); changed != nil; changed = s.awaited(survey, now) {
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// awaited returns nil if all nodes that were alive at begun have answered the survey. Otherwise it returns a channel that
// the next report closes.
func (s *copySizes) awaited(survey uint64, begun time.Time) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.nodes {
		if n.answered < survey && begun.Sub(n.heard) < surveySilence {
			if s.changed == nil {
				s.changed = make(chan struct{})
			}
			return s.changed
		}
	}
	return nil
}

// measured returns the reported sizes. The result must not be modified.
func (s *copySizes) measured() map[ring.PartitionID]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}

// estimator returns a function that estimates the size of one copy of a partition. If no primary has measured the partition,
// that is the mean of the measured ones. Without any, it is the result of onDisk.
func (s *copySizes) estimator(onDisk func() uint64) func(ring.PartitionID) uint64 {
	measured := s.measured()
	usual := sync.OnceValue(func() uint64 {
		if len(measured) == 0 {
			return onDisk()
		}
		var sum uint64
		for _, bytes := range measured {
			sum += bytes
		}
		return sum / uint64(len(measured))
	})
	return func(id ring.PartitionID) uint64 {
		if bytes, ok := measured[id]; ok {
			return bytes
		}
		return usual()
	}
}

// meanCopyOnDisk returns the disk space of the nodes without their logs, divided by their copies. Nodes of older releases
// report nothing better.
func (h *heartbeats) meanCopyOnDisk() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	var bytes, copies uint64
	for id := range h.nodes {
		if l := h.nodes[id].load; l.GetPartitionsHeld() > 0 {
			bytes += l.GetBytesOnDisk() - min(l.GetBytesOnDisk(), l.GetLogBytes())
			copies += uint64(l.GetPartitionsHeld())
		}
	}
	return bytes / max(copies, 1)
}
