package plan

import (
	"cmp"
	"slices"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// The state counts each move for an operation when the move begins (Operation.Moved). This file applies the same rule to the moves
// that are still to come. So the announcement, the progress and the final report count the same moves.

// remainingAndTotal returns the remaining work of op, and its total.
func (l *Remaining) remainingAndTotal(op *kringv1.Operation) (left, total Share) {
	left, total = l.attributedWork(op)
	if op.GetKind() == state.OpJoin {
		return l.joinProgress(op, left, total)
	}
	own, moved := l.Of(op), op.GetMoved()
	announced := Share{Copies: op.GetCopiesTotal(), Bytes: op.GetBytesTotal()}
	switch {
	case l.planPredates(op) && (own.Copies == 0 || l.Bytes == nil):
		own.Copies = cmp.Or(own.Copies, announced.Copies-min(announced.Copies, moved.GetCopies()))
		own.Bytes = announced.Bytes - min(announced.Bytes, moved.GetBytes())
	case own.Copies == 0 && l.isStalled(op):
		own.Copies = uint32(l.nodeTarget(ring.NodeID(op.GetNodeId())).Off)
	}
	// The announcement stays if the account lacks work: moves that have no place yet, copies that are only deleted, or moves that
	// count for a newer operation.
	byMap := state.Leaves(op) || op.GetKind() == state.OpReplication
	lacks := byMap && (own.Bytes > left.Bytes || total.Copies == 0) || state.OfCluster(op) && len(l.Control.Open) > 1
	if lacks || moved == nil || l.planPredates(op) || l.isStalled(op) {
		total = total.atLeast(announced)
	}
	left = left.atLeast(own)
	return left, total.atLeast(left)
}

// isStalled reports whether the plan lacks moves of op for another reason than that other moves come first.
func (l *Remaining) isStalled(op *kringv1.Operation) bool {
	if !l.planningBlocker(op).blocks() {
		return false
	}
	return len(l.Moves) == 0 || l.unreachableMemberBlocker().blocks() || l.receiveBlockers[ring.NodeID(op.GetNodeId())].blocks()
}

// hasIndirectMoves reports whether op must wait for moves between other nodes that it has caused. Paused moves do not delay its end.
// Without groups, to empty a node or to change the number of copies causes no such moves.
func (l *Remaining) hasIndirectMoves(op *kringv1.Operation) bool {
	grouped := l.Table.Settings.GroupSize > 0
	if !grouped && (state.Leaves(op) || state.OfCluster(op)) || l.Control.Rebalance.GetPaused() {
		return false
	}
	pays := l.attributedTo(op)
	replans := !l.planIsCurrent || l.hasStepsLeft && len(l.Moves) == 0 // the next plan follows the handovers
	return grouped && replans || len(l.deferredPartitions) > 0 && pays(deferredMove) || slices.ContainsFunc(l.Moves, func(m Move) bool {
		return !m.paused && (m.Reason == ring.ReasonBalance || m.Reason == ring.ReasonSpread) && pays(&m)
	})
}

// deferredMove stands for a move of a later plan, whose nodes are not known yet.
var deferredMove = &Move{To: ring.Replica{Store: 1}, Reason: ring.ReasonBalance}

// attributedWork returns the planned moves that are left for op, and all its moves from its start to the end of the plan.
func (l *Remaining) attributedWork(op *kringv1.Operation) (left, total Share) {
	total = Share{Copies: op.GetMoved().GetCopies(), Bytes: op.GetMoved().GetBytes()}
	add := func(id ring.PartitionID, begun bool) {
		l.addCopies(&left, id, 1, 1, begun)
		if !begun {
			total.Copies, total.Bytes = total.Copies+1, total.Bytes+copySizeOf(l.Bytes, id)
		}
	}
	pays := l.attributedTo(op)
	for i := range l.Moves {
		// The partition map may be newer than the plan.
		if m, p := &l.Moves[i], &l.Table.Partitions[l.Moves[i].Partition]; pays(m) && !p.IsInSync(m.To) {
			add(p.ID, p.IsJoining(m.To))
		}
	}
	if pays(deferredMove) {
		for _, id := range l.deferredPartitions {
			add(id, false)
		}
	}
	return left, total
}

// attributedTo returns a function that reports whether a move counts for op. A move counts for the operations of its nodes. Any other move counts for
// the newest operation that may have caused it.
func (l *Remaining) attributedTo(op *kringv1.Operation) func(*Move) bool {
	others := slices.DeleteFunc(slices.Clone(l.Control.Open), func(o *kringv1.Operation) bool { return o.GetId() == op.GetId() })
	return func(m *Move) bool {
		switch {
		case m.To.IsZero():
			return false
		case l.involvesNodesOf(m, op):
			return true
		}
		return mayCauseIndirectMove(op, m) && !slices.ContainsFunc(others, func(o *kringv1.Operation) bool {
			return l.involvesNodesOf(m, o) || o.GetId() > op.GetId() && o.GetState() == state.OpRunning && mayCauseIndirectMove(o, m)
		})
	}
}

// involvesNodesOf reports whether m changes the copies of a node of op in the way that op needs.
func (l *Remaining) involvesNodesOf(m *Move, op *kringv1.Operation) bool {
	return slices.ContainsFunc(state.Subjects(op), func(id string) bool {
		node := ring.NodeID(id)
		if !state.Leaves(op) {
			return m.touches(node)
		}
		return m.From.Node == node || m.Reason == ring.ReasonRepair && state.NamesNode(l.Table.Partitions[m.Partition].Joining, node)
	})
}

// mayCauseIndirectMove reports whether op can be the cause of a move between other nodes.
func mayCauseIndirectMove(op *kringv1.Operation, m *Move) bool {
	return m.Reason != ring.ReasonRepair || state.Leaves(op) || op.GetKind() == state.OpReplication
}

// atLeast returns s with no fewer copies and bytes than other has.
func (s Share) atLeast(other Share) Share {
	return Share{
		Copies: max(s.Copies, other.Copies), moving: max(s.moving, other.moving), Bytes: max(s.Bytes, other.Bytes), PerSecond: max(s.PerSecond, other.PerSecond),
	}
}
