package replica

import (
	"time"
)

// fault injects one random fault and schedules the next.
func (w *world) fault() {
	if w.healed || w.profile.calm {
		return
	}
	n := w.nodes[w.rnd.IntN(len(w.nodes))]
	switch x := w.rnd.IntN(100); {
	case w.profile.often != nil && w.chance(0.5):
		w.profile.often(w)
	case w.profile.overrides && w.chance(0.15):
		w.override()
	case w.profile.raises && w.chance(0.15):
		w.raiseVersions()
	case x < 16:
		w.crash(n)
	case x < 27:
		n.pause(w.between(10*time.Millisecond, pick(w, 200*time.Millisecond, 2500*time.Millisecond)))
	case x < 34:
		w.breakLink(w.links[n.index][w.rnd.IntN(len(w.nodes))])
	case x < 44:
		w.cut(w.links[n.index][w.rnd.IntN(len(w.nodes))])
	case x < 48:
		w.isolate(n)
	case x < 54:
		n.deafen(w.between(100*time.Millisecond, 3*time.Second))
	case x < 58:
		n.setRate(w.rate())
		n.wallOffset += w.rnd.Int64N(4000) - 2000
		if w.chance(0.3) {
			n.poison()
		}
	case x < 64:
		w.table.handOver()
	case x < 67:
		w.stop(n)
	case x < 69:
		w.coordinators()
	case x < 79 && w.profile.promotes && w.profile.removes:
		w.table.depose()
	default:
		w.table.change()
	}
	w.after(w.between(w.profile.faultEvery/2, w.profile.faultEvery*3/2), w.fault)
}

// crash crashes a node and restarts it, in some runs with an empty disk.
func (w *world) crash(n *simNode) {
	n.crash()
	if w.profile.wipes && w.chance(0.2) && w.table.spares(n) {
		n.wipe()
	}
	w.after(w.between(time.Millisecond, pick(w, 50*time.Millisecond, 500*time.Millisecond, 2*time.Second)), n.start)
}

// isolate cuts a node off from all others, in both directions.
func (w *world) isolate(n *simNode) {
	d := w.between(50*time.Millisecond, 3*time.Second)
	for _, other := range w.nodes {
		for _, l := range []*link{w.links[n.index][other.index], w.links[other.index][n.index]} {
			if l.from != l.to && !l.cut {
				w.cutFor(l, d)
			}
		}
	}
}

// stop stops a node cleanly and restarts it. The node leaves first. It stops when it has left or has waited long
// enough.
func (w *world) stop(n *simNode) {
	if !n.up || n.leaving {
		return
	}
	n.leaving = true
	life, deadline := n.life, w.now+int64(w.between(100*time.Millisecond, 3*time.Second))
	n.after(0, func() { n.step(&Leave{}) })
	var wait func()
	wait = func() {
		switch {
		case n.life != life:
		case n.core.Left(), w.now > deadline:
			w.logf(n, "stops; has left: %v", n.core.Left())
			if n.core.Left() {
				w.saw(sawLeft)
			}
			n.crash()
			w.after(w.between(time.Millisecond, time.Second), n.start)
		default:
			w.after(10*time.Millisecond, wait)
		}
	}
	w.after(10*time.Millisecond, wait)
}

// hang makes the disk of a random node hang for a while, again and again.
func (w *world) hang() {
	if w.healed {
		return
	}
	defer w.useOtherRand()()
	n := pick(w, w.nodes...)
	d := w.between(200*time.Millisecond, pick(w, time.Second, 3*time.Second))
	w.logf(n, "its disk hangs for %v", d)
	n.hungUntil = w.now + int64(d)
	w.after(w.between(200*time.Millisecond, 2*time.Second), w.hang)
}

// coordinators injects a fault into the coordinators: a restore, or a time in which they decide nothing.
func (w *world) coordinators() {
	if w.profile.restores && w.chance(0.5) {
		w.table.restore()
		return
	}
	w.table.leave(w.between(100*time.Millisecond, 4*time.Second))
}

// poison moves hybrid times 8 hours ahead of all clocks, in all partitions whose primary is n. Logs can contain such
// times if the clock of an earlier version's primary was wrong.
func (n *simNode) poison() {
	if !n.up {
		return
	}
	n.w.logf(n, "gives hybrid times that are 8 hours ahead")
	for _, p := range n.core.partitionList {
		if p.isPrimary() {
			n.w.saw(sawPoison)
			p.hybridTime = max(p.hybridTime, (n.wall()+8*3600*1000)<<16)
		}
	}
}

// rate returns a random clock rate within the allowed drift.
func (w *world) rate() float64 {
	d := DefaultConfig().Drift
	return 1 - d/2 + d*w.rnd.Float64()
}
