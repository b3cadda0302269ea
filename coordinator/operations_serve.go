package coordinator

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

func (s server) StartOperation(ctx context.Context, req *kringv1.StartOperationRequest) (*kringv1.StartOperationResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "StartOperation", req, s.startOperation, peerClient.StartOperation)
}

func (s server) ChangeOperation(ctx context.Context, req *kringv1.ChangeOperationRequest) (*kringv1.ChangeOperationResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "ChangeOperation", req, s.changeOperation, peerClient.ChangeOperation)
}

func (s server) ListOperations(ctx context.Context, req *kringv1.ListOperationsRequest) (*kringv1.ListOperationsResponse, error) {
	return runOnLeader(ctx, s.Coordinator, "ListOperations", req, s.listOperations, peerClient.ListOperations)
}

func (s server) SetRebalance(ctx context.Context, req *kringv1.SetRebalanceRequest) (*kringv1.SetRebalanceResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "SetRebalance", req, s.setRebalanceSettings, peerClient.SetRebalance)
}

func (s server) GetRebalance(ctx context.Context, req *kringv1.GetRebalanceRequest) (*kringv1.GetRebalanceResponse, error) {
	return runOnLeader(ctx, s.Coordinator, "GetRebalance", req, s.getRebalanceStatus, peerClient.GetRebalance)
}

// proposeIdempotent proposes a command that can safely be decided twice. If the outcome is unknown, the caller may try
// again.
func (c *Coordinator) proposeIdempotent(name string, cmd *kringv1.CoordinatorCommand) (state.Result, error) {
	r, err := c.propose(name, cmd)
	if kverr.CodeOf(err) == kverr.OutcomeUnknown {
		return r, kverr.Retry(kverr.Unavailable, leaderTickInterval, kverr.As(err).Message+"; to ask again does no harm")
	}
	c.wakeLeader()
	return r, err
}

// startOperation first tries the operation on a copy of the state. So it can refuse, plan or count the operation before
// it is decided. It runs only on the leader.
func (c *Coordinator) startOperation(ctx context.Context, req *kringv1.StartOperationRequest) (*kringv1.StartOperationResponse, error) {
	if err := c.checkCanPropose(); err != nil {
		return nil, err
	}
	current := c.fsm.cloneState()
	if own := current.Table.Settings.ClusterID; req.GetClusterId() != "" && req.GetClusterId() != own {
		return nil, kverr.Newf(kverr.WrongCluster, "the operation is for cluster %s, this is cluster %s", req.GetClusterId(), own)
	}
	// A retry needs no plan and no decision. Both are slow while the first copies move.
	if _, repeated := current.Operations.Tokens[req.GetToken()]; repeated && !req.GetDryRun() {
		again := &kringv1.StartOperationCommand{Operation: req.GetOperation(), Token: req.GetToken()}
		op, err := current.StartOperation(0, 0, again)
		return &kringv1.StartOperationResponse{Operation: op}, err
	}
	c.copySizes.surveyAndWait(ctx, len(current.Control().Open) > 0)
	defer c.copySizes.endCall(ctx)
	cluster, err := c.clusterForPreview(c.fsm.cloneState(), time.Now())
	if err != nil {
		return nil, err
	}
	if req.GetDryRun() {
		return cluster.DryRun(req.GetOperation())
	}
	cmd, obstacle, err := cluster.Prepare(req.GetOperation(), req.GetToken())
	if err != nil {
		return nil, err
	}
	propose := c.propose
	if cmd.Token != "" {
		propose = c.proposeIdempotent
	}
	r, err := propose("start_operation", &kringv1.CoordinatorCommand{
		Command: &kringv1.CoordinatorCommand_StartOperation{StartOperation: cmd},
	})
	if err != nil {
		return nil, err
	}
	c.cfg.Logger.Info("operation", "id", r.Operation.GetId(), "what", state.Describe(r.Operation), "copies", r.Operation.GetCopiesTotal())
	c.wakeLeader()
	op := proto.CloneOf(r.Operation)
	if obstacle != "" && !state.Ended(op) {
		op.Message = "cannot finish yet: " + obstacle
	}
	return &kringv1.StartOperationResponse{Operation: op}, nil
}

// changeOperation pauses, resumes or cancels an operation for an operator. An operator cannot mark it as done. It runs
// only on the leader.
func (c *Coordinator) changeOperation(ctx context.Context, req *kringv1.ChangeOperationRequest) (*kringv1.ChangeOperationResponse, error) {
	if err := c.checkCanPropose(); err != nil {
		return nil, err
	}
	if !slices.Contains([]kringv1.OperationState{state.OpRunning, state.OpPaused, state.OpCanceled}, req.GetState()) {
		return nil, kverr.New(kverr.BadRequest, "an operation can be paused, resumed or canceled")
	}
	if join := c.operation(req.GetId()); req.GetState() == state.OpCanceled && join.GetKind() == state.OpJoin && !state.Ended(join) {
		return c.cancelJoin(ctx, join)
	}
	r, err := c.proposeIdempotent("change_operation", changeOperationCommand(req.GetId(), req.GetState(), ""))
	if err != nil {
		return nil, err
	}
	return &kringv1.ChangeOperationResponse{Operation: r.Operation}, nil
}

// operation returns the operation with this id, or nil.
func (c *Coordinator) operation(id uint64) *kringv1.Operation {
	all := c.fsm.operations()
	if at := slices.IndexFunc(all, func(op *kringv1.Operation) bool { return op.GetId() == id }); at >= 0 {
		return all[at]
	}
	return nil
}

// cancelJoin cancels the join of a node that is still receiving its share of copies. A drain replaces the join, and
// operators can watch it and wait for it like any other. cancelJoin refuses what a drain would refuse. The node stays a
// member without copies as long as its process runs.
func (c *Coordinator) cancelJoin(ctx context.Context, join *kringv1.Operation) (*kringv1.ChangeOperationResponse, error) {
	_, err := c.startOperation(ctx, &kringv1.StartOperationRequest{
		Operation: &kringv1.Operation{Kind: state.OpDrain, NodeId: join.GetNodeId()}, Token: "cancel of operation " + state.IDText(join.GetId()),
	})
	if err != nil {
		return nil, err
	}
	if op := c.operation(join.GetId()); op != nil {
		return &kringv1.ChangeOperationResponse{Operation: op}, nil
	}
	return nil, state.NoOperation(join.GetId())
}

func changeOperationCommand(id uint64, state kringv1.OperationState, message string) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_ChangeOperation{
		ChangeOperation: &kringv1.ChangeOperationCommand{Id: id, State: state, Message: message},
	}}
}

// listOperations returns the operations, newest first. It runs only on the leader.
func (c *Coordinator) listOperations(_ context.Context, req *kringv1.ListOperationsRequest) (*kringv1.ListOperationsResponse, error) {
	if err := c.checkCanPropose(); err != nil {
		return nil, err
	}
	all := c.fsm.operations()
	if id := req.GetId(); id != 0 {
		at := slices.IndexFunc(all, func(op *kringv1.Operation) bool { return op.GetId() == id })
		if at < 0 {
			return nil, state.NoOperation(id)
		}
		all = all[at : at+1]
	}
	l := c.remainingWork(time.Now())
	resp := &kringv1.ListOperationsResponse{Operations: make([]*kringv1.OperationProgress, 0, len(all))}
	for _, op := range slices.Backward(all) {
		resp.Operations = append(resp.Operations, l.Progress(c.impact.WithFigures(op)))
	}
	return resp, nil
}

// setRebalanceSettings replaces the limits of moves. It runs only on the leader.
func (c *Coordinator) setRebalanceSettings(ctx context.Context, req *kringv1.SetRebalanceRequest) (*kringv1.SetRebalanceResponse, error) {
	if err := c.checkCanPropose(); err != nil {
		return nil, err
	}
	if err := state.CheckRebalance(req.GetRebalance()); err != nil {
		return nil, err
	}
	if _, err := c.proposeIdempotent("set_rebalance", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_SetRebalance{
		SetRebalance: &kringv1.SetRebalanceCommand{Rebalance: req.GetRebalance()},
	}}); err != nil {
		return nil, err
	}
	updateMoveLimits(c, time.Now())
	c.heartbeats.awaitNextHeartbeats(ctx, c.mapFeed.table())
	return &kringv1.SetRebalanceResponse{Rebalance: state.WithDefaults(req.GetRebalance())}, nil
}

// getRebalanceStatus returns the moves in progress and the moves that are left. It runs only on the leader.
func (c *Coordinator) getRebalanceStatus(context.Context, *kringv1.GetRebalanceRequest) (*kringv1.GetRebalanceResponse, error) {
	if err := c.checkCanPropose(); err != nil {
		return nil, err
	}
	now := time.Now()
	l := c.remainingWork(now)
	resp := &kringv1.GetRebalanceResponse{Rebalance: l.Control.Rebalance, Chosen: l.Control.Chosen}
	c.moves.Report(resp, now)
	transfers := map[ring.PartitionID][]*kringv1.Transfer{}
	for _, t := range resp.GetTransfers() {
		transfers[ring.PartitionID(t.GetPartition())] = append(transfers[ring.PartitionID(t.GetPartition())], t)
	}
	for i := range l.Moves {
		m := &l.Moves[i]
		if m.To.IsZero() {
			continue
		}
		left := m.Bytes
		for _, t := range transfers[m.Partition] {
			if !m.UnderWay || t.GetTo() != string(m.To.Node) {
				continue
			}
			t.Reason, left = m.Reason.String(), left-min(left, t.GetBytesDone())
			if t.GetAccount() != nil {
				left = t.GetBytesTotal() - t.GetBytesDone()
			}
		}
		resp.MovesLeft++
		resp.BytesLeft += left
	}
	for _, m := range l.LaterMoves() {
		resp.MovesLeft, resp.BytesLeft = resp.GetMovesLeft()+1, resp.GetBytesLeft()+m.Bytes
	}
	resp.EtaMillis = l.MillisLeft()
	resp.Nodes = l.Balance()
	if resp.GetMovesLeft() > 0 {
		resp.AwaitedNodes = l.AwaitedNodes()
	}
	return resp, nil
}
