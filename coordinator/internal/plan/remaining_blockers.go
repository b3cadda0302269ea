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
// moves proves that an operation is done only if nothing blocks it. The functions here return the zero waitReason
// then. They choose which of the planner's records (skip_reasons.go) concern an operation.

// planningBlocker returns why op may need moves that the plan does not have.
func (l *Remaining) planningBlocker(op *kringv1.Operation) waitReason {
	switch node := ring.NodeID(op.GetNodeId()); op.GetKind() {
	case state.OpReplication:
		return waitReason{} // the partition map shows all its work
	case state.OpGroups:
		if op.GetGroupSize() == 0 {
			return waitReason{} // no copy has to move
		}
		return l.clusterBlocker()
	case state.OpDrain, state.OpRemove, state.OpReplace:
		if why := cmp.Or(l.successorBlocker(op), l.unreachableReason(ring.NodeID(op.GetOtherNodeId()))); why.blocks() {
			return why
		}
		if l.hasFailedNode(op) && l.anyMissingCopies() {
			return l.unreachableMemberBlocker() // the map no longer says which partitions the node had
		}
		return waitReason{}
	default:
		if why := l.unreachableReason(node); why.blocks() {
			return why
		}
		off := l.nodeTarget(node).Off > 0
		getsNoShare := l.nodeTarget(node).Share == 0 && op.GetKind() != state.OpZone
		if why := l.receiveBlockers[node]; why.blocks() && (off || getsNoShare) {
			return why
		}
		if op.GetKind() != state.OpZone && !off {
			return waitReason{}
		}
		mustShed := l.weightChangeSign(op) < 0 && float64(l.nodeTarget(node).Copies) >= l.nodeTarget(node).Share
		if why := l.clusterBlocker(); why.blocks() || !mustShed {
			return why
		}
		return l.otherDiskBlocker(node)
	}
}

// successorBlocker returns that the successor of a replacement is no member yet.
func (l *Remaining) successorBlocker(op *kringv1.Operation) waitReason {
	if id := op.GetOtherNodeId(); op.GetKind() == state.OpReplace && l.Table.Member(ring.NodeID(id)) == nil {
		return waitReason{kind: waitSuccessorAbsent, node: ring.NodeID(id)}
	}
	return waitReason{}
}

// otherDiskBlocker returns which other node has no room for the copies of node.
func (l *Remaining) otherDiskBlocker(node ring.NodeID) waitReason {
	for _, n := range l.nodeTargets {
		if n.Cramped && n.Node != node {
			return l.receiveBlockers[n.Node]
		}
	}
	return waitReason{}
}

// pauseBlocker returns which other operation pauses moves of op.
func (l *Remaining) pauseBlocker(op *kringv1.Operation) waitReason {
	leaving := leavingNodes(op)
	for _, other := range l.Control.Open {
		if other.GetState() == state.OpPaused && slices.ContainsFunc(l.Moves, func(m Move) bool {
			return m.paused && (leaving[m.From.Node] || leaving == nil && l.isMoveRequiredBy(&m, op)) &&
				slices.ContainsFunc(state.Subjects(other), func(id string) bool { return m.touches(ring.NodeID(id)) })
		}) {
			return waitReason{kind: waitPaused, op: other}
		}
	}
	return waitReason{}
}

// clusterBlocker returns why a later plan may have more moves.
func (l *Remaining) clusterBlocker() waitReason {
	if why := l.unreachableMemberBlocker(); why.blocks() {
		return why
	}
	for i := range l.Table.Partitions {
		if p := &l.Table.Partitions[i]; l.isMoving(p) {
			return waitReason{kind: waitCatchUp, node: p.Joining[0].Node}
		}
	}
	if !l.hasStepsLeft {
		return waitReason{}
	}
	for i := range l.Table.Partitions {
		if why := l.skipReasons[ring.PartitionID(i)].removalBlocker(); why.blocks() {
			return why
		}
	}
	return waitReason{kind: waitOtherMoves}
}

// moveBlocker returns why no copy of op is moving.
func (l *Remaining) moveBlocker(op *kringv1.Operation) waitReason {
	if why := l.rereplicationBlocker(op); why.blocks() {
		return why
	}
	planned, own := map[ring.PartitionID]ring.NodeID{}, nodeSet{ring.NodeID(op.GetNodeId()): true}
	maps.Copy(own, leavingNodes(op))
	for i := range l.Moves {
		planned[l.Moves[i].Partition] = l.Moves[i].To.Node
	}
	for i := range l.Table.Partitions {
		p := &l.Table.Partitions[i]
		to, moves := planned[p.ID]
		var why waitReason
		switch kind := op.GetKind(); {
		case kind == state.OpReplication && l.missingCopies(p) == 0, kind != state.OpReplication && !own.holdsCopyOf(p) && !moves:
		case l.Unopened[p.ID] != "":
			why = waitReason{kind: waitUnopened, text: l.Unopened[p.ID]}
		case to != "":
			why = l.skipReasons[p.ID].blockedReceiver
		case kind == state.OpReplication || state.Leaves(op):
			why = l.skipReason(p.ID)
		case moves: // only a drop is left
			why = l.skipReasons[p.ID].removalBlocker()
		}
		if why.blocks() {
			return why
		}
	}
	return l.unreachableMemberBlocker()
}

// rereplicationBlocker returns which re-replication must end before any copy can leave the nodes of op.
func (l *Remaining) rereplicationBlocker(op *kringv1.Operation) waitReason {
	leaving := leavingNodes(op)
	if leaving == nil || l.Of(op).moving > 0 {
		return waitReason{}
	}
	for i := range l.Table.Partitions {
		if p := &l.Table.Partitions[i]; leaving.countReplicas(p.InSync) > 0 && l.missingCopies(p) > 0 && l.isMoving(p) && l.Unopened[p.ID] == "" {
			return waitReason{kind: waitRereplication, node: p.Joining[0].Node}
		}
	}
	return waitReason{}
}

// skipReason returns why the plan has no move for a partition.
func (l *Remaining) skipReason(id ring.PartitionID) waitReason {
	why := cmp.Or(l.skipReasons[id].removalBlocker(), l.skipReasons[id].unplacedCopy)
	if why.kind == waitNoReceiver && !l.planIsCurrent {
		return waitReason{} // the next plan may have a move
	}
	return why
}

// unreachableMemberBlocker returns why the first member that should answer does not. Nodes that are out do not count: the plan
// replaces their copies.
func (l *Remaining) unreachableMemberBlocker() waitReason {
	for i := range l.Table.Members {
		if m := &l.Table.Members[i]; m.State != ring.MemberDraining && !l.nodesToReplace[m.Node] {
			if why := l.unreachableReason(m.Node); why.blocks() {
				return why
			}
		}
	}
	return waitReason{}
}

// unreachableReason returns why a node does not answer. It also works before a new leader has a plan.
func (l *Remaining) unreachableReason(node ring.NodeID) waitReason {
	if m := l.Table.Member(node); m != nil {
		return unreachableReason(node, l.View.Standing(m))
	}
	return waitReason{}
}

// explainWait returns the sentence for a wait. It advises no removal that the cluster would refuse.
func (l *Remaining) explainWait(why waitReason) string {
	if why.kind != waitDown {
		return why.String()
	}
	for _, op := range l.Control.Open {
		if op.GetKind() == state.OpReplace && op.GetOtherNodeId() == string(why.node) {
			why.op = op
		}
	}
	others := 0 // that are up after the cancellation
	for i := range l.Table.Members {
		m := &l.Table.Members[i]
		if !l.isNodeFailed(m.Node) && (m.State == ring.MemberUp || string(m.Node) == why.op.GetNodeId()) {
			others++
		}
	}
	m := l.Table.Member(why.node)
	if others < int(l.Table.Settings.Replicas) && m != nil && m.State != ring.MemberDraining {
		why.kind = waitDownAndNeeded
	}
	return why.String()
}

// nodeTarget returns what the plan leaves a node with.
func (l *Remaining) nodeTarget(node ring.NodeID) ring.NodeTarget {
	if at := slices.IndexFunc(l.nodeTargets, func(n ring.NodeTarget) bool { return n.Node == node }); at >= 0 {
		return l.nodeTargets[at]
	}
	return ring.NodeTarget{}
}

// missingCopies returns how many copies p lacks. It is negative if p has too many. A sidelined copy on a node that is
// out is no surplus: it may stay for the sake of its zone.
func (l *Remaining) missingCopies(p *ring.Partition) int {
	following := l.caughtUpSidelined(p)
	out := nodeSet(l.nodesToReplace).countReplicas(following)
	missing := int(l.Table.Settings.Replicas) - len(p.InSync) - len(following)
	return max(missing, min(missing+out, 0))
}

// caughtUpSidelined returns the sidelined copies of p that could enter its in-sync set at once.
func (l *Remaining) caughtUpSidelined(p *ring.Partition) []ring.Replica {
	return Filter(p.Joining, func(r ring.Replica) bool { return l.View.Follows(l.Table, p, r) })
}

// anyMissingCopies reports whether a partition lacks copies.
func (l *Remaining) anyMissingCopies() bool {
	return slices.ContainsFunc(l.Table.Partitions, func(p ring.Partition) bool { return l.missingCopies(&p) > 0 })
}
