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

// bar is how much longer than for its other peers a node must wait for a slow one: both by a time and by a factor. So neither
// racks that are a few milliseconds apart nor a cluster that is slow as a whole reach it.
type bar struct{ floor, factor float64 } // floor in microseconds

func (b bar) over(usual float64) float64 { return b.floor + b.factor*usual }

var (
	usualBar = bar{floor: 15_000, factor: 4}
	// A node that has more copies than the others, receives copies, compacts, or works for a backup is expected to be slower.
	choresBar = bar{floor: 75_000, factor: 4}
	// A sidelined node has less work, so it must stay below a lower bar to count as well.
	returnBar = bar{floor: 10_000, factor: 3}
)

// window says in how many of the last reports a node must be over the bar.
type window struct{ reports, over int }

var (
	// The first window finds lasting slowness within seconds. The second one finds rarer pauses.
	slowWindows = []window{{reports: 8, over: 3}, {reports: kept, over: 8}}
	illWindow   = window{reports: 15, over: 2}
)

const (
	// A node is a witness if it has measured the peer in its recent reports.
	recent = 8
	// The latest reports describe the present.
	latest = 3
	// A node with moreWork times the work of the others that uses saturated percent of its cores is overloaded, not ill. If it
	// were sidelined, its work would overload the next node.
	moreWork  = 1.25
	saturated = 60
	// leastWork is added to the requests a second of each node, because small numbers differ by chance.
	leastWork = 200
)

// complaint is the statement of one witness that a node is slow. The times are in microseconds, without distances.
type complaint struct {
	wait, usual float64
	distant     bool // a distance was subtracted from wait
}

// complain compares the delays of a node with those of the witness's other peers. measured is false if the witness cannot tell.
// A node is over the bar only while its newest reports are, so old evidence alone decides nothing. far is the part of the delays that
// the node's distance explains.
func (w *witness) complain(of *series, far float64, node ring.NodeID, s signal, b bar, win window) (c *complaint, measured bool) {
	if of.mean(recent, false) == 0 {
		return nil, false
	}
	if of.above(latest, far+b.floor) == 0 {
		return nil, len(w.peers) > 1
	}
	var others []float64
	for id, p := range w.peers {
		if id != node && p.of[s].above(latest, 1) > 0 { // the delays of a node that has failed are from a time with another load
			others = append(others, max(p.of[s].mean(win.reports, false)-p.explained(s), 0))
		}
	}
	if len(others) == 0 {
		return nil, false
	}
	usual := median(others)
	limit, wait := far+b.over(usual), of.mean(win.reports, true)
	if wait < limit || of.above(win.reports, limit) < win.over || of.above(latest, limit) == 0 {
		return nil, true
	}
	return &complaint{max(wait, of.mean(win.over, false)) - far, usual, far > 0}, true
}

// median returns the middle value, or the higher of the two in the middle. It sorts values, which must not be empty.
func median(values []float64) float64 {
	slices.Sort(values)
	return values[len(values)/2]
}

// finding says why a node is ill.
type finding struct {
	cause, reason string
	hold          time.Duration // the least time for which it must be well before it returns
	queued        bool          // the delay arises on the way to the node, where copies that are moving would explain it
}

// comparison compares the nodes at one moment.
type comparison struct {
	evidence     evidence
	now          time.Time
	witnesses    map[ring.NodeID][]*witness // by the node that they have measured
	copies       map[ring.NodeID]int
	usualCopies  float64
	usualTraffic float64
}

func compare(e evidence, t *ring.Table, copies map[ring.NodeID]int, now time.Time) *comparison {
	c := &comparison{evidence: e, now: now, witnesses: map[ring.NodeID][]*witness{}, copies: copies, usualCopies: 1}
	e.measureDistances(t, now)
	var counts, traffic []float64
	for i := range t.Members {
		id := t.Members[i].Node
		w := e[id]
		if w == nil || now.Sub(w.at) > fresh {
			continue
		}
		for peer := range w.peers {
			c.witnesses[peer] = append(c.witnesses[peer], w)
		}
		if copies[id] > 0 {
			counts, traffic = append(counts, float64(copies[id])), append(traffic, w.work.mean(latest, false))
		}
	}
	if len(counts) > 0 {
		c.usualCopies, c.usualTraffic = median(counts), median(traffic)
	}
	return c
}

// slow returns why a node that serves is slow, or nil.
func (c *comparison) slow(id ring.NodeID) *finding {
	own := c.evidence[id]
	if own == nil {
		return nil // it runs an older release, or has just started: nothing says whether it is merely busy
	}
	size := float64(c.copies[id]) / c.usualCopies
	traffic := (own.work.mean(latest, false) + leastWork) / (c.usualTraffic + leastWork)
	if max(size, traffic) >= moreWork && own.cpu.mean(latest, false) >= saturated {
		return nil
	}
	for _, win := range slowWindows {
		b := usualBar
		if size >= moreWork || own.chores.above(win.reports, 1) >= win.over-1 { // its work could explain the slow reports
			b = choresBar
		}
		receives := own.moves.above(win.reports, 1) >= win.over-1
		f, _ := c.ask(id, b, win)
		if f != nil && f.cause == causeDisk && c.fillsOwnDisk(id, win) {
			continue
		}
		if f != nil && f.cause == causeNetwork && c.fillsOwnLink(id, win) {
			continue
		}
		if f != nil && (!receives || !f.queued) {
			return f
		}
	}
	return c.weakDisk(id)
}

// stillIll reports whether a sidelined node is still slow. measured is false if no node can tell.
func (c *comparison) stillIll(id ring.NodeID) (ill, measured bool) {
	f, measured := c.ask(id, returnBar, illWindow)
	return f != nil, measured
}

// syncsSlowly reports whether a node's own disk is much slower than those of the others. It needs no writes, because a sidelined node
// probes an idle disk. If the other disks are idle too, only a very long sync counts.
func (c *comparison) syncsSlowly(id ring.NodeID) bool {
	var others []float64
	for other, w := range c.evidence {
		if mean := w.sync.mean(recent, false); other != id && mean > 0 {
			others = append(others, mean)
		}
	}
	limit := choresBar.floor
	if len(others) > 0 {
		limit = usualBar.over(median(others))
	}
	own := c.evidence[id]
	return own != nil && own.sync.above(latest, limit) > 0 && own.sync.above(illWindow.reports, limit) >= illWindow.over
}

// ask returns a finding if most witnesses complain about a node, for one of the signals. Only primaries measure acks. So a node
// may also complain about its own disk, which no other node sees if it is the primary of all busy partitions.
func (c *comparison) ask(id ring.NodeID, b bar, win window) (f *finding, measured bool) {
	own := cmp.Or(c.evidence[id], &witness{})
	for s := range signals {
		var complaints []*complaint
		asked := 0
		for _, w := range c.witnesses[id] {
			l := w.peers[id]
			one, can := w.complain(&l.of[s], l.explained(s), id, s, b, win)
			if can {
				asked++
			}
			if one != nil {
				complaints = append(complaints, one)
			}
		}
		if s == acks && c.now.Sub(own.at) <= fresh {
			if one, _ := own.complain(&own.sync, 0, id, s, b, win); one != nil {
				complaints, asked = append(complaints, one), asked+1
			}
		}
		measured = measured || asked > 0
		if 2*len(complaints) > asked {
			slices.SortFunc(complaints, func(a, b *complaint) int { return cmp.Compare(a.wait, b.wait) })
			return own.explain(complaints[len(complaints)/2], s), true
		}
	}
	return nil, measured
}

// explain names the cause from the slow node's own figures. A process that does not run also syncs late, so stalls come first. If the
// node sees nothing wrong in itself, the delay arises on the way.
func (w *witness) explain(c *complaint, s signal) *finding {
	if s == losses {
		return &finding{cause: causeNetwork, reason: fmt.Sprintf("its network loses %.1f%% of the packets, and that of its peers %.1f%%", c.wait/1e4, c.usual/1e4)}
	}
	f := &finding{cause: causeNetwork, reason: "its network is slow"}
	switch stall, sync := w.stall.mean(latest+1, false), w.sync.mean(latest+1, false); {
	case stall >= c.wait/4:
		f.cause, f.reason = causeCPU, "it lacks CPU time or pauses, so its timers are "+text(stall)+" late"
	case s == acks && sync >= c.wait/3:
		f.cause, f.reason = causeDisk, "its disk takes "+text(sync)+" to store a write"
	default:
		f.queued = true
	}
	f.reason += fmt.Sprintf("; peers wait %s for it, and %s for each other", text(c.wait), text(c.usual))
	if c.distant {
		f.reason += ", beyond the distances between zones"
	}
	return f
}

func text(micros float64) string {
	if micros < 10_000 {
		return fmt.Sprintf("%.1f ms", micros/1000)
	}
	return fmt.Sprintf("%.0f ms", micros/1000)
}
