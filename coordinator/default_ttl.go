package coordinator

import (
	"context"
	"slices"
	"time"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

const (
	// spreadPatience is how long the answer waits for the nodes to report a new partition map. A node that is slower is
	// about to be declared down.
	spreadPatience = 2 * time.Second
	spreadEvery    = 20 * time.Millisecond
)

func (s server) SetDefaultTTL(ctx context.Context, req *kringv1.SetDefaultTTLRequest) (*kringv1.SetDefaultTTLResponse, error) {
	return onLeader(ctx, s.Coordinator, "SetDefaultTTL", req, s.setDefaultTTL, peer.SetDefaultTTL)
}

// setDefaultTTL changes a rule, and returns when the nodes apply it. It runs only on the leader.
func (c *Coordinator) setDefaultTTL(ctx context.Context, req *kringv1.SetDefaultTTLRequest) (*kringv1.SetDefaultTTLResponse, error) {
	if err := c.checkDeciding(); err != nil {
		return nil, err
	}
	if level := c.mapFeed.table().Settings.Level; level < ring.DefaultTTLLevel {
		return nil, kverr.Newf(kverr.UpgradeFirst, "default TTLs need cluster level %d, and the level is %d: once all members run this release, "+
			"run 'kring level raise'", ring.DefaultTTLLevel, level)
	}
	cmd := state.SetDefaultTTL(req)
	state.DiscardUnknown(cmd.ProtoReflect())
	if _, err := c.proposeRepeatable("set_default_ttl", cmd); err != nil {
		return nil, err
	}
	t := c.mapFeed.table()
	lags := func(m ring.Member) bool {
		b, ok := c.beats.node(&m)
		return ok && m.State != ring.MemberDown && b.tableVersion < t.Version
	}
	ctx, cancel := context.WithTimeout(ctx, spreadPatience)
	defer cancel()
	for ctx.Err() == nil && slices.ContainsFunc(t.Members, lags) {
		backoff.Pause(ctx, spreadEvery)
	}
	return &kringv1.SetDefaultTTLResponse{Rules: ringpb.FromDefaultTTLs(t.Settings.DefaultTTLs)}, nil
}
