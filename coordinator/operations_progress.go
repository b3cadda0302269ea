package coordinator

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/internal/weigh"
	"github.com/kringdb/kring/coordinator/plan"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/movecost"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const maxPlannedMoves = 1000 // listed in a dry run

// left returns what the current plan has left to do. It reads the operations before the partition map, so a plan for
// this map takes them into account.
func (c *Coordinator) left(now time.Time) *plan.Remaining {
	l := &plan.Remaining{Control: c.machine.control(), Table: c.mapFeed.table(), Under: map[ring.PartitionID]plan.Share{}, Pace: c.moves.Pace(), Now: now}
	var report kringv1.GetRebalanceResponse
	c.moves.Report(&report, now)
	for _, t := range report.GetTransfers() {
		s := l.Under[ring.PartitionID(t.GetPartition())]
		s.Bytes, s.PerSecond = s.Bytes+t.GetBytesDone(), s.PerSecond+t.GetBytesPerSecond()
		l.Under[ring.PartitionID(t.GetPartition())] = s
	}
	l.Received = c.moves.Received(now)
	c.planner.Tell(l)
	return l
}

// planFrom returns the planner's input for s, which may differ from the decided state.
func (c *Coordinator) planFrom(s *state.State, now time.Time) (*plan.Input, error) {
	v := c.beats.view(s.Table, c.gossipsNow(), now)
	if v == nil {
		return nil, kverr.Retry(kverr.NotLeader, leadEvery, "this coordinator was elected a moment ago: ask again")
	}
	owners, err := s.Table.PreferredOwners()
	if err != nil {
		owners = nil // all nodes are draining: plan without preferred owners
	}
	// Paused moves will resume later, so the plan includes them.
	return &plan.Input{
		Table: s.Table, View: v, Out: outOf(s.Table, v, s.MemberSince, s.Sidelining, c.cfg.OutAfter, c.beats.wall(s.Table, now)), Preferred: owners,
		Rebalance: state.WithDefaults(nil), Bytes: c.sizes.estimator(c.beats.meanCopyOnDisk), Measured: c.sizes.measured(),
		Weights: weigh.ForPlan(s.Weights, c.beats.wall(s.Table, now)),
	}, nil
}

// counted returns op with the number of copies and bytes that it has to move, according to the plan that follows from
// it.
func (c *Coordinator) counted(op *kringv1.Operation, trial *state.State, now time.Time) (*kringv1.Operation, error) {
	in, err := c.planFrom(trial, now)
	if err != nil {
		return nil, err
	}
	next, err := plan.Make(in)
	if err != nil {
		return nil, kverr.Newf(kverr.Internal, "plan: %v", err)
	}
	l := plan.Remaining{Table: trial.Table, Moves: next.List(in), Bytes: in.Bytes, View: in.View, Control: trial.Control()}
	s := l.Of(op)
	op = proto.CloneOf(op)
	op.CopiesTotal, op.BytesTotal = s.Copies, s.Bytes
	return op, nil
}

// preview describes what op would do. It follows the plan to its end.
func (c *Coordinator) preview(op *kringv1.Operation, trial *state.State, now time.Time) (*kringv1.OperationPlan, error) {
	in, err := c.planFrom(trial, now)
	if err != nil {
		return nil, err
	}
	whole, err := plan.ToEnd(in)
	if err != nil {
		return nil, kverr.Newf(kverr.Internal, "plan: %v", err)
	}
	out := &kringv1.OperationPlan{}
	for i := range whole.Moves {
		m := &whole.Moves[i]
		if len(out.GetMoves()) < maxPlannedMoves {
			out.Moves = append(out.Moves, &kringv1.PlannedMove{
				Partition: uint32(m.Partition), From: string(m.From.Node), To: string(m.To.Node), Reason: m.Reason.String(), Bytes: m.Bytes,
			})
		}
		if !m.To.IsZero() {
			out.Copies++
			out.Bytes += m.Bytes
		}
	}
	limited := *in
	limited.Rebalance = c.machine.control().Rebalance
	out.DurationMillis = uint64(c.moves.LeastDuration(&limited, whole.Moves, movecost.Copy).Milliseconds())
	for i, n := range whole.After {
		b := whole.Before[i]
		out.Nodes = append(out.Nodes, &kringv1.NodeBalance{
			NodeId: string(n.Node), CopiesBefore: uint32(b.Copies), CopiesAfter: uint32(n.Copies),
			PrimariesBefore: uint32(b.Primaries), PrimariesAfter: uint32(n.Primaries), Share: n.Share,
		})
	}
	out.Notes = c.notes(op, in, whole)
	return out, nil
}

// notes tells operators what the figures do not show.
func (c *Coordinator) notes(op *kringv1.Operation, in *plan.Input, whole *plan.Outcome) []string {
	var notes []string
	add := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
	node := op.GetNodeId()
	switch op.GetKind() {
	case state.OpDrain:
		add("%s moves its copies to other nodes and remains a member", node)
	case state.OpUndrain:
		add("%s receives its share again", node)
	case state.OpRemove:
		add("%s is removed once it has no copies; the cluster then refuses its data directory", node)
	case state.OpReplace:
		add("%s receives the copies of %s; then %s is removed, and the cluster refuses its data directory", op.GetOtherNodeId(),
			node, node)
	case state.OpWeight:
		add("the weight of %s changes from %d to %d", node, op.GetWeightBefore(), in.Table.Member(ring.NodeID(node)).Weight)
	case state.OpZone:
		add("the zone of %s changes from %s to %s", node, plan.ZoneText(op.GetZoneBefore()), plan.ZoneText(in.Table.Member(ring.NodeID(node)).Zone))
	case state.OpReplication:
		add("each partition has %d copies instead of %d, and serves with %d in sync", op.GetReplicas(), op.GetReplicasBefore(), op.GetMinInSync())
	}
	if m := in.Table.Member(ring.NodeID(node)); m != nil && in.View[m.Node].Health == plan.Failed && (state.Removes(op) || op.GetKind() == state.OpDrain) {
		add("%s is down: its copies are re-replicated from the others", node)
	}
	if c.machine.control().Rebalance.GetPaused() {
		add("transfers are paused: none starts before kring rebalance resume")
	}
	if len(whole.Moves) > maxPlannedMoves {
		add("of %d moves the first %d are listed", len(whole.Moves), maxPlannedMoves)
	}
	return notes
}

// endOperations ends the operations that have nothing left to do. For a removal or a replacement, it also removes the
// node from the cluster.
func (l *leader) endOperations(now time.Time) error {
	open := l.machine.control().Open
	if len(open) == 0 || !l.mapFeed.table().Formed() {
		return nil
	}
	if now.Sub(l.endsLooked) < leadEvery {
		return nil // to list the remaining moves costs too much for every decision
	}
	l.endsLooked = now
	left := l.left(now)
	for _, op := range left.Control.Open {
		if op.GetState() == state.OpPaused || !left.Done(op) {
			continue
		}
		cmd, name := changeOperationTo(op.GetId(), state.OpDone, ""), "change_operation"
		if m := left.Table.Member(ring.NodeID(op.GetNodeId())); m != nil && state.Removes(op) {
			name, cmd = "remove_member", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_RemoveMember{
				RemoveMember: &kringv1.RemoveMemberCommand{NodeId: string(m.Node), StoreId: uint64(m.Store), OperationId: op.GetId()},
			}}
		}
		switch _, err := l.propose(name, cmd); kverr.CodeOf(err) {
		case kringv1.ErrorCode_ERROR_CODE_UNSPECIFIED:
			l.cfg.Logger.Info("operation has ended", "id", op.GetId(), "what", state.Describe(op))
		case kverr.Conflict, kverr.NotFound: // an operator was faster, or the state has changed: the next round sees it
		default:
			return err
		}
	}
	return nil
}
