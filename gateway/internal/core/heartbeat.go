package core

import (
	"context"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/wallclock"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Heartbeat sends one heartbeat to any coordinator that answers.
type Heartbeat func(ctx context.Context, request *kringv1.HeartbeatRequest) (*kringv1.HeartbeatResponse, error)

// heartbeatTimeout bounds one heartbeat. The gateway sends only one at a time.
const heartbeatTimeout = time.Second

// runHeartbeats sends heartbeats to the coordinators until ctx ends. A heartbeat shows operators that this gateway exists. It
// also reports client latency to the throttle, which slows transfers down. The answer brings the list of tokens. Once
// the gateway has a list, it needs no answer: if all coordinators are unreachable, it continues, and only the metrics
// show it.
func (c *Core) runHeartbeats(ctx context.Context) {
	ticker := time.NewTicker(c.config.HeartbeatInterval)
	defer ticker.Stop()
	sent, failed := c.heartbeatCounter.WithLabelValues("ok"), c.heartbeatCounter.WithLabelValues("failed")
	var found <-chan struct{}
	if !c.Client.isOpen.Load() {
		found = c.Client.opened
	}
	for learned := false; ; {
		if c.sendHeartbeat(ctx) {
			sent.Inc()
		} else if ctx.Err() == nil {
			failed.Inc()
			if c.accessList() == nil {
				c.fetchAccessFromNodes(ctx)
			}
		}
		if !learned && c.accessList() != nil {
			learned = true
			close(c.accessKnown)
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

func (c *Core) sendHeartbeat(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	now := time.Now()
	request := &kringv1.HeartbeatRequest{
		Id: c.config.ID, Role: kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY, Address: c.config.AdvertiseAddress,
		UnixNanos: wallclock.UnixNano(now), Load: &kringv1.Load{InFlight: uint32(max(c.RequestSlots.Used(), 0))},
		Latency: c.latencies.collectPending(now), NewestLevel: ring.NewestLevel, NearReads: c.zoneReads.recent(c.Client.Stats(), now),
		Concerns: slices.Concat(c.config.Concerns.Get(), detourConcerns(c.Client.Detours()), c.Admission.concerns(now, &c.Traffic.Meter)),
	}
	if table := c.Client.Table(); table != nil {
		request.ClusterId, request.TableVersion = table.Settings.ClusterID, table.Version
	}
	if list := c.latestAccessList.Load(); list != nil && request.ClusterId != "" && !list.Of(request.ClusterId) {
		c.latestAccessList.CompareAndSwap(list, nil) // its version means nothing to this cluster
	}
	request.AccessVersion = c.latestAccessList.Load().Version()
	resp, err := c.config.Heartbeat(ctx, request)
	if err != nil {
		return false
	}
	c.UpdateAccessList(resp)
	c.Client.nodesFence.Store(resp.GetFence())
	c.latencies.clearPending()
	return true
}
