package plan

import (
	"fmt"
	"math"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// A plan moves no copy of a partition that is incomplete, and none to a node that cannot receive. So a plan without
// moves proves that an operation is done only if nothing hinders it.

// shareSlack is how far ring.Plan lets a node differ from its share.
const shareSlack = 0.05

// hindrance returns why the plan may lack moves, for operators, or "". Nodes that are out do not count: the plan
// replaces their copies.
func (l *Remaining) hindrance() string {
	if why := l.awayMember(); why != "" {
		return why
	}
	for i := range l.Table.Partitions {
		for _, r := range l.Table.Partitions[i].Joining {
			if !l.out[r.Node] && !l.isDead(r.Node) {
				return fmt.Sprintf("copies on %s are not in sync yet", r.Node)
			}
		}
	}
	if l.busy {
		return "other copies or primaries move first"
	}
	return ""
}

// awayMember returns why the first member that should receive copies cannot, or "".
func (l *Remaining) awayMember() string {
	for i := range l.Table.Members {
		if m := &l.Table.Members[i]; m.State != ring.MemberDraining && !l.out[m.Node] {
			if why := l.away(string(m.Node)); why != "" {
				return why
			}
		}
	}
	return ""
}

// offShare returns by how many copies the plan leaves a node short of its share, or above it. It returns 0 within
// shareSlack.
func (l *Remaining) offShare(node ring.NodeID) uint32 {
	for _, n := range l.targets {
		copies := float64(n.Copies)
		if n.Node == node && (copies < math.Floor(n.Share*(1-shareSlack)) || copies > math.Ceil(n.Share*(1+shareSlack))) {
			return uint32(math.Ceil(math.Abs(copies - n.Share)))
		}
	}
	return 0
}

// lacksCopies reports whether a partition has fewer in-sync copies than it should.
func (l *Remaining) lacksCopies() bool {
	for i := range l.Table.Partitions {
		if len(l.Table.Partitions[i].InSync) < int(l.Table.Settings.Replicas) {
			return true
		}
	}
	return false
}

// unplanned returns why op may need moves that the plan does not have, or "".
func (l *Remaining) unplanned(op *kringv1.Operation) string {
	switch node := ring.NodeID(op.GetNodeId()); op.GetKind() {
	case state.OpReplication:
		return "" // the partition map shows all its work
	case state.OpDrain, state.OpRemove, state.OpReplace:
		if why := l.away(op.GetOtherNodeId()); why != "" {
			return why
		}
		if l.isDead(node) && l.lacksCopies() { // the map no longer says which partitions the node had
			return l.awayMember()
		}
		return ""
	default:
		if why := l.away(op.GetNodeId()); why != "" {
			return why
		}
		if op.GetKind() != state.OpZone && l.offShare(node) == 0 {
			return ""
		}
		return l.hindrance()
	}
}
