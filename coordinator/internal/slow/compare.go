package slow

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/ring"
)

// The causes of a sideline.
const (
	CauseOperator = "operator"
	causeDisk     = "disk"
	causeCPU      = "cpu"
	causeNetwork  = "network"
	causeFailures = "failures"
)

// threshold is how much longer than for its other peers a node must wait for a slow one: both by a time and by a factor. So neither
// racks that are a few milliseconds apart nor a cluster that is slow as a whole reach it.
type threshold struct{ floor, factor float64 } // floor in microseconds

func (t threshold) limitFor(usual float64) float64 { return t.floor + t.factor*usual }

var (
	defaultThreshold = threshold{floor: 15_000, factor: 4}
	// A node that has more copies than the others, receives copies, compacts, or works for a backup is expected to be slower.
	busyThreshold = threshold{floor: 75_000, factor: 4}
	// A sidelined node has less work, so it must stay below a lower threshold to count as healthy.
	recoveryThreshold = threshold{floor: 10_000, factor: 3}
)

// window says in how many of the last reports a node must be over the threshold.
type window struct{ reports, minExceeding int }

var (
	// The first window finds lasting slowness within seconds. The second one finds rarer pauses.
	slowWindows    = []window{{reports: 8, minExceeding: 3}, {reports: maxReports, minExceeding: 8}}
	recoveryWindow = window{reports: 15, minExceeding: 2}
)

const (
	// A node is an observer if it has measured the peer in its recent reports.
	recentReports = 8
	// The latest reports describe the present.
	latestReports = 3
	// A node with overloadFactor times the work of the others that uses saturatedCPUPercent of its cores is
	// overloaded, not unhealthy. If it were sidelined, its work would overload the next node.
	overloadFactor      = 1.25
	saturatedCPUPercent = 60
	// requestRateSmoothing is added to the requests a second of each node, because small numbers differ by chance.
	requestRateSmoothing = 200
)

// slowObservation is the statement of one observer that a node is slow. The times are in microseconds, without
// distances.
type slowObservation struct {
	delay, baseline float64
	crossZone       bool // a distance was subtracted from delay
	shared          bool // the observer has repeatedly waited a similar time for another peer
}

// comparePeerDelays compares the delays of a node with those of the observer's other peers. measured is false if the observer
// cannot tell. A node is over the threshold only while its newest reports are, so old evidence alone decides nothing.
// far is the part of the delays that the node's distance explains.
func (r *nodeReports) comparePeerDelays(of *series, far float64, node ring.NodeID, s signal, b threshold, win window) (c *slowObservation, measured bool) {
	if of.mean(recentReports, false) == 0 {
		return nil, false
	}
	if of.countAtLeast(latestReports, far+b.floor) == 0 {
		return nil, len(r.peers) > 1
	}
	var others []float64
	for id, p := range r.peers {
		if id != node && p.bySignal[s].countAtLeast(latestReports, 1) > 0 { // the delays of a node that has failed are from a time with another load
			others = append(others, max(p.bySignal[s].mean(win.reports, false)-p.expectedDelay(s), 0))
		}
	}
	if len(others) == 0 {
		return nil, false
	}
	usual := median(others)
	limit, wait := far+b.limitFor(usual), of.mean(win.reports, true)
	if wait < limit || of.countAtLeast(win.reports, limit) < win.minExceeding || of.countAtLeast(latestReports, limit) == 0 {
		return nil, true
	}
	c = &slowObservation{delay: max(wait, of.mean(win.minExceeding, false)) - far, baseline: usual, crossZone: far > 0}
	for id, p := range r.peers {
		similar := p.bySignal[s].countAtLeast(win.reports, p.expectedDelay(s)+(wait-far)/b.factor)
		c.shared = c.shared || id != node && similar >= win.minExceeding-1
	}
	return c, true
}

// median returns the middle value, or the higher of the two in the middle. It sorts values, which must not be empty.
func median(values []float64) float64 {
	slices.Sort(values)
	return values[len(values)/2]
}

// diagnosis says why a node is unhealthy.
type diagnosis struct {
	cause, reason    string
	minHold          time.Duration // how long the node must be healthy before it returns
	delayedInTransit bool          // the delay arises on the way to the node, where copies that are moving would explain it
	inconclusive     bool          // too weak to sideline a node, but no proof that a sidelined one has recovered
}

// comparison compares the nodes at one moment.
type comparison struct {
	reports           reportsByNode
	now               time.Time
	observers         map[ring.NodeID][]*nodeReports // keyed by the node that they have measured
	copies            map[ring.NodeID]int
	medianCopies      float64
	medianRequestRate float64
}

func newComparison(e reportsByNode, t *ring.Table, copies map[ring.NodeID]int, now time.Time) *comparison {
	c := &comparison{reports: e, now: now, observers: map[ring.NodeID][]*nodeReports{}, copies: copies, medianCopies: 1}
	e.updateZoneDelays(t, now)
	var counts, traffic []float64
	for i := range t.Members {
		id := t.Members[i].Node
		w := e[id]
		if w == nil || now.Sub(w.lastReport) > maxReportAge {
			continue
		}
		for peer := range w.peers {
			c.observers[peer] = append(c.observers[peer], w)
		}
		if copies[id] > 0 {
			counts, traffic = append(counts, float64(copies[id])), append(traffic, w.requestRate.mean(latestReports, false))
		}
	}
	if len(counts) > 0 {
		c.medianCopies, c.medianRequestRate = median(counts), median(traffic)
	}
	return c
}

// diagnoseNode returns why a node that serves is slow, or nil.
func (c *comparison) diagnoseNode(id ring.NodeID) *diagnosis {
	own := c.reports[id]
	if own == nil {
		return nil // it has just started: nothing says whether it is merely busy
	}
	size := float64(c.copies[id]) / c.medianCopies
	traffic := (own.requestRate.mean(latestReports, false) + requestRateSmoothing) / (c.medianRequestRate + requestRateSmoothing)
	if max(size, traffic) >= overloadFactor && own.cpu.mean(latestReports, false) >= saturatedCPUPercent {
		return nil
	}
	for _, win := range slowWindows {
		b := defaultThreshold
		if size >= overloadFactor || own.backgroundJobs.countAtLeast(win.reports, 1) >= win.minExceeding-1 { // its work could explain the slow reports
			b = busyThreshold
		}
		receives := own.incomingMoves.countAtLeast(win.reports, 1) >= win.minExceeding-1
		f, _ := c.diagnoseByMajority(id, b, win)
		if f != nil && f.cause == causeDisk && c.loadSaturatesDisk(id, win) {
			continue
		}
		if f != nil && f.cause == causeNetwork && c.loadSaturatesLink(id, win) {
			continue
		}
		if f != nil && !f.inconclusive && (!receives || !f.delayedInTransit) {
			return f
		}
	}
	return c.detectWeakDisk(id)
}

// isStillSlow reports whether a sidelined node is still slow. measured is false if no node can tell.
func (c *comparison) isStillSlow(id ring.NodeID) (stillSlow, measured bool) {
	f, measured := c.diagnoseByMajority(id, recoveryThreshold, recoveryWindow)
	return f != nil, measured
}

// syncsSlowly reports whether a node's own disk is much slower than those of the others. It needs no writes, because a sidelined node
// probes an idle disk. If the other disks are idle too, only a very long sync counts.
func (c *comparison) syncsSlowly(id ring.NodeID) bool {
	var others []float64
	for other, w := range c.reports {
		if mean := w.syncLatency.mean(recentReports, false); other != id && mean > 0 {
			others = append(others, mean)
		}
	}
	limit := busyThreshold.floor
	if len(others) > 0 {
		limit = defaultThreshold.limitFor(median(others))
	}
	own := c.reports[id]
	return own != nil && own.syncLatency.countAtLeast(latestReports, limit) > 0 && own.syncLatency.countAtLeast(recoveryWindow.reports, limit) >= recoveryWindow.minExceeding
}

// diagnoseByMajority returns a diagnosis if most observers complain about a node, for one of the signals. Only
// primaries measure acks. So a node may also complain about its own disk, which no other node sees if it is the
// primary of all busy partitions.
func (c *comparison) diagnoseByMajority(id ring.NodeID, b threshold, win window) (f *diagnosis, measured bool) {
	own := cmp.Or(c.reports[id], &nodeReports{})
	for s := range numSignals {
		var complaints []*slowObservation
		asked := 0
		for _, w := range c.observers[id] {
			l := w.peers[id]
			one, can := w.comparePeerDelays(&l.bySignal[s], l.expectedDelay(s), id, s, b, win)
			if can {
				asked++
			}
			if one != nil {
				complaints = append(complaints, one)
			}
		}
		if s == signalAckDelay && c.now.Sub(own.lastReport) <= maxReportAge {
			if one, _ := own.comparePeerDelays(&own.syncLatency, 0, id, s, b, win); one != nil {
				complaints, asked = append(complaints, one), asked+1
			}
		}
		measured = measured || asked > 0
		if 2*len(complaints) > asked {
			slices.SortFunc(complaints, func(a, b *slowObservation) int { return cmp.Compare(a.delay, b.delay) })
			f = own.diagnose(complaints[len(complaints)/2], s)
			f.inconclusive = s == signalAckDelay && f.delayedInTransit && entriesMayExplainDelay(complaints)
			if !f.inconclusive {
				return f, true
			}
		}
	}
	return f, measured
}

// diagnose names the cause from the slow node's own figures. A process that does not run also syncs late, so stalls come first. If the
// node sees nothing wrong in itself, the delay arises on the way.
func (r *nodeReports) diagnose(c *slowObservation, s signal) *diagnosis {
	if s == signalPacketLoss {
		return &diagnosis{cause: causeNetwork, reason: fmt.Sprintf("its network loses %.1f%% of the packets, and that of its peers %.1f%%", c.delay/1e4, c.baseline/1e4)}
	}
	f := &diagnosis{cause: causeNetwork, reason: "its network is slow"}
	switch stall, sync := r.timerLag.mean(latestReports+1, false), r.syncLatency.mean(latestReports+1, false); {
	case stall >= c.delay/4:
		f.cause, f.reason = causeCPU, "it lacks CPU time or pauses, so its timers are "+formatMicros(stall)+" late"
	case s == signalAckDelay && sync >= c.delay/3:
		f.cause, f.reason = causeDisk, "its disk takes "+formatMicros(sync)+" to store a write"
	default:
		f.delayedInTransit = true
	}
	f.reason += fmt.Sprintf("; peers wait %s for it, and %s for each other", formatMicros(c.delay), formatMicros(c.baseline))
	if c.crossZone {
		f.reason += ", beyond the distances between zones"
	}
	return f
}

func formatMicros(micros float64) string {
	if micros < 10_000 {
		return fmt.Sprintf("%.1f ms", micros/1000)
	}
	return fmt.Sprintf("%.0f ms", micros/1000)
}
