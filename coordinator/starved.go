package coordinator

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/internal/stall"
	"github.com/kringdb/kring/ring"
)

// A coordinator that gets too little CPU time reads heartbeats late, and takes its own delay for the silence of the nodes. So it
// waits longer before it declares a node failed. If another coordinator is well, it hands over the leadership.

const (
	stallWindow = 5 * time.Second
	// Timers that are later than starvedAbove on average show a lack of CPU time. A process with work to do is then delayed many
	// times longer than a timer.
	starvedAbove = 10 * time.Millisecond
	graceFactor  = 15
	maxGrace     = 2 * time.Second
	// leastStall is the shortest delay of a timer that counts as a pause of the process.
	leastStall = 50 * time.Millisecond

	// A leader steps down if its timers are later than stepDownAbove on average, and stepDownFactor times later than those of
	// another coordinator. That must last for stepDownAfter, with a stall in each stallsApart. On a machine that all coordinators
	// share, each of them is the worst one for a moment.
	stepDownAbove  = 25 * time.Millisecond
	stepDownFactor = 8
	stepDownAfter  = 8 * time.Second
	stallsApart    = 2500 * time.Millisecond
	// reportedWindow is the time over which a coordinator reports its stalls to the leader.
	reportedWindow = 12 * time.Second
)

// grace returns the silence that this leader excuses now, because it or most nodes lack CPU time. h.mu must be held.
func (h *heartbeats) grace(t *ring.Table, now time.Time) time.Duration {
	var ofNodes []time.Duration
	for i := range t.Members {
		if m := &t.Members[i]; h.heardWithin(m, stallWindow, now) {
			ofNodes = append(ofNodes, h.nodes[m.Node].stall)
		}
	}
	late := h.stalls.Mean(stallWindow, now)
	if len(ofNodes) > 0 {
		slices.Sort(ofNodes)
		late = max(late, ofNodes[(len(ofNodes)-1)/2])
	}
	if late < starvedAbove {
		return 0
	}
	return min(graceFactor*late, maxGrace)
}

// excused returns the silence of m that a lack of CPU time cannot explain. h.mu must be held.
func (h *heartbeats) excused(m *ring.Member, silence, grace time.Duration, now time.Time) time.Duration {
	from := h.since
	if b, ok := h.nodes[m.Node]; ok && b.boot == m.Boot && b.at.After(from) {
		from = b.at
	}
	paused, _ := h.stalls.Total(leastStall, now.Sub(from), now)
	return max(min(silence, now.Sub(from)-paused)-grace, 0)
}

// ended returns the nodes whose address refuses connections, according to a node that was heard recently. Their process has ended,
// which no lack of CPU time explains. h.mu must be held.
func (h *heartbeats) ended(t *ring.Table, now time.Time) map[ring.NodeID]bool {
	ended := map[ring.NodeID]bool{}
	for i := range t.Members {
		if m := &t.Members[i]; h.heardWithin(m, h.silentAfter, now) {
			for _, id := range h.nodes[m.Node].refusing {
				ended[ring.NodeID(id)] = true
			}
		}
	}
	return ended
}

// starvation follows whether the leader is much worse off than another coordinator.
type starvation struct{ since time.Time } // zero: it is not

// due reports whether the leader should step down now. best is the lowest lateness of a coordinator that could lead; 0: there is none.
func (s *starvation) due(m *stall.Meter, best time.Duration, now time.Time) bool {
	_, stalls := m.Total(leastStall, stallsApart, now)
	switch {
	case best == 0 || stalls == 0 || m.Mean(stallWindow, now) < max(stepDownAbove, stepDownFactor*best):
		s.since = time.Time{}
	case s.since.IsZero():
		s.since = now
	case now.Sub(s.since) >= stepDownAfter:
		s.since = time.Time{}
		return true
	}
	return false
}

// stepDownIfStarved hands the leadership to a coordinator that is well, if this one is not.
func (l *leader) stepDownIfStarved(now time.Time) error {
	own := l.beats.stalls.Mean(stallWindow, now)
	if own < stepDownAbove || l.machine.sidelining().GetOff() {
		l.starvation = starvation{}
		return nil
	}
	servers, err := l.consensus.Servers()
	if err != nil {
		return err
	}
	var heir raft.Server
	var best time.Duration
	for _, s := range servers {
		found, alive := l.colleague(string(s.ID))
		late := time.Duration(found.state.GetStallMicros()) * time.Microsecond
		if alive && s.Suffrage == raft.Voter && !found.behind && late > 0 && (best == 0 || late < best) {
			heir, best = s, late
		}
	}
	if !l.starvation.due(&l.beats.stalls, best, now) {
		return nil
	}
	l.cfg.Logger.Warn("this coordinator lacks CPU time or pauses, so it hands over the leadership", "to", heir.ID, "timers_late", own)
	return l.consensus.TransferLeadershipTo(heir)
}
