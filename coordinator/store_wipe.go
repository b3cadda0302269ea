package coordinator

import (
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

// wipePermitDuration is how long the copies of a permitted node do not count. The node stops when it gets the answer, and is
// declared failed long before this time is over.
const wipePermitDuration = time.Minute

// wipePermits decides whether a running node may give up a damaged store for an empty one. It is the only repair that lowers
// redundancy by choice.
//
// A new leader does not know earlier permits. But it counts only nodes that it has heard itself, and a permitted node sends
// no more heartbeats.
type wipePermits struct {
	mu        sync.Mutex
	grantedAt map[ring.Replica]time.Time
}

// storeHealth is what the copies on a node are worth when another node gives up its own.
type storeHealth uint8

const (
	storeUnavailable storeHealth = iota // the node is not certainly alive, is about to stop, or has a sidelined copy that is behind
	storeDamaged                        // it serves, and reports damage of its own
	storeHealthy
)

// tryGrant reports whether requester may give up its store. Each of its partitions must keep min_insync copies on
// healthy nodes, and one of these nodes must be without known damage.
func (p *wipePermits) tryGrant(t *ring.Table, requester ring.Replica, healthOf func(ring.NodeID) storeHealth, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for r, at := range p.grantedAt {
		if now.Sub(at) > wipePermitDuration {
			delete(p.grantedAt, r)
		}
	}
	for i := range t.Partitions {
		if !t.Partitions[i].IsInSync(requester) {
			continue
		}
		staying, best := uint32(0), storeUnavailable
		for _, r := range t.Copies(&t.Partitions[i]) {
			if r == requester || !t.Holds(r) || t.Member(r.Node).State == ring.MemberDown {
				continue
			}
			if s := healthOf(r.Node); s != storeUnavailable && p.grantedAt[r].IsZero() {
				staying, best = staying+1, max(best, s)
			}
		}
		if staying < t.Settings.MinInSync || best != storeHealthy {
			return false
		}
	}
	if p.grantedAt == nil {
		p.grantedAt = make(map[ring.Replica]time.Time)
	}
	p.grantedAt[requester] = now
	return true
}

// isDamaged reports whether the node has damage that it cannot repair now. Lost values do not count: all replicas lack them.
func (h *nodeHeartbeat) isDamaged() bool {
	return h.wantsEmptyStore || slices.ContainsFunc(h.concerns, func(c *kringv1.Concern) bool { return concern.Kind(c.GetKind()) == concern.Damaged })
}

// classifyStores returns the storeHealth of each member, from the heartbeats.
func (h *heartbeatTracker) classifyStores(t *ring.Table, v plan.View) func(ring.NodeID) storeHealth {
	all := make(map[ring.NodeID]storeHealth, len(t.Members))
	_, behind := v.Standbys(t)
	for i := range t.Members {
		m := &t.Members[i]
		switch b, heard := h.lastHeartbeat(m); {
		case !heard || b.load == nil || v.Standing(m) >= ring.StandingAway || behind[m.Node] > 0:
		case v[m.Node].Damaged:
			all[m.Node] = storeDamaged
		default:
			all[m.Node] = storeHealthy
		}
	}
	return func(id ring.NodeID) storeHealth { return all[id] }
}
