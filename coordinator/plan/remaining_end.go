package plan

import (
	"cmp"
	"fmt"

	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Obstacle returns why op would still be open at the end of the plan, or "". It judges the final partition map by the rules
// that end a running operation, so a preview and the operation agree.
func (w *Outcome) Obstacle(op *kringv1.Operation) string {
	l := w.End
	s, why := l.Of(op), l.unplanned(op)
	switch {
	case s.Copies > 0:
		return noPlaceFor(s, cmp.Or(l.explain(why), l.explain(l.obstacle(op)), "the plan does not come to an end"))
	case why.blocks():
		return l.explain(why)
	}
	// The final map omits the copies of a failed node even if they found no place. A running operation waits for them.
	leaving := leavingOf(op)
	for i := range l.Table.Partitions {
		if p := &l.Table.Partitions[i]; leaving.in(&w.Start.Table.Partitions[i]) && l.missing(p) > 0 {
			l.add(&s, p.ID, l.missing(p), l.missing(p), false)
			if !why.blocks() {
				why = l.skipped(p.ID)
			}
		}
	}
	if s.Copies == 0 {
		return ""
	}
	return noPlaceFor(s, l.explain(why))
}

func noPlaceFor(s Share, why string) string {
	copies := fmt.Sprintf("%d copies", s.Copies)
	if s.Copies == 1 {
		copies = "1 copy"
	}
	return fmt.Sprintf("%s (%s) cannot move: %s", copies, wording.Size(s.Bytes), why)
}

// Cramped returns the nodes on which a copy does not fit.
func (l *Remaining) Cramped() (nodes []ring.NodeID) {
	for _, n := range l.targets {
		if n.Cramped {
			nodes = append(nodes, n.Node)
		}
	}
	return nodes
}
