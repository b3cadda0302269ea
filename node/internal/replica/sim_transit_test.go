package replica

import (
	"slices"
	"time"
)

// progress is what the receipts of a connection show its sender.
type progress struct {
	pending   []Time // SentAt of the frames without a receipt, in order
	confirmed Time   // when the last receipt came
	heard     Time   // when the last frame came from the peer
}

// showsProgress reports whether the links have receipts. The seeds of the ablations were chosen without them.
func (w *world) showsProgress() bool { return w.paced && w.without == nil }

func (l *link) sent(f *Frame) {
	if l.from.w.showsProgress() {
		l.pending = append(l.pending, f.SentAt)
	}
}

// arrived records a frame, or a piece of one. Its receipt also covers all earlier frames.
func (l *link) arrived(f *Frame) {
	l.pending = slices.DeleteFunc(l.pending, func(sent Time) bool { return sent <= f.SentAt })
	l.confirmed = l.from.clock()
	l.to.w.links[l.to.index][l.from.index].heard = l.to.clock()
}

// tellTransit describes each link to the core, as package node does before a tick. Links carry bulk data for half of
// the time.
func (n *simNode) tellTransit() {
	if !n.w.showsProgress() {
		return
	}
	for _, l := range n.w.links[n.index] {
		if !l.told {
			continue
		}
		ev := &Transit{Peer: l.peer, Moved: min(l.confirmed, l.heard)}
		if len(l.pending) > 0 {
			ev.Oldest = l.pending[0]
		}
		if time.Duration(n.clock())/time.Second%4 < 2 {
			ev.OneWay, ev.Receiving = max(l.confirmed, l.heard), len(n.w.links[l.to.index][n.index].pending) > 0
		}
		n.step(ev)
		q := n.core.peers[l.peer]
		if n.clock()-max(q.lastAnsweredAt, n.core.awakeSince) > Time(n.core.cfg.SilentAfter) && !n.core.isSilent(q) {
			n.w.saw(sawExcused)
		}
	}
}
