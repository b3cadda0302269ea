package plan

import (
	"cmp"
	"fmt"

	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Obstacle returns why op would still be open at the end of the plan, or "". It evaluates the final partition map by
// the rules that end a running operation, so a preview and the operation agree.
func (o *Outcome) Obstacle(op *kringv1.Operation) string {
	l := o.End
	s, why := l.Of(op), l.planningBlocker(op)
	switch {
	case s.Copies > 0:
		return describeUnplaceable(s, cmp.Or(l.explainWait(why), l.explainWait(l.moveBlocker(op)), "the plan does not come to an end"))
	case why.blocks():
		return l.explainWait(why)
	}
	// The final map omits the copies of a failed node even if they found no place. A running operation waits for them.
	leaving := leavingNodes(op)
	for i := range l.Table.Partitions {
		if p := &l.Table.Partitions[i]; leaving.holdsCopyOf(&o.Start.Table.Partitions[i]) && l.missingCopies(p) > 0 {
			l.addCopies(&s, p.ID, l.missingCopies(p), l.missingCopies(p), false)
			if !why.blocks() {
				why = l.skipReason(p.ID)
			}
		}
	}
	if s.Copies == 0 {
		return ""
	}
	return describeUnplaceable(s, l.explainWait(why))
}

func describeUnplaceable(s Share, why string) string {
	copies := fmt.Sprintf("%d copies", s.Copies)
	if s.Copies == 1 {
		copies = "1 copy"
	}
	return fmt.Sprintf("%s (%s) cannot move: %s", copies, wording.Size(s.Bytes), why)
}

// Cramped returns the nodes on which a copy does not fit.
func (l *Remaining) Cramped() (nodes []ring.NodeID) {
	for _, n := range l.nodeTargets {
		if n.Cramped {
			nodes = append(nodes, n.Node)
		}
	}
	return nodes
}
