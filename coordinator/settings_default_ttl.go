package coordinator

import (
	"context"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/ringpb"
)

func (s server) SetDefaultTTL(ctx context.Context, req *kringv1.SetDefaultTTLRequest) (*kringv1.SetDefaultTTLResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "SetDefaultTTL", req, s.setDefaultTTL, peerClient.SetDefaultTTL)
}

// setDefaultTTL changes a rule, and returns when the nodes apply it. It runs only on the leader.
func (c *Coordinator) setDefaultTTL(ctx context.Context, req *kringv1.SetDefaultTTLRequest) (*kringv1.SetDefaultTTLResponse, error) {
	if err := c.checkCanPropose(); err != nil {
		return nil, err
	}
	if c.mapFeed.table().Formed() && !c.rollbackDetector.Result().AnyNodeReported {
		// The new revision could make settings that were set back look like the newest ones.
		return nil, kverr.New(kverr.Unavailable, "no node has reported to the leading coordinator: see kring status")
	}
	cmd := state.SetDefaultTTL(req)
	state.DiscardUnknown(cmd.ProtoReflect())
	if _, err := c.proposeIdempotent("set_default_ttl", cmd); err != nil {
		return nil, err
	}
	t := c.mapFeed.table()
	if err := c.heartbeats.awaitTablePropagation(ctx, c.mapFeed.table); err != nil {
		return nil, err
	}
	return &kringv1.SetDefaultTTLResponse{Rules: ringpb.FromDefaultTTLs(t.Settings.DefaultTTLs)}, nil
}
