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
	// A node is busy if it uses busyPercent of its CPU quota, and requestsPercent of the quota are not for its moves.
	busyPercent, requestsPercent = 70, 50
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

// busy reports whether the node is short of CPU time because of its requests.
func (t *moveTimes) busy() bool {
	return t.delays.GetCpuPercent() >= max(busyPercent, requestsPercent+t.delays.GetMovesCpuPercent())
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
	limitSlots                    // snapshots hardly run, so the moves wait for their turn
	limitLink
	limitRate
	limitNode // its disk or its processor
)

// findLimit returns the longest wait of any node in the last second or two. A joiner also waits for chunks while its senders work or
// pause. So its link counts only if the nodes' own waits together are short, and explain less than half of that. The caller must hold mu.
func (m *Moves) findLimit(now time.Time) limit {
	var own, link limit
	var longestOwn, longestLink, allOwn float64
	busy := false
	for _, id := range slices.Sorted(maps.Keys(m.nodes)) {
		t := &m.nodes[id].times
		rate, work, receive := t.rate.lately(now), t.own.lately(now), t.receive.lately(now)
		allOwn, busy = allOwn+rate+work, busy || rate+work+receive > 0 && t.busy()
		if rate > longestOwn {
			own, longestOwn = limit{kind: limitRate, node: id}, rate
		}
		if work > longestOwn {
			own, longestOwn = limit{kind: limitNode, node: id}, work
		}
		if receive > longestLink {
			link, longestLink = limit{kind: limitLink, node: id}, receive
		}
	}
	found := own
	switch {
	case longestOwn > limitingMicros || allOwn+longestLink == 0:
	case longestLink <= limitingMicros:
		found = limit{kind: limitSlots}
	case allOwn < longestLink/2:
		found = link
	}
	found.busy = busy
	return found
}

// limitedBy returns what limits the moves now, for operators. The caller must hold mu.
func (m *Moves) limitedBy() string {
	g, node := &m.throttle, m.limit.node
	if hurrying := m.accounts.hurrying(); hurrying != "" {
		return fmt.Sprintf("the disk space of %s, for which its moves hurry", hurrying)
	}
	switch m.limit.kind {
	case limitSlots:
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
		case g.watching && m.nodes[node].times.busy():
			return fmt.Sprintf("%s, which is busy with requests", node)
		}
		return fmt.Sprintf("the processor of %s", node)
	default:
		return ""
	}
}
