package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// From ring.OperationsLevel on, each operation has an account of the moves that began for it. The planner names them in
// its changes. So the account is replicated, and a new leader continues it.

// startMoveAccounting gives a new operation its account. planned has the leader's figures, and may be nil.
func (s *State) startMoveAccounting(op, planned *kringv1.Operation) {
	if s.Table.Settings.Level >= ring.OperationsLevel {
		op.Moved, op.Minimum, op.HeldBefore = &kringv1.Amount{}, planned.GetMinimum(), planned.GetHeldBefore()
	}
}

// finishMoveAccounting stores the minimum of an operation that is done. Sizes are estimates from different moments, and limits may
// have changed. So the minimum is cut to what the operation has really needed.
func finishMoveAccounting(op *kringv1.Operation, minimum *kringv1.Amount) {
	if op.GetMoved() == nil || minimum == nil {
		return
	}
	op.Minimum = &kringv1.Amount{
		Copies: min(minimum.GetCopies(), op.GetMoved().GetCopies()), Bytes: min(minimum.GetBytes(), op.GetMoved().GetBytes()),
		Millis: min(minimum.GetMillis(), uint64(max(op.GetEndedUnixMillis()-op.GetStartedUnixMillis(), 0))),
	}
}

// attributeMoves adds moves that begin now to the open operations. s.Table must not have them yet.
func (s *State) attributeMoves(index uint64, moves []*kringv1.PlannedMove) {
	if len(moves) == 0 {
		return
	}
	open := s.Operations.filterOpen(func(op *kringv1.Operation) bool { return op.GetMoved() != nil })
	next := make([]*kringv1.Operation, len(open))
	for _, mv := range moves {
		for _, i := range attributedOperations(open, mv, s.Table.Partition(ring.PartitionID(mv.GetPartition()))) {
			if next[i] == nil {
				next[i] = proto.CloneOf(open[i])
			}
			next[i].Moved.Copies++
			next[i].Moved.Bytes += mv.GetBytes()
		}
	}
	for _, op := range next {
		if op != nil {
			s.Operations.Put(index, op)
		}
	}
}

// attributedOperations returns the positions of the operations for which a move counts: those of its nodes. Any other move counts
// for the newest operation that may have caused it.
func attributedOperations(open []*kringv1.Operation, mv *kringv1.PlannedMove, p *ring.Partition) (at []int) {
	rereplicates := mv.GetReason() == ring.ReasonRepair.String()
	for i, op := range open {
		if slices.ContainsFunc(Subjects(op), func(id string) bool {
			if !Leaves(op) {
				return id == mv.GetTo() || id == mv.GetFrom()
			}
			return id == mv.GetFrom() || rereplicates && p != nil && NamesNode(p.Joining, ring.NodeID(id))
		}) {
			at = append(at, i)
		}
	}
	for i := len(open) - 1; i >= 0 && len(at) == 0; i-- {
		if op := open[i]; op.GetState() == OpRunning && (!rereplicates || Leaves(op) || op.GetKind() == OpReplication) {
			at = append(at, i)
		}
	}
	return at
}
