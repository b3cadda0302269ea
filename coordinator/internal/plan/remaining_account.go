package plan

import (
	"slices"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// account is the state of an operation's moves. The preview, the announcement and the progress all report it, and the
// summary has its final value of arrived. Its total is arrived and pending together.
type account struct {
	arrived Share
	pending Share // with the whole size of each copy
	left    Share // pending, without the bytes that joiners have received
	lost    int   // copies that had arrived, and are no longer in sync
	// isEstimate says that the leader is too new to know the sizes of the pending copies.
	isEstimate bool
}

func (a *account) total() Share {
	return Share{Copies: a.arrived.Copies + a.pending.Copies, Bytes: a.arrived.Bytes + a.pending.Bytes}
}

// expect adds what pending lacks of an estimate.
func (a *account) expect(s Share) {
	if s.Copies <= a.pending.Copies {
		return
	}
	more := s.minus(a.pending)
	a.pending.add(more)
	a.left.add(more)
}

func (s *Share) add(more Share) { s.Copies, s.Bytes = s.Copies+more.Copies, s.Bytes+more.Bytes }

func (s Share) minus(other Share) Share {
	return Share{Copies: s.Copies - min(s.Copies, other.Copies), Bytes: s.Bytes - min(s.Bytes, other.Bytes)}
}

// pendingCopies are the copies of one partition that an operation waits for.
type pendingCopies struct {
	receivers []ring.NodeID
	atLeast   int  // also counts copies that have no receiver yet
	moving    bool // one of them receives data
}

// accountOf returns the account of an open operation.
func (l *Remaining) accountOf(op *kringv1.Operation) account {
	a := account{arrived: Share{Copies: op.GetMoved().GetCopies(), Bytes: op.GetMoved().GetBytes()}}
	pending := make([]pendingCopies, len(l.Table.Partitions))
	l.addPlannedMoves(&a, op, pending)
	l.addStoredMoves(&a, op, pending)
	if state.Leaves(op) || op.GetKind() == state.OpReplication { // the map shows their work even if no plan has it
		l.eachRequired(op, func(id ring.PartitionID, _, moves int, moving bool) {
			pending[id].atLeast = max(pending[id].atLeast, moves)
			pending[id].moving = pending[id].moving || moving && moves > 0
		})
	}
	var received uint64
	for i, c := range pending {
		if c.moving {
			received += l.Under[ring.PartitionID(i)].Bytes
		}
		if id, count := ring.PartitionID(i), max(len(c.receivers), c.atLeast); count > 0 {
			l.addCopies(&a.pending, id, count, count, false)
			l.addCopies(&a.left, id, count, count, c.moving)
		}
	}
	l.addEstimates(&a, op, received)
	return a
}

// addPlannedMoves adds the moves of this plan and the later ones that count for op, unless they are stored.
func (l *Remaining) addPlannedMoves(a *account, op *kringv1.Operation, pending []pendingCopies) {
	counts := l.attributedTo(op)
	countsBegun := a.arrived.Copies > 0
	for _, m := range slices.Concat(l.Moves, l.LaterMoves()) {
		p, c := &l.Table.Partitions[m.Partition], &pending[m.Partition] // the map may be newer than the plan
		if p.IsInSync(m.To) || !m.unplaced && slices.Contains(c.receivers, m.To.Node) {
			continue
		}
		begun := p.IsJoining(m.To)
		if begun && (!countsBegun || l.isStored(&m)) || !counts(&m) {
			continue
		}
		c.receivers = append(c.receivers, m.To.Node)
		if begun { // Operation.Moved has it already
			a.arrived, c.moving = a.arrived.minus(Share{Copies: 1, Bytes: m.Bytes}), l.isMoving(p)
		}
	}
}

// attributedTo returns a function that reports whether a move adds a copy and counts for op.
func (l *Remaining) attributedTo(op *kringv1.Operation) func(*Move) bool {
	return func(m *Move) bool {
		return (m.unplaced || !m.To.IsZero()) && state.CountsFor(l.Table, l.Control.Open, op, m.Planned())
	}
}

func (l *Remaining) isStored(m *Move) bool {
	return slices.ContainsFunc(l.Control.Intents.Of(m.Partition).GetMoves(), func(stored *kringv1.StoredMove) bool {
		return ringpb.ToReplica(stored.GetTo()) == m.To
	})
}

// addStoredMoves adds the moves that have begun for op.
func (l *Remaining) addStoredMoves(a *account, op *kringv1.Operation, pending []pendingCopies) {
	for i, intent := range l.Control.Intents.ByPartition {
		p, c := &l.Table.Partitions[i], &pending[i]
		for _, m := range intent.GetMoves() {
			if !slices.Contains(m.GetOperationIds(), op.GetId()) {
				continue
			}
			to := ringpb.ToReplica(m.GetTo())
			failed := l.isNodeFailed(to.Node)
			if m.GetPassedOn() || !failed && state.HasArrived(l.Table, p, m) {
				a.arrived.add(Share{Copies: 1, Bytes: m.GetBytes()})
				continue
			}
			if m.GetArrived() {
				a.lost++
			}
			named := l.Table.Holds(to) && (p.IsJoining(to) || p.IsInSync(to))
			switch {
			case !named || failed && l.nodesToReplace[to.Node] || l.Table.Member(to.Node).State == ring.MemberDraining:
				c.atLeast = max(c.atLeast, min(l.missingCopies(p), 1)) // the copy needs another receiver
			case !l.View.Follows(l.Table, p, to) && !slices.Contains(c.receivers, to.Node):
				c.receivers, c.moving = append(c.receivers, to.Node), c.moving || !failed && l.isMoving(p)
			}
		}
	}
}

// addEstimates completes an account for which moves or sizes are not known. Its joiners have received so many bytes.
func (l *Remaining) addEstimates(a *account, op *kringv1.Operation, received uint64) {
	node, isJoin := ring.NodeID(op.GetNodeId()), op.GetKind() == state.OpJoin
	announced := Share{Copies: op.GetCopiesTotal(), Bytes: op.GetBytesTotal()}
	switch stalled := l.isStalled(op); {
	case isJoin && (l.planPredates(op) || stalled && l.nodeTarget(node).Share == 0):
		a.expect(l.fairShareOfCopies(node).minus(l.copiesOnNode(node)))
	case l.planPredates(op) && (a.pending.Copies == 0 || op.GetMoved() != nil):
		a.expect(announced.minus(a.arrived))
	case stalled && a.pending.Copies == 0 && !state.Leaves(op):
		off := l.nodeTarget(node).Off
		a.expect(Share{Copies: uint32(off), Bytes: uint64(off) * l.meanCopyBytes()})
	}
	a.isEstimate = l.Bytes == nil || l.sizesAreGuessed && a.arrived.Bytes > 0
	if a.isEstimate { // the announcement and the copies that have arrived say more than Bytes does
		mean := a.arrived.Bytes / uint64(max(a.arrived.Copies, 1))
		a.pending.Bytes = max(announced.minus(a.arrived).Bytes, mean*uint64(a.pending.Copies))
		a.left.Bytes = a.pending.Bytes - min(received, a.pending.Bytes)
	}
	onlyDeletes := a.total().Copies == 0
	if onlyDeletes {
		a.expect(l.Of(op))
	}
	if isJoin && op.GetMoved() == nil { // it has started below clusterlevel.Operations
		a.arrived = l.copiesOnNode(node)
	} else if onlyDeletes || op.GetMoved() == nil {
		a.arrived = announced.minus(a.pending)
	}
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
	isOwn := l.attributedTo(op)
	counts := func(m Move) bool {
		return !m.paused && (m.Reason == ring.ReasonBalance || m.Reason == ring.ReasonSpread) && isOwn(&m)
	}
	replans := !l.planIsCurrent || l.hasStepsLeft && len(l.Moves) == 0 // the next plan follows the handovers
	return grouped && replans || slices.ContainsFunc(l.deferredMoves, counts) || slices.ContainsFunc(l.Moves, counts)
}

// copiesOnNode returns the in-sync copies of a node.
func (l *Remaining) copiesOnNode(node ring.NodeID) (held Share) {
	for i := range l.Table.Partitions {
		if p := &l.Table.Partitions[i]; state.NamesNode(p.InSync, node) {
			held.add(Share{Copies: 1, Bytes: copySizeOf(l.Bytes, p.ID)})
		}
	}
	return held
}

// fairShareOfCopies returns the copies of a node by its weight, beside the nodes that are up.
func (l *Remaining) fairShareOfCopies(node ring.NodeID) Share {
	var own, all uint64
	for i := range l.Table.Members {
		m := &l.Table.Members[i]
		if m.Node == node {
			own = uint64(m.Weight)
		}
		if m.Node == node || m.State == ring.MemberUp {
			all += uint64(m.Weight)
		}
	}
	partitions := uint64(len(l.Table.Partitions))
	copies := min(partitions, partitions*uint64(l.Table.Settings.Replicas)*own/max(all, 1))
	return Share{Copies: uint32(copies), Bytes: l.meanCopyBytes() * copies}
}

// meanCopyBytes returns the mean size of a copy.
func (l *Remaining) meanCopyBytes() (bytes uint64) {
	for i := range l.Table.Partitions {
		bytes += copySizeOf(l.Bytes, l.Table.Partitions[i].ID)
	}
	return bytes / uint64(max(len(l.Table.Partitions), 1))
}
