package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// StartOperation starts an operation. With DryRun, it only returns what the operation would do. Set a token: without
// one, the client may start the operation again after a lost answer.
func (c *Coordinators) StartOperation(
	ctx context.Context, req *kringv1.StartOperationRequest,
) (*kringv1.StartOperationResponse, error) {
	if req.GetDryRun() {
		return callWithFailover(ctx, c, coordinatorAPI.StartOperation, req, nil)
	}
	return changeWithFailover(ctx, c, coordinatorAPI.StartOperation, req)
}

// ChangeOperation pauses, resumes or cancels an operation.
func (c *Coordinators) ChangeOperation(
	ctx context.Context, req *kringv1.ChangeOperationRequest,
) (*kringv1.ChangeOperationResponse, error) {
	return changeWithFailover(ctx, c, coordinatorAPI.ChangeOperation, req)
}

// ListOperations returns the running operations and the newest of those that have ended, or only the requested one.
func (c *Coordinators) ListOperations(
	ctx context.Context, req *kringv1.ListOperationsRequest,
) (*kringv1.ListOperationsResponse, error) {
	return callWithFailover(ctx, c, coordinatorAPI.ListOperations, req, nil)
}

// SetRebalance replaces the settings for moving copies.
func (c *Coordinators) SetRebalance(ctx context.Context, req *kringv1.SetRebalanceRequest) (*kringv1.SetRebalanceResponse, error) {
	return changeWithFailover(ctx, c, coordinatorAPI.SetRebalance, req)
}

// SetDefaultTTL sets or removes the default TTL of a prefix. Repeating the call does no harm.
func (c *Coordinators) SetDefaultTTL(ctx context.Context, req *kringv1.SetDefaultTTLRequest) (*kringv1.SetDefaultTTLResponse, error) {
	return changeWithFailover(ctx, c, coordinatorAPI.SetDefaultTTL, req)
}

// SetSideline sidelines a node, takes it back, or switches automatic sidelining. Repeating the call does no harm.
func (c *Coordinators) SetSideline(ctx context.Context, req *kringv1.SetSidelineRequest) (*kringv1.SetSidelineResponse, error) {
	return changeWithFailover(ctx, c, coordinatorAPI.SetSideline, req)
}

// SetPrimaryZones sets the zones in which primaries should be. Repeating the call does no harm.
func (c *Coordinators) SetPrimaryZones(ctx context.Context, req *kringv1.SetPrimaryZonesRequest) (*kringv1.SetPrimaryZonesResponse, error) {
	return changeWithFailover(ctx, c, coordinatorAPI.SetPrimaryZones, req)
}

// RaiseLevel raises the cluster level, if every member supports the new one. Repeating the call does no harm.
func (c *Coordinators) RaiseLevel(ctx context.Context, req *kringv1.RaiseLevelRequest) (*kringv1.RaiseLevelResponse, error) {
	return changeWithFailover(ctx, c, coordinatorAPI.RaiseLevel, req)
}

// GetRebalance returns what moves now and what is left to move.
func (c *Coordinators) GetRebalance(ctx context.Context) (*kringv1.GetRebalanceResponse, error) {
	return callWithFailover(ctx, c, coordinatorAPI.GetRebalance, &kringv1.GetRebalanceRequest{}, nil)
}

// minStableEventsDuration is how long a stream of events must last to count as a success.
const minStableEventsDuration = time.Second

// WatchEvents calls take with the events that req requests, and then with new ones as they happen. All calls come from
// one goroutine. WatchEvents ends when ctx ends, take fails or a coordinator returns a final error, and returns that
// error.
//
// WatchEvents may change to another coordinator. No event is then missed or repeated, unless Lost is set. The first
// answer arrives as soon as a coordinator is reached, even without events.
func (c *Coordinators) WatchEvents(
	ctx context.Context, req *kringv1.WatchEventsRequest, take func(*kringv1.WatchEventsResponse) error,
) error {
	f := eventFollower{coordinators: c, lastEventID: req.GetAfterId(), fromStart: req.GetAll(), onEvents: take}
	b := backoff.Backoff{Base: seedsBackoffBase, Max: seedsBackoffMax}
	for {
		seeds := c.orderedSeeds(ctx)
		err := error(nil)
		if len(seeds) == 0 {
			err = c.seeds.noAddressError()
		}
		for _, address := range seeds {
			started := time.Now()
			err = f.follow(ctx, address)
			switch {
			case ctx.Err() != nil:
				return ctx.Err()
			case f.callbackErr != nil:
				return f.callbackErr
			case !shouldTryNextCoordinator(err):
				return err
			case time.Since(started) > minStableEventsDuration:
				b.Reset()
			}
			c.cfg.Logger.Debug("a stream of events has ended; trying the next coordinator", "coordinator", address, "error", err)
		}
		c.seeds.markStale()
		if !backoff.Sleep(ctx, b.Next()) {
			return kverr.Newf(kverr.CodeOf(ctx.Err()), "no coordinator tells what happens; the last failure: %v", err)
		}
	}
}

// eventFollower is the state of one WatchEvents call.
type eventFollower struct {
	coordinators *Coordinators
	lastEventID  uint64
	fromStart    bool
	onEvents     func(*kringv1.WatchEventsResponse) error
	callbackErr  error // the error of onEvents
}

// follow passes on what one coordinator sends, until the stream ends.
func (f *eventFollower) follow(ctx context.Context, address string) error {
	conn, release, err := f.coordinators.acquireConn(address)
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithCancel(ctx) // ends the stream when onEvents fails
	defer cancel()
	stream, err := kringv1.NewOperationsServiceClient(conn).WatchEvents(guard.ForCluster(ctx, f.coordinators.clusterID()), &kringv1.WatchEventsRequest{AfterId: f.lastEventID, All: f.fromStart})
	if err != nil {
		return kverr.FromGRPC(err)
	}
	for {
		resp, err := stream.Recv()
		if err != nil {
			return fmt.Errorf("coordinator %s: %w", address, kverr.FromGRPC(err))
		}
		f.callbackErr = f.onEvents(f.dropSeenEvents(resp))
		if f.callbackErr != nil {
			return f.callbackErr
		}
	}
}

// dropSeenEvents records the position of the stream, and removes events that onEvents has already received. If Lost is
// set, the coordinators' state may have been rolled back, so all events count as new.
func (f *eventFollower) dropSeenEvents(resp *kringv1.WatchEventsResponse) *kringv1.WatchEventsResponse {
	if !resp.GetLost() && !f.fromStart {
		resp.Events = slices.DeleteFunc(resp.GetEvents(), func(e *kringv1.Event) bool { return e.GetId() <= f.lastEventID })
	}
	f.lastEventID, f.fromStart = resp.GetNewestId(), false
	return resp
}
