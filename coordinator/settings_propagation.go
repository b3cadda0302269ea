package coordinator

import (
	"context"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	// propagationTimeout is how long a change of the settings waits for the nodes. It covers the time until a silent node
	// is declared down.
	propagationTimeout      = 4 * time.Second
	propagationPollInterval = 20 * time.Millisecond
)

// awaitTablePropagation returns nil when every node that is not down obeys the present settings. The others get them before they serve again.
func (h *heartbeatTracker) awaitTablePropagation(ctx context.Context, table func() *ring.Table) error {
	ctx, cancel := context.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	for version := table().Version; ; {
		var lagging []string
		for _, m := range table().Members {
			b, heard := h.lastHeartbeat(&m)
			switch gone := m.State == ring.MemberDown || m.State == ring.MemberDraining && h.heartbeatAge(&m, time.Now()) > h.silentAfter; {
			case gone:
			case !heard || b.tableVersion < version:
				lagging = append(lagging, string(m.Node))
			case slices.ContainsFunc(b.concerns, isRollbackConcern):
				return kverr.Newf(kverr.Conflict, "node %s has later settings than the coordinators, and keeps its own: see kring status", m.Node)
			}
		}
		if len(lagging) == 0 {
			return nil
		}
		if !backoff.Sleep(ctx, propagationPollInterval) {
			return kverr.Newf(kverr.Unavailable, "the change is decided, but some nodes have not confirmed it (%s): see kring status, and repeat the command",
				abbreviateReasons(lagging))
		}
	}
}

// awaitNextHeartbeats waits until the leader has answered another heartbeat of each node, and so has sent it the present limits of moves. It
// skips a node that has been silent for a second. That node gets the limits with its next answer.
func (h *heartbeatTracker) awaitNextHeartbeats(ctx context.Context, t *ring.Table) {
	since := time.Now()
	lags := func(m ring.Member) bool {
		b, heard := h.lastHeartbeat(&m)
		return heard && !b.receivedAt.After(since) && time.Since(b.receivedAt) < time.Second
	}
	for waits := true; waits && slices.ContainsFunc(t.Members, lags); {
		waits = backoff.Sleep(ctx, propagationPollInterval)
	}
}
