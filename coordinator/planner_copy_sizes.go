package coordinator

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/internal/weigh"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	surveyInterval    = 30 * time.Second // applies while copies have to move
	surveyReuseWindow = 5 * time.Second  // operations that start within this time share a survey
	surveyTimeout     = 2 * time.Second  // how long the start of an operation waits for the nodes
	surveyMaxSilence  = time.Second      // an operation does not wait for a node that has been silent for this long
)

// copySizes holds the size and the load of each partition. It is the only source of both. The leader requests a survey in its answers
// to heartbeats, and each primary reports its partitions. A routine survey precedes each sample of the weights.
type copySizes struct {
	mu              sync.Mutex
	latestSurvey    uint64 // 0: none
	fullSurvey      uint64 // the newest survey that is not a routine one
	fullSurveyStart time.Time
	callUnanswered  bool                            // a call has waited for a survey, and got no answer
	nodes           map[ring.NodeID]nodeSurveyState // the nodes that can measure
	changed         chan struct{}                   // closed by the next report; nil: no caller waits

	bytes         map[ring.PartitionID]uint64
	exact         map[ring.PartitionID]bool   // a primary has read the partition, so its size is no guess from the disk
	bytesSnapshot map[ring.PartitionID]uint64 // a copy of bytes for callers; nil: bytes have changed since

	pendingSample      weigh.Sample // has the rates that nodes have reported since routineSurveyStart
	routineSurveyStart time.Time
	routineSurvey      uint64        // the last routine survey; 0: its sample has ended
	sample             *weigh.Sample // the last complete one; never modified
}

type nodeSurveyState struct {
	lastHeartbeat  time.Time
	answeredSurvey uint64
	load           weigh.RequestCounts // the requests since its last rates entered a sample
}

// reset drops everything, because this coordinator no longer leads.
func (s *copySizes) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latestSurvey, s.fullSurvey, s.fullSurveyStart, s.nodes, s.bytes, s.exact, s.bytesSnapshot = 0, 0, time.Time{}, nil, nil, nil, nil
	s.pendingSample, s.routineSurveyStart, s.routineSurvey, s.sample = weigh.Sample{}, time.Time{}, 0, nil
	s.callUnanswered = false
}

// maybeStartFullSurvey starts a full survey, unless the last one is younger than age.
func (s *copySizes) maybeStartFullSurvey(age time.Duration, now time.Time) (survey uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fullSurvey == 0 || now.Sub(s.fullSurveyStart) >= age {
		s.startSurvey(now)
		s.fullSurvey, s.fullSurveyStart = s.latestSurvey, now
	}
	return s.fullSurvey
}

// startSurvey starts a survey. Its number comes from the clock, so that it differs from those of earlier leaders. mu must be held.
func (s *copySizes) startSurvey(now time.Time) {
	s.latestSurvey = max(s.latestSurvey+1, uint64(now.UnixNano()))
	maps.DeleteFunc(s.nodes, func(_ ring.NodeID, n nodeSurveyState) bool { return now.Sub(n.lastHeartbeat) > surveyInterval })
}

// takeSample starts a routine survey if one is due. It returns each sample once: when all members that are not down have answered, and
// at the latest when the next survey is due. Otherwise it returns nil.
func (s *copySizes) takeSample(t *ring.Table, now time.Time) (sample *weigh.Sample) {
	s.mu.Lock()
	defer s.mu.Unlock()
	due := now.Sub(s.routineSurveyStart) >= weigh.SampleInterval
	late := func(m ring.Member) bool {
		return m.State != ring.MemberDown && s.nodes[m.Node].answeredSurvey < s.routineSurvey
	}
	if s.routineSurvey != 0 && len(s.bytes) > 0 && (due || !slices.ContainsFunc(t.Members, late)) {
		sample = s.endSample()
	}
	if due {
		s.startSurvey(now)
		s.pendingSample, s.routineSurveyStart, s.routineSurvey = weigh.NewSample(len(t.Partitions)), now, s.latestSurvey
	}
	return sample
}

// endSample publishes what the nodes have reported. mu must be held.
func (s *copySizes) endSample() *weigh.Sample {
	sample := s.pendingSample
	s.pendingSample, s.routineSurvey = weigh.NewSample(len(sample.Load)), 0
	size := newSizeEstimator(s.bytes, nil)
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

// recordHeartbeat takes the sizes from a node's heartbeat. It returns the survey that the node has yet to answer; 0: none.
func (s *copySizes) recordHeartbeat(t *ring.Table, id ring.NodeID, reported *kringv1.CopySizes, now time.Time) (survey uint64, routine bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if reported == nil {
		delete(s.nodes, id)
		return 0, false
	}
	if s.nodes == nil {
		s.nodes, s.bytes, s.exact = map[ring.NodeID]nodeSurveyState{}, map[ring.PartitionID]uint64{}, map[ring.PartitionID]bool{}
	}
	n := s.nodes[id]
	n.lastHeartbeat = now
	if reported.GetSurvey() > n.answeredSurvey && reported.GetSurvey() <= s.latestSurvey {
		n.answeredSurvey = reported.GetSurvey()
		s.storeSizes(t, reported)
		if s.pendingSample.Load != nil {
			n.load.Add(id, reported, &s.pendingSample, s.routineSurveyStart, now)
		}
	}
	s.nodes[id] = n
	if n.answeredSurvey == s.latestSurvey {
		return 0, false
	}
	return s.latestSurvey, n.answeredSurvey >= s.fullSurvey
}

// storeSizes stores a report. A guess never replaces a size that an earlier primary has read, so a handover changes no size. mu must be held.
func (s *copySizes) storeSizes(t *ring.Table, reported *kringv1.CopySizes) {
	each := func(ids []uint32, values []uint64, f func(ring.PartitionID, uint64)) {
		for i, id := range ids[:min(len(ids), len(values))] {
			if int(id) < len(t.Partitions) {
				f(ring.PartitionID(id), values[i])
			}
		}
	}
	set := func(id ring.PartitionID, bytes uint64) {
		if old, known := s.bytes[id]; !known || old != bytes {
			s.bytes[id], s.bytesSnapshot = bytes, nil
		}
	}
	each(reported.GetPartitions(), reported.GetBytes(), func(id ring.PartitionID, bytes uint64) { set(id, bytes); s.exact[id] = true })
	each(reported.GetUnreadPartitions(), reported.GetUnreadBytes(), func(id ring.PartitionID, bytes uint64) {
		if !s.exact[id] {
			set(id, bytes)
		}
	})
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// canReuseSurvey reports whether a call must use the last full survey, because waiting for another would do harm:
//   - While the second of two drains waited, the first would move copies to its node.
//   - The retry of a call that ran out of time would run out of time again.
func (s *copySizes) canReuseSurvey(othersOpen bool, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return (othersOpen || s.callUnanswered) && s.fullSurvey != 0 && now.Sub(s.fullSurveyStart) < surveyReuseWindow
}

// endCall records the end of a call that began with surveyAndWait.
func (s *copySizes) endCall(ctx context.Context) {
	if ctx.Err() == nil {
		s.setCallUnanswered(false)
	}
}

func (s *copySizes) setCallUnanswered(unanswered bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.callUnanswered = unanswered
}

// surveyAndWait starts a survey and waits for the nodes, at most for surveyTimeout. Late nodes keep their earlier sizes.
func (s *copySizes) surveyAndWait(ctx context.Context, othersOpen bool) {
	now := time.Now()
	if s.canReuseSurvey(othersOpen, now) {
		return
	}
	wait := surveyTimeout
	if deadline, ok := ctx.Deadline(); ok { // the operation must still be planned and answered
		wait = min(wait, deadline.Sub(now)*2/3)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	// A caller that leaves early, as with Ctrl-C, does not retry, and its survey is incomplete.
	defer func() { s.setCallUnanswered(!errors.Is(ctx.Err(), context.Canceled)) }()
	survey := s.maybeStartFullSurvey(0, now)
	for changed := s.nextReportIfPending(survey, now); changed != nil; changed = s.nextReportIfPending(survey, now) {
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// nextReportIfPending returns nil if all nodes that were alive at begun have answered the survey. Otherwise it returns a channel that
// the next report closes.
func (s *copySizes) nextReportIfPending(survey uint64, begun time.Time) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.nodes {
		if n.answeredSurvey < survey && begun.Sub(n.lastHeartbeat) < surveyMaxSilence {
			if s.changed == nil {
				s.changed = make(chan struct{})
			}
			return s.changed
		}
	}
	return nil
}

// measuredSizes returns the reported sizes. The result must not be modified.
func (s *copySizes) measuredSizes() map[ring.PartitionID]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bytesSnapshot == nil {
		s.bytesSnapshot = maps.Clone(s.bytes)
	}
	return s.bytesSnapshot
}

// estimator returns a function that estimates the size of one copy of a partition. If no primary has measured the partition,
// that is the mean of the measured ones. Without any, it is the result of onDisk.
func (s *copySizes) estimator(onDisk func() uint64) func(ring.PartitionID) uint64 {
	return newSizeEstimator(s.measuredSizes(), onDisk)
}

func newSizeEstimator(measured map[ring.PartitionID]uint64, onDisk func() uint64) func(ring.PartitionID) uint64 {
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

// meanCopyOnDisk returns the disk space of the nodes without their logs, divided by their copies. It is the
// estimate until a survey has ended.
func (h *heartbeatTracker) meanCopyOnDisk() uint64 {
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
