package gateway

import (
	"context"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
)

// heartbeatTimeout bounds one heartbeat. The gateway sends only one at a time.
const heartbeatTimeout = time.Second

// beat sends heartbeats to the coordinators until ctx ends. A heartbeat shows operators that this gateway exists. It
// also reports client latency to the guard, which slows transfers down. The answer brings the list of tokens. Once the
// gateway has a list, it needs no answer: if all coordinators are unreachable, it continues, and only the metrics show
// it.
func (g *Gateway) beat(ctx context.Context) {
	ticker := time.NewTicker(g.config.HeartbeatEvery)
	defer ticker.Stop()
	sent, failed := g.metrics.heartbeats.WithLabelValues("ok"), g.metrics.heartbeats.WithLabelValues("failed")
	found := g.found()
	for learned := false; ; {
		if g.beatOnce(ctx) {
			sent.Inc()
		} else if ctx.Err() == nil {
			failed.Inc()
			if g.tokens() == nil {
				g.learnFromNodes(ctx)
			}
		}
		if !learned && g.tokens() != nil {
			learned = true
			close(g.learned)
		}
		select {
		case <-ctx.Done():
			return
		case <-found: // the list of tokens may be that of another cluster
			found = nil
		case <-ticker.C:
		}
	}
}

func (g *Gateway) beatOnce(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	now := time.Now()
	request := &kringv1.HeartbeatRequest{
		Id: g.config.ID, Role: kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY, Address: g.config.AdvertiseAddress,
		UnixNanos: now.UnixNano(), Load: &kringv1.Load{InFlight: uint32(max(g.inFlight.Load(), 0))},
		Latency: g.latencies.take(now), NewestLevel: ring.NewestLevel,
		Concerns: append(g.config.Concerns.Get(), detourConcerns(detoursOf(g.config.Client))...),
	}
	if table := g.config.Client.Table(); table != nil {
		request.ClusterId, request.TableVersion = table.Settings.ClusterID, table.Version
	}
	if list := g.access.Load(); list != nil && request.ClusterId != "" && !list.Of(request.ClusterId) {
		g.access.CompareAndSwap(list, nil) // its version means nothing to this cluster
	}
	request.AccessVersion = g.access.Load().Version()
	resp, err := g.config.Heartbeat(ctx, request)
	if err == nil {
		access.Learn(&g.access, resp)
	}
	if err != nil {
		return false
	}
	g.latencies.answered()
	return true
}
