package web

import (
	"context"
	"sync"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// twinStarted is the start time of all events and operations in a simulated cluster, in Unix milliseconds.
const twinStarted = 1_700_000_000_000

// fixedControl is a Control whose answers do not depend on earlier calls. Package admin tests the changes.
type fixedControl struct {
	mu         sync.Mutex
	operations []*kringv1.Operation
	events     []*kringv1.Event
}

func newFixedControl() *fixedControl {
	return &fixedControl{events: []*kringv1.Event{
		{Id: 10496, UnixMillis: twinStarted, Type: kringv1.Event_TYPE_NODE_DOWN, NodeId: "n3", Text: "n3 is down"},
		{Id: 10752, UnixMillis: twinStarted + 2500, Type: kringv1.Event_TYPE_NODE_UP, NodeId: "n3", Text: "n3 is up again"},
	}}
}

func (*fixedControl) StartOperation(_ context.Context, req *kringv1.StartOperationRequest) (*kringv1.StartOperationResponse, error) {
	return &kringv1.StartOperationResponse{Operation: drainOfN3(), Plan: &kringv1.OperationPlan{
		Copies: 2, Nodes: []*kringv1.NodeBalance{{NodeId: "n2"}}, Moves: []*kringv1.PlannedMove{{From: req.GetOperation().GetNodeId(), To: "n2", Reason: "drain"}},
	}}, nil
}

func (*fixedControl) ChangeOperation(context.Context, *kringv1.ChangeOperationRequest) (*kringv1.ChangeOperationResponse, error) {
	return &kringv1.ChangeOperationResponse{Operation: drainOfN3()}, nil
}

func (c *fixedControl) ListOperations(context.Context, *kringv1.ListOperationsRequest) (*kringv1.ListOperationsResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	resp := &kringv1.ListOperationsResponse{}
	for _, op := range c.operations {
		resp.Operations = append(resp.Operations, &kringv1.OperationProgress{
			Operation: op, CopiesLeft: 1, CopiesMoving: 1, BytesLeft: 1 << 20, BytesPerSecond: 1 << 21, EtaMillis: 500,
		})
	}
	return resp, nil
}

func (*fixedControl) SetRebalance(_ context.Context, req *kringv1.SetRebalanceRequest) (*kringv1.SetRebalanceResponse, error) {
	return &kringv1.SetRebalanceResponse{Rebalance: req.GetRebalance()}, nil
}

func (c *fixedControl) GetRebalance(context.Context) (*kringv1.GetRebalanceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &kringv1.GetRebalanceResponse{
		Rebalance: &kringv1.Rebalance{TransfersPerNode: 8, Transfers: 64, NodeBytesPerSecond: 64 << 20, Guard: &kringv1.Guard{}},
		MovesLeft: 1, BytesLeft: 1 << 20, BytesPerSecond: 1 << 21, EtaMillis: 500,
		GuardP99Micros: 6200, GuardShare: 0.7, Clients: &kringv1.ClientLatency{RequestsPerSecond: 5120, P50Micros: 610, P99Micros: 4100},
		Transfers: []*kringv1.Transfer{{
			Partition: 1, From: "n3", To: "n2", BytesDone: 1 << 20, BytesTotal: 3 << 19, StartedUnixMillis: twinStarted, Reason: "drain",
			Phase: "snapshot", BytesPerSecond: 1 << 21,
		}},
		Nodes: []*kringv1.NodeBalance{{NodeId: "n2", CopiesBefore: 5, CopiesAfter: 6, PrimariesBefore: 2, PrimariesAfter: 2, Share: 6}},
	}, nil
}

func (c *fixedControl) WatchEvents(ctx context.Context, _ *kringv1.WatchEventsRequest, take func(*kringv1.WatchEventsResponse) error) error {
	if err := take(&kringv1.WatchEventsResponse{Events: c.events, NewestId: c.events[len(c.events)-1].GetId()}); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

func (*fixedControl) RaiseLevel(context.Context, *kringv1.RaiseLevelRequest) (*kringv1.RaiseLevelResponse, error) {
	return &kringv1.RaiseLevelResponse{Level: &kringv1.Level{}}, nil
}

func (*fixedControl) SetDefaultTTL(
	_ context.Context, req *kringv1.SetDefaultTTLRequest,
) (*kringv1.SetDefaultTTLResponse, error) {
	return &kringv1.SetDefaultTTLResponse{Rules: []*kringv1.DefaultTTL{req.GetRule()}}, nil
}

func (*fixedControl) SetPrimaryZones(
	context.Context, *kringv1.SetPrimaryZonesRequest,
) (*kringv1.SetPrimaryZonesResponse, error) {
	return &kringv1.SetPrimaryZonesResponse{}, nil
}

func (*fixedControl) SetSideline(
	_ context.Context, req *kringv1.SetSidelineRequest,
) (*kringv1.SetSidelineResponse, error) {
	nodes := []*kringv1.Sideline{{NodeId: req.GetBegin()}}
	return &kringv1.SetSidelineResponse{Sidelining: &kringv1.Sidelining{Nodes: nodes}}, nil
}

func (*fixedControl) ListTokens(context.Context, *kringv1.ListTokensRequest) (*kringv1.ListTokensResponse, error) {
	return &kringv1.ListTokensResponse{}, nil
}

func (*fixedControl) PutToken(context.Context, *kringv1.PutTokenRequest) (*kringv1.PutTokenResponse, error) {
	return &kringv1.PutTokenResponse{}, nil
}

func (*fixedControl) RevokeToken(context.Context, *kringv1.RevokeTokenRequest) (*kringv1.RevokeTokenResponse, error) {
	return &kringv1.RevokeTokenResponse{Existed: true}, nil
}
