package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// Each operation has an account of its moves, which is replicated, so that a new leader continues it. A stored move
// (intents.go) names its open operations, and counts for them while HasArrived holds. The end of an operation adds
// these moves to Operation.Moved. Below clusterlevel.Intents, that field counts each move when it begins.

// HasArrived reports whether the copy of a move counts as moved in p: it has all data and is on a node that is not
// down, or a later move has replaced it.
func HasArrived(t *ring.Table, p *ring.Partition, m *kringv1.StoredMove) bool {
	to := ringpb.ToReplica(m.GetTo())
	isLive := t.Holds(to) && t.Member(to.Node).State != ring.MemberDown
	return m.GetPassedOn() || isLive && (p.IsInSync(to) || m.GetArrived() && t.HasCopy(p, to))
}

// startMoveAccounting gives a new operation its account, with the moves in progress that serve it. planned has the
// leader's figures, and may be nil.
func (s *State) startMoveAccounting(op, planned *kringv1.Operation) {
	if s.Table.Settings.Level >= clusterlevel.Operations {
		op.Moved, op.Minimum, op.HeldBefore = &kringv1.Amount{}, planned.GetMinimum(), planned.GetHeldBefore()
	}
	serves := func(in *kringv1.PartitionIntent, m *kringv1.StoredMove) bool {
		p := &s.Table.Partitions[in.GetPartition()]
		move := &kringv1.PlannedMove{Partition: in.GetPartition(), From: m.GetFrom(), To: m.GetTo().GetNodeId()}
		if m.GetFrom() == "" {
			move.Reason = ring.ReasonRepair.String()
		}
		return isUnderWay(m, p) && (involves(s.Table, op, move) || len(m.GetOperationIds()) == 0 && mayCause(op, move))
	}
	(&intentEditor{State: s}).editWhere(func(in *kringv1.PartitionIntent) bool {
		return slices.ContainsFunc(in.GetMoves(), func(m *kringv1.StoredMove) bool { return serves(in, m) })
	}, func(in *kringv1.PartitionIntent) {
		for _, m := range in.GetMoves() {
			if serves(in, m) {
				m.OperationIds = append(m.OperationIds, op.GetId())
			}
		}
	})
}

// finishMoveAccounting closes the account of an operation that has ended. minimum is nil unless it is done. Sizes are
// estimates from different moments, and limits may have changed. So the minimum is cut to what was really needed.
func (s *State) finishMoveAccounting(op *kringv1.Operation, minimum *kringv1.Amount) {
	if op.GetMoved() == nil {
		return
	}
	counts := func(m *kringv1.StoredMove) bool { return slices.Contains(m.GetOperationIds(), op.GetId()) }
	(&intentEditor{State: s}).editWhere(func(in *kringv1.PartitionIntent) bool {
		return slices.ContainsFunc(in.GetMoves(), counts)
	}, func(in *kringv1.PartitionIntent) {
		for _, m := range in.GetMoves() {
			if counts(m) && HasArrived(s.Table, &s.Table.Partitions[in.GetPartition()], m) {
				op.Moved.Copies, op.Moved.Bytes = op.Moved.GetCopies()+1, op.Moved.GetBytes()+m.GetBytes()
			}
			m.OperationIds = slices.DeleteFunc(m.OperationIds, func(id uint64) bool { return id == op.GetId() })
		}
	})
	if minimum == nil {
		return
	}
	op.Minimum = &kringv1.Amount{
		Copies: min(minimum.GetCopies(), op.GetMoved().GetCopies()), Bytes: min(minimum.GetBytes(), op.GetMoved().GetBytes()),
		Millis: min(minimum.GetMillis(), uint64(max(op.GetEndedUnixMillis()-op.GetStartedUnixMillis(), 0))),
	}
}

// attributeMoves returns the operations for which each move of a change counts. s.Table must not have the change yet.
func (s *State) attributeMoves(c *kringv1.ChangePartitionCommand) (operations [][]uint64) {
	if len(c.GetMoves()) == 0 {
		return nil
	}
	open := s.Operations.filterOpen(func(op *kringv1.Operation) bool { return op.GetMoved() != nil })
	operations = make([][]uint64, len(c.GetMoves()))
	for i, mv := range c.GetMoves() {
		for _, op := range open {
			if CountsFor(s.Table, open, op, mv) {
				operations[i] = append(operations[i], op.GetId())
			}
		}
	}
	return operations
}

// countBegunMoves adds the moves of a change without an intent to their operations.
func (s *State) countBegunMoves(index uint64, c *kringv1.ChangePartitionCommand, operations [][]uint64) {
	for i, mv := range c.GetMoves() {
		for _, id := range operations[i] {
			at, _ := s.Operations.find(id)
			next := proto.CloneOf(s.Operations.List[at])
			next.Moved.Copies++
			next.Moved.Bytes += mv.GetBytes()
			s.Operations.Put(index, next)
		}
	}
}

// CountsFor reports whether a move counts for op if it begins now. It counts for the open operations of its nodes. Any
// other move counts for the newest one that may have caused it.
func CountsFor(t *ring.Table, open []*kringv1.Operation, op *kringv1.Operation, mv *kringv1.PlannedMove) bool {
	// The total of an operation must not change with a pause, but old logs must keep their meaning.
	isCause := func(o *kringv1.Operation) bool {
		return mayCause(o, mv) && (o.GetState() == OpRunning || t.Settings.Level >= clusterlevel.Intents)
	}
	isNewerCause := func(o *kringv1.Operation) bool { return o.GetId() > op.GetId() && isCause(o) }
	isInvolved := func(o *kringv1.Operation) bool { return involves(t, o, mv) }
	return isInvolved(op) ||
		isCause(op) && !slices.ContainsFunc(open, isNewerCause) && !slices.ContainsFunc(open, isInvolved)
}

// involves reports whether a move changes the copies of a node of op in the way that op needs.
func involves(t *ring.Table, op *kringv1.Operation, mv *kringv1.PlannedMove) bool {
	p, rereplicates := t.Partition(ring.PartitionID(mv.GetPartition())), mv.GetReason() == ring.ReasonRepair.String()
	// Views add up joins, so a move between two nodes that join must count only once.
	onlyReceives := op.GetKind() == OpJoin && t.Settings.Level >= clusterlevel.Intents
	return slices.ContainsFunc(Subjects(op), func(id string) bool {
		if !Leaves(op) {
			return id == mv.GetTo() || id == mv.GetFrom() && !onlyReceives
		}
		return id == mv.GetFrom() || rereplicates && p != nil && NamesNode(p.Joining, ring.NodeID(id))
	})
}

// mayCause reports whether op can be the cause of a move between other nodes.
func mayCause(op *kringv1.Operation, mv *kringv1.PlannedMove) bool {
	return mv.GetReason() != ring.ReasonRepair.String() || Leaves(op) || op.GetKind() == OpReplication
}
