package replica

import (
	"time"

	"github.com/kringdb/kring/ring"
)

// slowdown makes a node slow for a while.
type slowdown struct {
	until       int64
	sync, delay time.Duration // added to each sync, and to each frame from or to the node
	loss        float64
}

// currentSlowdown returns the present illness of n; zero: none.
func (n *simNode) currentSlowdown() slowdown {
	if n.w.healed || n.w.now >= n.slowdown.until {
		return slowdown{}
	}
	return n.slowdown
}

// injectSlowdown makes a random node slow for a while, again and again.
func (w *world) injectSlowdown() {
	if w.healed {
		return
	}
	defer w.useOtherRand()()
	n, lasts := pick(w, w.nodes...), w.between(500*time.Millisecond, 3*time.Second)
	n.slowdown = slowdown{until: w.now + int64(lasts)}
	switch w.rnd.IntN(5) {
	case 0:
		n.slowdown.sync = pick(w, 100*time.Millisecond, 600*time.Millisecond)
	case 1:
		n.slowdown.delay = pick(w, 50*time.Millisecond, 200*time.Millisecond)
	case 2:
		n.slowdown.loss = 0.05
	case 3:
		n.stutter(80*time.Millisecond, 100*time.Millisecond, n.slowdown.until)
	default:
		n.stutter(500*time.Millisecond, time.Second, n.slowdown.until)
	}
	w.logf(n, "is ill: %+v", n.slowdown)
	w.after(lasts, w.injectSlowdown)
}

func (n *simNode) stutter(stopped, period time.Duration, until int64) {
	if !n.w.healed && n.w.now < until {
		n.pausedUntil = max(n.pausedUntil, n.w.now+int64(stopped))
		n.w.after(period, func() { n.stutter(stopped, period, until) })
	}
}

// sideline tells the nodes again and again who is sidelined. The advice may name healthy nodes or all of them. Each node gets it at
// another time or not at all.
func (w *world) sideline() {
	if w.healed {
		return
	}
	defer w.useOtherRand()()
	ev := &Sideline{}
	for _, n := range w.nodes {
		if w.chance(0.15) || n.currentSlowdown().until != 0 && w.chance(0.8) {
			ev.Nodes = append(ev.Nodes, n.replica.Node)
		}
	}
	for _, n := range w.nodes {
		if w.chance(0.9) {
			n.after(w.between(0, w.profile.configure), func() { n.advise(ev) })
		}
	}
	w.after(w.between(200*time.Millisecond, 1500*time.Millisecond), w.sideline)
	w.lastAdvice = ev
}

// advise passes advice to n. After the faults have ended, the nodes agree on the last one, as they do by the partition map.
func (n *simNode) advise(ev *Sideline) {
	if n.w.healed {
		ev = n.w.lastAdvice
	}
	n.step(ev)
}

// agreeOnSidelines gives all nodes the last advice. Every partition must take writes although it stays in force.
func (w *world) agreeOnSidelines() {
	for _, n := range w.nodes {
		if w.lastAdvice != nil {
			n.after(0, func() { n.advise(nil) })
		}
	}
}

// endSidelines takes all nodes back.
func (w *world) endSidelines() {
	if w.lastAdvice != nil {
		w.lastAdvice = &Sideline{Nodes: []ring.NodeID{}}
		w.agreeOnSidelines()
	}
}

// withSlowNodes is a profile in which nodes are slow and sidelined, and primaries change.
func withSlowNodes(p *profile) {
	deposing(p)
	p.slowNodes, p.configure = true, 100*time.Millisecond
}
