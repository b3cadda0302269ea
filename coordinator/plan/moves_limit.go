package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	limitingMicros = 300_000 // of a second; a shorter wait does not limit the moves
	slowSyncMicros = 10_000  // from which the disk of a node with spare CPU time counts as the cause
	busyPercent    = 70      // of its cores, from which a node is busy
)

// moveTimes measures how the moves of one node spend their time. The meters count microseconds.
type moveTimes struct {
	rate, own, receive meter           // own: working on snapshots, and pausing after that
	delays             *kringv1.Delays // the newest report
}

func (t *moveTimes) add(req *kringv1.HeartbeatRequest, now time.Time) {
	t.delays = cmp.Or(req.GetDelays(), t.delays)
	if told := req.GetMoveTimes(); told != nil {
		t.rate.add(now, told.GetRateMicros())
		t.own.add(now, told.GetWorkMicros()+told.GetYieldMicros())
		t.receive.add(now, told.GetReceiveMicros())
	}
}

// limit is what the moves wait for.
type limit struct {
	kind limitKind
	node ring.NodeID
	busy bool // a node that works for moves is busy
}

type limitKind uint8

const (
	limitUnknown limitKind = iota // no node reports a snapshot
	limitPlaces                   // snapshots hardly run, so the moves wait for their turn
	limitLink
	limitRate
	limitNode // its disk or its processor
)

// findLimit returns the longest wait of any node in the last second or two. A joiner also waits for chunks while its sender pauses, so
// its link counts only if no node has a wait of its own. The caller must hold mu.
func (m *Moves) findLimit(now time.Time) (found limit) {
	var longest float64
	for _, id := range slices.Sorted(maps.Keys(m.nodes)) {
		t := &m.nodes[id].times
		for kind, waits := range [...]*meter{limitLink: &t.receive, limitRate: &t.rate, limitNode: &t.own} {
			if waits == nil || waits.lately(now) == 0 {
				continue
			}
			found.kind, found.busy = max(found.kind, limitPlaces), found.busy || t.delays.GetCpuPercent() >= busyPercent
			wait, own, ownFound := waits.lately(now), limitKind(kind) > limitLink, found.kind > limitLink
			if wait > limitingMicros && (own && !ownFound || own == ownFound && wait > longest) {
				found.kind, found.node, longest = limitKind(kind), id, wait
			}
		}
	}
	return found
}

// limitedBy returns what limits the moves now, for operators. The caller must hold mu.
func (m *Moves) limitedBy() string {
	g, node := &m.throttle, m.limit.node
	switch m.limit.kind {
	case limitPlaces:
		return "the number of moves at once"
	case limitLink:
		return fmt.Sprintf("the link to %s", node)
	case limitRate:
		switch {
		case g.share == 1:
			return fmt.Sprintf("the rate limit of %s/s (kring rebalance limits)", wording.Size(m.settings.GetNodeBytesPerSecond()))
		case g.creeping:
			return fmt.Sprintf("client latency, whose p99 should stay below %v", g.threshold.Round(time.Millisecond))
		}
		return "the slow start beside clients"
	case limitNode:
		switch d := m.nodes[node].times.delays; {
		case d.GetCpuPercent() < busyPercent && d.GetSyncMicros() > slowSyncMicros:
			return fmt.Sprintf("the disk of %s", node)
		case g.watching:
			return fmt.Sprintf("%s, which is busy with requests", node)
		}
		return fmt.Sprintf("the processor of %s", node)
	default:
		return ""
	}
}
