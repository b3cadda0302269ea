package view

import (
	"time"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// OperationKinds are the names of the kinds in JSON.
var OperationKinds = map[kringv1.OperationKind]string{
	kringv1.OperationKind_OPERATION_KIND_JOIN:            "join",
	kringv1.OperationKind_OPERATION_KIND_DRAIN:           "drain",
	kringv1.OperationKind_OPERATION_KIND_UNDRAIN:         "undrain",
	kringv1.OperationKind_OPERATION_KIND_REMOVE:          "remove",
	kringv1.OperationKind_OPERATION_KIND_REPLACE:         "replace",
	kringv1.OperationKind_OPERATION_KIND_SET_WEIGHT:      "set_weight",
	kringv1.OperationKind_OPERATION_KIND_SET_ZONE:        "set_zone",
	kringv1.OperationKind_OPERATION_KIND_SET_REPLICATION: "set_replication",
	kringv1.OperationKind_OPERATION_KIND_REBALANCE:       "rebalance",
	kringv1.OperationKind_OPERATION_KIND_SET_GROUPS:      "set_groups",
}

var operationStates = map[kringv1.OperationState]string{
	kringv1.OperationState_OPERATION_STATE_RUNNING:  "running",
	kringv1.OperationState_OPERATION_STATE_PAUSED:   "paused",
	kringv1.OperationState_OPERATION_STATE_DONE:     "done",
	kringv1.OperationState_OPERATION_STATE_CANCELED: "canceled",
	kringv1.OperationState_OPERATION_STATE_FAILED:   "failed",
}

func optionalTime(millis int64) *time.Time {
	if millis == 0 {
		return nil
	}
	t := time.UnixMilli(millis).UTC()
	return &t
}

func Operation(op *kringv1.Operation) api.Operation {
	v := api.Operation{
		ID: op.GetId(), OperationRequest: api.OperationRequest{
			Kind: OperationKinds[op.GetKind()], Node: op.GetNodeId(), By: op.GetOtherNodeId(), Weight: op.GetWeight(), Zone: op.GetZone(),
			None: op.GetNoZone(), Replicas: op.GetReplicas(), MinInSync: op.GetMinInSync(), Add: op.GetAdd(), GroupSize: op.GetGroupSize(),
		},
		State: operationStates[op.GetState()], Message: op.GetMessage(), Ended: optionalTime(op.GetEndedUnixMillis()),
		CopiesTotal: int(op.GetCopiesTotal()), BytesTotal: op.GetBytesTotal(),
	}
	if started := optionalTime(op.GetStartedUnixMillis()); started != nil {
		v.Started = *started
	}
	if nodes := op.GetNodeIds(); len(nodes) > 0 {
		v.Nodes = &nodes
	}
	v.Moved = viewWork(op.GetMoved())
	if v.Moved != nil && v.Ended != nil {
		v.Moved.DurationMillis = uint64(max(op.GetEndedUnixMillis()-op.GetStartedUnixMillis(), 0))
	}
	if op.GetState() == kringv1.OperationState_OPERATION_STATE_DONE {
		v.Minimum = viewWork(op.GetMinimum())
		if v.Moved != nil && v.Moved.Copies > 0 { // the stored total is only the announcement
			v.CopiesTotal, v.BytesTotal = v.Moved.Copies, v.Moved.Bytes
		}
	}
	return v
}

func viewWork(a *kringv1.Amount) *api.Work {
	if a == nil {
		return nil
	}
	return &api.Work{Copies: int(a.GetCopies()), Bytes: a.GetBytes(), DurationMillis: a.GetMillis()}
}

// viewClientImpact returns nil if no period was measured.
func viewClientImpact(impact *kringv1.ClientImpact) *api.ClientImpact {
	var periods [3]*api.ClientPeriod
	for i, p := range impact.GetPeriods() {
		if i < len(periods) && p.GetMeasuredMillis() > 0 {
			periods[i] = &api.ClientPeriod{
				RequestsPerSecond: 1000 * float64(p.GetRequests()) / float64(p.GetMeasuredMillis()),
				P99Micros:         p.GetP99Micros(), Failed: p.GetFailed(),
				MeasuredMillis: p.GetMeasuredMillis(), Partial: p.GetPartial(),
			}
		}
	}
	if periods == [3]*api.ClientPeriod{} {
		return nil
	}
	return &api.ClientImpact{Before: periods[0], During: periods[1], After: periods[2]}
}

func viewSizes(b *kringv1.NodeBytes) *api.Sizes {
	if b == nil {
		return nil
	}
	return &api.Sizes{Before: b.GetBefore(), After: b.GetAfter()}
}

func Progress(p *kringv1.OperationProgress) api.Operation {
	v := Operation(p.GetOperation())
	v.Clients = viewClientImpact(p.GetOperation().GetClients())
	if p.GetOperation().GetEndedUnixMillis() == 0 {
		v.Progress = &api.Progress{CopiesLeft: int(p.GetCopiesLeft()), CopiesMoving: int(p.GetCopiesMoving()), BytesLeft: p.GetBytesLeft(), BytesPerSecond: p.GetBytesPerSecond(), EtaMillis: p.GetEtaMillis()}
		describeProgress(&v)
	}
	return v
}

// describeProgress completes the progress of an open operation. One that waits has no remaining time, whatever a part of it or an older
// leader estimates.
func describeProgress(op *api.Operation) {
	p := op.Progress
	p.Percent, p.Label = op.Percent(), op.Label()
	if p.Label != "running" {
		p.EtaMillis = 0
	}
	if op.State == "paused" && p.CopiesMoving > 0 && op.Message == "" {
		op.Message = "moves in progress still finish"
	}
}

func Operations(r *kringv1.ListOperationsResponse) api.Operations {
	v := api.Operations{Operations: make([]api.Operation, len(r.GetOperations()))}
	for i, p := range r.GetOperations() {
		v.Operations[i] = Progress(p)
	}
	groupConcurrentJoins(v.Operations)
	return v
}

func viewBalance(nodes []*kringv1.NodeBalance) []api.Balance {
	out := make([]api.Balance, len(nodes))
	for i, n := range nodes {
		out[i] = api.Balance{
			Node: n.GetNodeId(), CopiesBefore: int(n.GetCopiesBefore()), CopiesAfter: int(n.GetCopiesAfter()), PrimariesBefore: int(n.GetPrimariesBefore()), PrimariesAfter: int(n.GetPrimariesAfter()), Share: n.GetShare(),
			Bytes: viewSizes(n.GetBytes()), DiskUsed: viewSizes(n.GetDiskUsed()), DiskFree: viewSizes(n.GetDiskFree()),
		}
	}
	return out
}

func Plan(op *kringv1.Operation, p *kringv1.OperationPlan) api.Plan {
	v := api.Plan{
		Operation: Operation(op), Copies: int(p.GetCopies()), Bytes: p.GetBytes(), DurationMillis: p.GetDurationMillis(),
		Notes: append([]string{}, p.GetNotes()...), Nodes: viewBalance(p.GetNodes()), Moves: make([]api.Move, len(p.GetMoves())),
	}
	if verdict := p.GetVerdict(); verdict != nil {
		v.Verdict = &api.Verdict{Finishes: verdict.GetObstacle() == "", Obstacle: verdict.GetObstacle(), Warnings: append([]string{}, verdict.GetWarnings()...)}
	}
	for i, m := range p.GetMoves() {
		v.Moves[i] = api.Move{Partition: m.GetPartition(), From: m.GetFrom(), To: m.GetTo(), Reason: m.GetReason(), Bytes: m.GetBytes()}
	}
	return v
}

func Limits(r *kringv1.Rebalance) api.Limits {
	return api.Limits{
		Paused: r.GetPaused(), TransfersPerNode: r.GetTransfersPerNode(), Transfers: r.GetTransfers(),
		NodeBytesPerSecond: r.GetNodeBytesPerSecond(), RepairFloorBytesPerSecond: r.GetRepairFloorBytesPerSecond(),
		Guard: api.Guard{Off: r.GetGuard().GetOff(), P99Micros: r.GetGuard().GetP99Micros()}, BalancePaused: r.GetBalancePaused(),
	}
}

// RebalanceOf is the reverse of Limits.
func RebalanceOf(s *api.Limits) *kringv1.Rebalance {
	return &kringv1.Rebalance{
		Paused: s.Paused, TransfersPerNode: s.TransfersPerNode, Transfers: s.Transfers, NodeBytesPerSecond: s.NodeBytesPerSecond,
		RepairFloorBytesPerSecond: s.RepairFloorBytesPerSecond,
		Guard:                     &kringv1.Guard{Off: s.Guard.Off, P99Micros: s.Guard.P99Micros}, BalancePaused: s.BalancePaused,
	}
}

func Rebalance(r *kringv1.GetRebalanceResponse) api.Rebalance {
	v := api.Rebalance{
		Settings: Limits(r.GetRebalance()), MovesLeft: int(r.GetMovesLeft()), BytesLeft: r.GetBytesLeft(),
		BytesPerSecond: r.GetBytesPerSecond(), EtaMillis: r.GetEtaMillis(), GuardMicros: r.GetGuardP99Micros(),
		GuardShare: r.GetGuardShare(), LimitedBy: r.GetLimitedBy(), WaitsFor: r.GetAwaitedNodes(),
		Nodes: viewBalance(r.GetNodes()), Transfers: make([]api.Transfer, len(r.GetTransfers())),
		Clients: api.Clients{RequestsPerSecond: r.GetClients().GetRequestsPerSecond(), P50Micros: r.GetClients().GetP50Micros(), P99Micros: r.GetClients().GetP99Micros(),
			ErrorsPerSecond: r.GetClients().GetErrorsPerSecond(), Unknown: r.GetClients() == nil},
	}
	for i, t := range r.GetTransfers() {
		v.Transfers[i] = api.Transfer{
			Partition: t.GetPartition(), From: t.GetFrom(), To: t.GetTo(), Reason: t.GetReason(), Phase: t.GetPhase(),
			BytesDone: t.GetBytesDone(), BytesTotal: t.GetBytesTotal(), BytesPerSecond: t.GetBytesPerSecond(),
			Started: optionalTime(t.GetStartedUnixMillis()), Account: viewMoveAccount(t.GetAccount()),
		}
	}
	if r.GetChosen() != nil {
		v.Chosen = new(Limits(r.GetChosen()))
	}
	return v
}

// EventTypes are the names of the event types in JSON and in event streams.
var EventTypes = map[kringv1.Event_Type]string{
	kringv1.Event_TYPE_FORMED:        "formed",
	kringv1.Event_TYPE_NODE_JOINED:   "node_joined",
	kringv1.Event_TYPE_NODE_UP:       "node_up",
	kringv1.Event_TYPE_NODE_DOWN:     "node_down",
	kringv1.Event_TYPE_NODE_REMOVED:  "node_removed",
	kringv1.Event_TYPE_NODE_REPLACED: "node_replaced",
	kringv1.Event_TYPE_FAILOVER:      "failover",
	kringv1.Event_TYPE_MOVES:         "moves",
	kringv1.Event_TYPE_OPERATION:     "operation",
	kringv1.Event_TYPE_REBALANCE:     "rebalance",
	kringv1.Event_TYPE_HANDOVER:      "handover",
	kringv1.Event_TYPE_RECOVERED:     "recovered",
	kringv1.Event_TYPE_SETTINGS:      "settings",
	kringv1.Event_TYPE_COORDINATOR:   "coordinator",
	kringv1.Event_TYPE_CONCERN:       "concern",
	kringv1.Event_TYPE_RESOLVED:      "resolved",

	kringv1.Event_TYPE_NODE_SIDELINED: "sidelined",
	kringv1.Event_TYPE_NODE_RETURNED:  "returned",
}

func Event(e *kringv1.Event) api.Event {
	return api.Event{
		ID: e.GetId(), Time: time.UnixMilli(e.GetUnixMillis()).UTC(), Type: EventTypes[e.GetType()], Node: e.GetNodeId(),
		Operation: e.GetOperationId(), Count: e.GetCount(), Text: e.GetText(),
	}
}
