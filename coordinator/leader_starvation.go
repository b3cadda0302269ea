package coordinator

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/internal/stall"
	"github.com/kringdb/kring/ring"
)

// A coordinator that gets too little CPU time reads heartbeats late, and takes its own delay for the silence of the nodes. So it
// waits longer before it declares a node failed. If another coordinator is healthy, it hands over the leadership.

const (
	stallWindow = 5 * time.Second
	// Timers that are later than starvationThreshold on average show a lack of CPU time. A process with work to do is then delayed many
	// times longer than a timer.
	starvationThreshold   = 10 * time.Millisecond
	starvationGraceFactor = 15
	maxStarvationGrace    = 2 * time.Second
	// minStallDuration is the shortest delay of a timer that counts as a pause of the process.
	minStallDuration = 50 * time.Millisecond

	// A leader steps down if its timers are later than stepDownLagThreshold on average, and stepDownFactor times later than those of
	// another coordinator. That must last for stepDownAfter, with a stall in each maxStallGap. On a machine that all coordinators
	// share, each of them is the worst one for a moment.
	stepDownLagThreshold = 25 * time.Millisecond
	stepDownFactor       = 8
	stepDownAfter        = 8 * time.Second
	maxStallGap          = 2500 * time.Millisecond
	// stallReportWindow is the time over which a coordinator reports its stalls to the leader.
	stallReportWindow = 12 * time.Second
)

// starvationGrace returns the silence that this leader excuses now, because it or most nodes lack CPU time. h.mu must be held.
func (h *heartbeatTracker) starvationGrace(t *ring.Table, now time.Time) time.Duration {
	var ofNodes []time.Duration
	for i := range t.Members {
		if m := &t.Members[i]; h.heardWithin(m, stallWindow, now) {
			ofNodes = append(ofNodes, h.nodes[m.Node].timerLag)
		}
	}
	late := h.stallMeter.MeanLag(stallWindow, now)
	if len(ofNodes) > 0 {
		slices.Sort(ofNodes)
		late = max(late, ofNodes[(len(ofNodes)-1)/2])
	}
	if late < starvationThreshold {
		return 0
	}
	return min(starvationGraceFactor*late, maxStarvationGrace)
}

// adjustedSilence returns the silence of m that a lack of CPU time cannot explain. h.mu must be held.
func (h *heartbeatTracker) adjustedSilence(m *ring.Member, silence, grace time.Duration, now time.Time) time.Duration {
	from := h.listeningSince
	if b, ok := h.nodes[m.Node]; ok && b.bootCount == m.Boot && b.receivedAt.After(from) {
		from = b.receivedAt
	}
	paused, _ := h.stallMeter.TotalStalls(minStallDuration, now.Sub(from), now)
	return max(min(silence, now.Sub(from)-paused)-grace, 0)
}

// exitedNodes returns the nodes whose address refuses connections, according to a node that was heard recently. Their process has ended,
// which no lack of CPU time explains. h.mu must be held.
func (h *heartbeatTracker) exitedNodes(t *ring.Table, now time.Time) map[ring.NodeID]bool {
	ended := map[ring.NodeID]bool{}
	for i := range t.Members {
		if m := &t.Members[i]; h.heardWithin(m, h.silentAfter, now) {
			for _, id := range h.nodes[m.Node].refusingPeers {
				ended[ring.NodeID(id)] = true
			}
		}
	}
	return ended
}

// starvationDetector follows whether the leader is much worse off than another coordinator.
type starvationDetector struct{ starvedSince time.Time } // zero: it is not

// shouldStepDown reports whether the leader should step down now. best is the lowest lateness of a coordinator that could lead; 0: there is none.
func (s *starvationDetector) shouldStepDown(m *stall.Meter, best time.Duration, now time.Time) bool {
	_, stalls := m.TotalStalls(minStallDuration, maxStallGap, now)
	switch {
	case best == 0 || stalls == 0 || m.MeanLag(stallWindow, now) < max(stepDownLagThreshold, stepDownFactor*best):
		s.starvedSince = time.Time{}
	case s.starvedSince.IsZero():
		s.starvedSince = now
	case now.Sub(s.starvedSince) >= stepDownAfter:
		s.starvedSince = time.Time{}
		return true
	}
	return false
}

// stepDownIfStarved hands the leadership to a coordinator that is healthy, if this one is not.
func (l *leader) stepDownIfStarved(now time.Time) error {
	own := l.heartbeats.stallMeter.MeanLag(stallWindow, now)
	if own < stepDownLagThreshold || l.fsm.sidelining().GetOff() {
		l.starvation = starvationDetector{}
		return nil
	}
	servers, err := l.consensus.Servers()
	if err != nil {
		return err
	}
	var successor raft.Server
	var best time.Duration
	for _, s := range servers {
		found, alive := l.peerStatus(string(s.ID))
		late := time.Duration(found.state.GetStallMicros()) * time.Microsecond
		if alive && s.Suffrage == raft.Voter && !found.lagging && late > 0 && (best == 0 || late < best) {
			successor, best = s, late
		}
	}
	if !l.starvation.shouldStepDown(&l.heartbeats.stallMeter, best, now) {
		return nil
	}
	l.cfg.Logger.Warn("this coordinator lacks CPU time or pauses, so it hands over the leadership", "to", successor.ID, "timers_late", own)
	return l.consensus.TransferLeadershipTo(successor)
}
