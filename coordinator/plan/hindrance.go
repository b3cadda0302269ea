package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// A plan moves no copy of a partition that is incomplete, and none to a node that cannot receive it. So a plan without
// moves proves that an operation is done only if nothing hinders it. The functions here return the zero wait then.
// They choose which of the planner's records (skip.go) concern an operation.

// unplanned returns why op may need moves that the plan does not have.
func (l *Remaining) unplanned(op *kringv1.Operation) wait {
	switch node := ring.NodeID(op.GetNodeId()); op.GetKind() {
	case state.OpReplication:
		return wait{} // the partition map shows all its work
	case state.OpGroups:
		if op.GetGroupSize() == 0 {
			return wait{} // no copy has to move
		}
		return l.hindrance()
	case state.OpDrain, state.OpRemove, state.OpReplace:
		if why := cmp.Or(l.absentSuccessor(op), l.away(ring.NodeID(op.GetOtherNodeId()))); why.blocks() {
			return why
		}
		if l.anyDead(op) && l.anyMissing() {
			return l.awayMember() // the map no longer says which partitions the node had
		}
		return wait{}
	default:
		if why := l.away(node); why.blocks() {
			return why
		}
		off := l.target(node).Off > 0
		getsNoShare := l.target(node).Share == 0 && op.GetKind() != state.OpZone
		if why := l.refusals[node]; why.blocks() && (off || getsNoShare) {
			return why
		}
		if op.GetKind() != state.OpZone && !off {
			return wait{}
		}
		mustShed := l.reweighs(op) < 0 && float64(l.target(node).Copies) >= l.target(node).Share
		if why := l.hindrance(); why.blocks() || !mustShed {
			return why
		}
		return l.crampedBeside(node)
	}
}

// absentSuccessor returns that the successor of a replacement is no member yet.
func (l *Remaining) absentSuccessor(op *kringv1.Operation) wait {
	if id := op.GetOtherNodeId(); op.GetKind() == state.OpReplace && l.Table.Member(ring.NodeID(id)) == nil {
		return wait{kind: waitSuccessorAbsent, node: ring.NodeID(id)}
	}
	return wait{}
}

// crampedBeside returns which other node has no room for the copies of node.
func (l *Remaining) crampedBeside(node ring.NodeID) wait {
	for _, n := range l.targets {
		if n.Cramped && n.Node != node {
			return l.refusals[n.Node]
		}
	}
	return wait{}
}

// pausedBy returns which other operation pauses moves of op.
func (l *Remaining) pausedBy(op *kringv1.Operation) wait {
	leaving := leavingOf(op)
	for _, other := range l.Control.Open {
		if other.GetState() == state.OpPaused && slices.ContainsFunc(l.Moves, func(m Move) bool {
			return m.paused && (leaving[m.From.Node] || leaving == nil && l.belongs(&m, op)) &&
				slices.ContainsFunc(state.Subjects(other), func(id string) bool { return m.touches(ring.NodeID(id)) })
		}) {
			return wait{kind: waitPaused, op: other}
		}
	}
	return wait{}
}

// hindrance returns why a later plan may have more moves.
func (l *Remaining) hindrance() wait {
	if why := l.awayMember(); why.blocks() {
		return why
	}
	for i := range l.Table.Partitions {
		if p := &l.Table.Partitions[i]; l.isMoving(p) {
			return wait{kind: waitCatchUp, node: p.Joining[0].Node}
		}
	}
	if !l.busy {
		return wait{}
	}
	for i := range l.Table.Partitions {
		if why := l.skips[ring.PartitionID(i)].incomplete(); why.blocks() {
			return why
		}
	}
	return wait{kind: waitOtherMoves}
}

// obstacle returns why no copy of op is moving.
func (l *Remaining) obstacle(op *kringv1.Operation) wait {
	if why := l.rereplicationBefore(op); why.blocks() {
		return why
	}
	planned, own := map[ring.PartitionID]ring.NodeID{}, nodeSet{ring.NodeID(op.GetNodeId()): true}
	maps.Copy(own, leavingOf(op))
	for i := range l.Moves {
		planned[l.Moves[i].Partition] = l.Moves[i].To.Node
	}
	for i := range l.Table.Partitions {
		p := &l.Table.Partitions[i]
		to, moves := planned[p.ID]
		var why wait
		switch kind := op.GetKind(); {
		case kind == state.OpReplication && l.missing(p) == 0, kind != state.OpReplication && !own.in(p) && !moves:
		case l.Unopened[p.ID] != "":
			why = wait{kind: waitUnopened, text: l.Unopened[p.ID]}
		case to != "":
			why = l.skips[p.ID].refused
		case moves && l.missing(p) < 0:
			why = l.skips[p.ID].incomplete()
		case kind == state.OpReplication || state.Leaves(op):
			why = l.skipped(p.ID)
		}
		if why.blocks() {
			return why
		}
	}
	return l.awayMember()
}

// rereplicationBefore returns which re-replication must end before any copy can leave the nodes of op.
func (l *Remaining) rereplicationBefore(op *kringv1.Operation) wait {
	leaving := leavingOf(op)
	if leaving == nil || l.Of(op).moving > 0 {
		return wait{}
	}
	for i := range l.Table.Partitions {
		if p := &l.Table.Partitions[i]; leaving.count(p.InSync) > 0 && l.missing(p) > 0 && l.isMoving(p) && l.Unopened[p.ID] == "" {
			return wait{kind: waitRereplication, node: p.Joining[0].Node}
		}
	}
	return wait{}
}

// skipped returns why the plan has no move for a partition.
func (l *Remaining) skipped(id ring.PartitionID) wait {
	why := cmp.Or(l.skips[id].incomplete(), l.skips[id].unplaced)
	if why.kind == waitNoReceiver && !l.settled {
		return wait{} // the next plan may have a move
	}
	return why
}

// awayMember returns why the first member that should answer does not. Nodes that are out do not count: the plan
// replaces their copies.
func (l *Remaining) awayMember() wait {
	for i := range l.Table.Members {
		if m := &l.Table.Members[i]; m.State != ring.MemberDraining && !l.out[m.Node] {
			if why := l.away(m.Node); why.blocks() {
				return why
			}
		}
	}
	return wait{}
}

// away returns why a node does not answer. It also works before a new leader has a plan.
func (l *Remaining) away(node ring.NodeID) wait {
	if m := l.Table.Member(node); m != nil {
		return absence(node, l.View.Standing(m))
	}
	return wait{}
}

// explain returns the sentence for a wait. It advises no removal that a replacement forbids.
func (l *Remaining) explain(why wait) string {
	for _, op := range l.Control.Open {
		if why.kind == waitDown && op.GetKind() == state.OpReplace && op.GetOtherNodeId() == string(why.node) {
			why.kind, why.op = waitSuccessorDown, op
		}
	}
	return why.String()
}

// target returns what the plan leaves a node with.
func (l *Remaining) target(node ring.NodeID) ring.NodeTarget {
	if at := slices.IndexFunc(l.targets, func(n ring.NodeTarget) bool { return n.Node == node }); at >= 0 {
		return l.targets[at]
	}
	return ring.NodeTarget{}
}

// missing returns how many copies p lacks. It is negative if p has too many.
func (l *Remaining) missing(p *ring.Partition) int {
	return int(l.Table.Settings.Replicas) - len(p.InSync) - len(l.following(p))
}

// following returns the sidelined copies of p that could enter its in-sync set at once.
func (l *Remaining) following(p *ring.Partition) []ring.Replica {
	return Filter(p.Joining, func(r ring.Replica) bool { return l.View.Follows(l.Table, p, r) })
}

// anyMissing reports whether a partition lacks copies.
func (l *Remaining) anyMissing() bool {
	return slices.ContainsFunc(l.Table.Partitions, func(p ring.Partition) bool { return l.missing(&p) > 0 })
}
