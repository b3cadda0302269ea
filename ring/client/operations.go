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
	return failover(ctx, c, api.StartOperation, req, nil)
}

// ChangeOperation pauses, resumes or cancels an operation.
func (c *Coordinators) ChangeOperation(
	ctx context.Context, req *kringv1.ChangeOperationRequest,
) (*kringv1.ChangeOperationResponse, error) {
	return failover(ctx, c, api.ChangeOperation, req, nil)
}

// ListOperations returns the running operations and the newest of those that have ended, or only the requested one.
func (c *Coordinators) ListOperations(
	ctx context.Context, req *kringv1.ListOperationsRequest,
) (*kringv1.ListOperationsResponse, error) {
	return failover(ctx, c, api.ListOperations, req, nil)
}

// SetRebalance replaces the settings for moving copies.
func (c *Coordinators) SetRebalance(ctx context.Context, req *kringv1.SetRebalanceRequest) (*kringv1.SetRebalanceResponse, error) {
	return failover(ctx, c, api.SetRebalance, req, nil)
}

// SetDefaultTTL sets or removes the default TTL of a prefix. Repeating the call does no harm.
func (c *Coordinators) SetDefaultTTL(ctx context.Context, req *kringv1.SetDefaultTTLRequest) (*kringv1.SetDefaultTTLResponse, error) {
	return failover(ctx, c, api.SetDefaultTTL, req, nil)
}

// SetSideline sidelines a node, takes it back, or switches automatic sidelining. Repeating the call does no harm.
func (c *Coordinators) SetSideline(ctx context.Context, req *kringv1.SetSidelineRequest) (*kringv1.SetSidelineResponse, error) {
	return failover(ctx, c, api.SetSideline, req, nil)
}

// SetPrimaryZones sets the zones in which primaries should be. Repeating the call does no harm.
func (c *Coordinators) SetPrimaryZones(ctx context.Context, req *kringv1.SetPrimaryZonesRequest) (*kringv1.SetPrimaryZonesResponse, error) {
	return failover(ctx, c, api.SetPrimaryZones, req, nil)
}

// RaiseLevel raises the cluster level, if every member supports the new one. Repeating the call does no harm.
func (c *Coordinators) RaiseLevel(ctx context.Context, req *kringv1.RaiseLevelRequest) (*kringv1.RaiseLevelResponse, error) {
	return failover(ctx, c, api.RaiseLevel, req, nil)
}

// GetRebalance returns what moves now and what is left to move.
func (c *Coordinators) GetRebalance(ctx context.Context) (*kringv1.GetRebalanceResponse, error) {
	return failover(ctx, c, api.GetRebalance, &kringv1.GetRebalanceRequest{}, nil)
}

// eventsSettled is how long a stream of events must last to count as a success.
const eventsSettled = time.Second

// WatchEvents calls take with the events that req requests, and then with new ones as they happen. All calls come from
// one goroutine. WatchEvents ends when ctx ends, take fails or a coordinator returns a final error, and returns that
// error.
//
// WatchEvents may change to another coordinator. No event is then missed or repeated, unless Lost is set. The first
// answer arrives as soon as a coordinator is reached, even without events.
func (c *Coordinators) WatchEvents(
	ctx context.Context, req *kringv1.WatchEventsRequest, take func(*kringv1.WatchEventsResponse) error,
) error {
	f := eventFollower{c: c, at: req.GetAfterId(), all: req.GetAll(), take: take}
	b := backoff.Backoff{Base: seedsBackoffBase, Max: seedsBackoffMax}
	for {
		seeds := c.order(ctx)
		err := error(nil)
		if len(seeds) == 0 {
			err = c.seeds.problem()
		}
		for _, address := range seeds {
			started := time.Now()
			err = f.follow(ctx, address)
			switch {
			case ctx.Err() != nil:
				return ctx.Err()
			case f.failed != nil:
				return f.failed
			case !elsewhere(err):
				return err
			case time.Since(started) > eventsSettled:
				b.Reset()
			}
			c.cfg.Logger.Debug("a stream of events has ended; trying the next coordinator", "coordinator", address, "error", err)
		}
		c.seeds.unanswered()
		if !backoff.Pause(ctx, b.Next()) {
			return kverr.Newf(kverr.CodeOf(ctx.Err()), "no coordinator tells what happens; the last failure: %v", err)
		}
	}
}

// eventFollower is the state of one WatchEvents call.
type eventFollower struct {
	c      *Coordinators
	at     uint64
	all    bool
	take   func(*kringv1.WatchEventsResponse) error
	failed error // the error of take
}

// follow passes on what one coordinator sends, until the stream ends.
func (f *eventFollower) follow(ctx context.Context, address string) error {
	conn, release, err := f.c.acquire(address)
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithCancel(ctx) // ends the stream when take fails
	defer cancel()
	stream, err := kringv1.NewOperationsServiceClient(conn).WatchEvents(guard.ForCluster(ctx, f.c.clusterID()), &kringv1.WatchEventsRequest{AfterId: f.at, All: f.all})
	if err != nil {
		return kverr.FromGRPC(err)
	}
	for {
		resp, err := stream.Recv()
		if err != nil {
			return fmt.Errorf("coordinator %s: %w", address, kverr.FromGRPC(err))
		}
		f.failed = f.take(f.fresh(resp))
		if f.failed != nil {
			return f.failed
		}
	}
}

// fresh records the position of the stream, and removes events that take has already received. If Lost is set, the
// coordinators' state may have been set back, so all events count as new.
func (f *eventFollower) fresh(resp *kringv1.WatchEventsResponse) *kringv1.WatchEventsResponse {
	if !resp.GetLost() && !f.all {
		resp.Events = slices.DeleteFunc(resp.GetEvents(), func(e *kringv1.Event) bool { return e.GetId() <= f.at })
	}
	f.at, f.all = resp.GetNewestId(), false
	return resp
}
