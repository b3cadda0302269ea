package coordinator

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/internal/weigh"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	surveyEvery   = 30 * time.Second // while copies have to move
	surveyRecent  = 5 * time.Second  // operations that start within this time share a survey
	surveyTimeout = 2 * time.Second  // how long the start of an operation waits for the nodes
	surveySilence = time.Second      // it does not wait for a node that has been silent for this long
)

// copySizes holds the size and the load of each partition. It is the only source of both. The leader requests a survey in its answers
// to heartbeats, and each primary reports its partitions. From ring.WeightLevel on, a routine survey precedes each sample of the
// weights. Below it, the leader requests one only for moves, because it costs older nodes much more.
type copySizes struct {
	mu       sync.Mutex
	survey   uint64                   // the newest; 0: none
	thorough uint64                   // the newest that is no routine
	begun    time.Time                // of that one
	nodes    map[ring.NodeID]surveyed // those that can measure
	changed  chan struct{}            // closed by the next report; nil: no caller waits

	bytes  map[ring.PartitionID]uint64
	read   map[ring.PartitionID]bool   // a primary has read the partition, so its size is no guess from the disk
	shared map[ring.PartitionID]uint64 // a copy of bytes for callers; nil: bytes have changed since

	gathering weigh.Sample  // with the rates that nodes have reported since gathered
	gathered  time.Time     // when the last routine survey began
	routine   uint64        // that survey; 0: its sample has ended
	sample    *weigh.Sample // the last complete one; never modified
}

type surveyed struct {
	heard    time.Time
	answered uint64       // survey
	load     weigh.Counts // since its last rates entered a sample
}

// forget drops everything, because this coordinator no longer leads.
func (s *copySizes) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.survey, s.thorough, s.begun, s.nodes, s.bytes, s.read, s.shared = 0, 0, time.Time{}, nil, nil, nil, nil
	s.gathering, s.gathered, s.routine, s.sample = weigh.Sample{}, time.Time{}, 0, nil
}

// begin starts a thorough survey, unless the last one is younger than age.
func (s *copySizes) begin(age time.Duration, now time.Time) (survey uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.thorough == 0 || now.Sub(s.begun) >= age {
		s.next(now)
		s.thorough, s.begun = s.survey, now
	}
	return s.thorough
}

// next starts a survey. Its number comes from the clock, so that it differs from those of earlier leaders. mu must be held.
func (s *copySizes) next(now time.Time) {
	s.survey = max(s.survey+1, uint64(now.UnixNano()))
	maps.DeleteFunc(s.nodes, func(_ ring.NodeID, n surveyed) bool { return now.Sub(n.heard) > surveyEvery })
}

// takeSample starts a routine survey if one is due. It returns each sample once: when all members that are not down have answered, and
// at the latest when the next survey is due. Otherwise it returns nil.
func (s *copySizes) takeSample(t *ring.Table, now time.Time) (sample *weigh.Sample) {
	s.mu.Lock()
	defer s.mu.Unlock()
	due := now.Sub(s.gathered) >= weigh.SampleEvery
	late := func(m ring.Member) bool { return m.State != ring.MemberDown && s.nodes[m.Node].answered < s.routine }
	if s.routine != 0 && len(s.bytes) > 0 && (due || !slices.ContainsFunc(t.Members, late)) {
		sample = s.endSample()
	}
	if due {
		s.next(now)
		s.gathering, s.gathered, s.routine = weigh.NewSample(len(t.Partitions)), now, s.survey
	}
	return sample
}

// endSample publishes what the nodes have reported. mu must be held.
func (s *copySizes) endSample() *weigh.Sample {
	sample := s.gathering
	s.gathering, s.routine = weigh.NewSample(len(sample.Load)), 0
	size := sizeIn(s.bytes, nil)
	for i := range sample.Bytes {
		sample.Bytes[i] = float64(size(ring.PartitionID(i)))
	}
	s.sample = &sample
	return s.sample
}

// lastSample returns the last result of takeSample; nil: there is none.
func (s *copySizes) lastSample() *weigh.Sample {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sample
}

// heard takes the sizes from a node's heartbeat. It returns the survey that the node has yet to answer; 0: none.
func (s *copySizes) heard(t *ring.Table, id ring.NodeID, told *kringv1.CopySizes, now time.Time) (survey uint64, routine bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if told == nil {
		delete(s.nodes, id)
		return 0, false
	}
	if s.nodes == nil {
		s.nodes, s.bytes, s.read = map[ring.NodeID]surveyed{}, map[ring.PartitionID]uint64{}, map[ring.PartitionID]bool{}
	}
	n := s.nodes[id]
	n.heard = now
	if told.GetSurvey() > n.answered && told.GetSurvey() <= s.survey {
		n.answered = told.GetSurvey()
		s.take(t, told)
		if s.gathering.Load != nil {
			n.load.Add(id, told, &s.gathering, s.gathered, now)
		}
	}
	s.nodes[id] = n
	if n.answered == s.survey {
		return 0, false
	}
	return s.survey, n.answered >= s.thorough
}

// take stores a report. A guess never replaces a size that an earlier primary has read, so a handover changes no size. mu must be held.
func (s *copySizes) take(t *ring.Table, told *kringv1.CopySizes) {
	each := func(ids []uint32, values []uint64, f func(ring.PartitionID, uint64)) {
		for i, id := range ids[:min(len(ids), len(values))] {
			if int(id) < len(t.Partitions) {
				f(ring.PartitionID(id), values[i])
			}
		}
	}
	set := func(id ring.PartitionID, bytes uint64) {
		if old, known := s.bytes[id]; !known || old != bytes {
			s.bytes[id], s.shared = bytes, nil
		}
	}
	each(told.GetPartitions(), told.GetBytes(), func(id ring.PartitionID, bytes uint64) { set(id, bytes); s.read[id] = true })
	each(told.GetUnreadPartitions(), told.GetUnreadBytes(), func(id ring.PartitionID, bytes uint64) {
		if !s.read[id] {
			set(id, bytes)
		}
	})
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// younger reports whether the last thorough survey began less than age ago.
func (s *copySizes) younger(age time.Duration, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.thorough != 0 && now.Sub(s.begun) < age
}

// refresh starts a survey and waits for the nodes, at most for surveyTimeout. Late nodes keep their earlier sizes.
//
// If another operation is open, a recent survey is enough. While the second of two drains waited, the first would move copies
// to its node.
func (s *copySizes) refresh(ctx context.Context, othersOpen bool) {
	now := time.Now()
	if othersOpen && s.younger(surveyRecent, now) {
		return
	}
	wait := surveyTimeout
	if deadline, ok := ctx.Deadline(); ok { // the operation must still be planned and answered
		wait = min(wait, deadline.Sub(now)*2/3)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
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
	if s.shared == nil {
		s.shared = maps.Clone(s.bytes)
	}
	return s.shared
}

// estimator returns a function that estimates the size of one copy of a partition. If no primary has measured the partition,
// that is the mean of the measured ones. Without any, it is the result of onDisk.
func (s *copySizes) estimator(onDisk func() uint64) func(ring.PartitionID) uint64 {
	return sizeIn(s.measured(), onDisk)
}

func sizeIn(measured map[ring.PartitionID]uint64, onDisk func() uint64) func(ring.PartitionID) uint64 {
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
