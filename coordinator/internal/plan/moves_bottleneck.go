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
	minBottleneckMicros = 300_000 // microseconds in each second; a shorter wait does not limit the moves
	// The sync time from which the disk of a node with spare CPU time counts as the cause.
	slowSyncMicros = 10_000
	// A node is busy if it uses busyCPUPercent of its CPU quota, and requestCPUPercent of the quota are not for its moves.
	busyCPUPercent, requestCPUPercent = 70, 50
)

// moveTimes measures how the moves of one node spend their time. The meters count microseconds.
type moveTimes struct {
	rateLimitWait, workTime, receiveWait rateMeter       // workTime: working on snapshots, and pausing after that
	delays                               *kringv1.Delays // the newest report
}

func (t *moveTimes) add(req *kringv1.HeartbeatRequest, now time.Time) {
	t.delays = cmp.Or(req.GetDelays(), t.delays)
	if reported := req.GetMoveTimes(); reported != nil {
		t.rateLimitWait.add(now, reported.GetRateMicros())
		t.workTime.add(now, reported.GetWorkMicros()+reported.GetYieldMicros())
		t.receiveWait.add(now, reported.GetReceiveMicros())
	}
}

// isCPUBusy reports whether the node is short of CPU time because of its requests.
func (t *moveTimes) isCPUBusy() bool {
	return t.delays.GetCpuPercent() >= max(busyCPUPercent, requestCPUPercent+t.delays.GetMovesCpuPercent())
}

// bottleneck is what the moves wait for.
type bottleneck struct {
	kind bottleneckKind
	node ring.NodeID
}

type bottleneckKind uint8

const (
	bottleneckUnknown bottleneckKind = iota // no node reports a snapshot
	bottleneckSlots                         // snapshots hardly run, so the moves wait for their turn
	bottleneckLink
	bottleneckRate
	bottleneckNode // its disk or its processor
)

// findBottleneck returns the longest wait of any node in the last second or two. A joiner also waits for chunks while its senders work or
// pause. So its link counts only if the nodes' own waits together are short, and explain less than half of that. The caller must hold mu.
func (m *Moves) findBottleneck(now time.Time) bottleneck {
	var own, link bottleneck
	var longestOwn, longestLink, allOwn float64
	for _, id := range slices.Sorted(maps.Keys(m.nodes)) {
		t := &m.nodes[id].times
		rate, work, receive := t.rateLimitWait.recentRate(now), t.workTime.recentRate(now), t.receiveWait.recentRate(now)
		allOwn += rate + work
		if rate > longestOwn {
			own, longestOwn = bottleneck{kind: bottleneckRate, node: id}, rate
		}
		if work > longestOwn {
			own, longestOwn = bottleneck{kind: bottleneckNode, node: id}, work
		}
		if receive > longestLink {
			link, longestLink = bottleneck{kind: bottleneckLink, node: id}, receive
		}
	}
	found := own
	switch {
	case longestOwn > minBottleneckMicros || allOwn+longestLink == 0:
	case longestLink <= minBottleneckMicros:
		found = bottleneck{kind: bottleneckSlots}
	case allOwn < longestLink/2:
		found = link
	}
	return found
}

// describeBottleneck returns what limits the moves now, for operators. The caller must hold mu.
func (m *Moves) describeBottleneck() string {
	g, node := &m.throttle, m.bottleneck.node
	if hurrying := m.accounts.firstExpeditedSender(); hurrying != "" {
		return fmt.Sprintf("the disk space of %s, for which its moves hurry", hurrying)
	}
	switch m.bottleneck.kind {
	case bottleneckSlots:
		return "the number of moves at once"
	case bottleneckLink:
		return fmt.Sprintf("the link to %s", node)
	case bottleneckRate:
		switch {
		case g.rateShare == 1:
			return fmt.Sprintf("the rate limit of %s/s (kring rebalance limits)", wording.Size(m.settings.GetNodeBytesPerSecond()))
		case g.congested:
			return fmt.Sprintf("client latency, whose p99 should stay below %v", g.threshold.Round(time.Millisecond))
		}
		return "the slow start beside clients"
	case bottleneckNode:
		switch d := m.nodes[node].times.delays; {
		case d.GetCpuPercent() < busyCPUPercent && d.GetSyncMicros() > slowSyncMicros:
			return fmt.Sprintf("the disk of %s", node)
		case m.hasClients && m.nodes[node].times.isCPUBusy():
			return fmt.Sprintf("%s, which is busy with requests", node)
		}
		return fmt.Sprintf("the processor of %s", node)
	default:
		return ""
	}
}
