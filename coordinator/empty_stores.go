package coordinator

import (
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/plan"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

// permitLasts is how long the copies of a permitted node do not count. The node stops when it gets the answer, and is
// declared failed long before this time is over.
const permitLasts = time.Minute

// permits decides whether a running node may give up a damaged store for an empty one. It is the only repair that lowers
// redundancy by choice.
//
// A new leader does not know earlier permits. But it counts only nodes that it has heard itself, and a permitted node sends
// no more heartbeats.
type permits struct {
	mu    sync.Mutex
	given map[ring.Replica]time.Time
}

// soundness is what the copies on a node are worth when another node gives up its own.
type soundness uint8

const (
	absent  soundness = iota // the node is not certainly alive, is about to stop, or has a sidelined copy that is behind
	damaged                  // it serves, and reports damage of its own
	sound
)

// ask reports whether asker may give up its store. Each of its partitions must keep min_insync copies on healthy
// nodes, and one of these nodes must be without known damage.
func (p *permits) ask(t *ring.Table, asker ring.Replica, judge func(ring.NodeID) soundness, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for r, at := range p.given {
		if now.Sub(at) > permitLasts {
			delete(p.given, r)
		}
	}
	for i := range t.Partitions {
		if !t.Partitions[i].IsInSync(asker) {
			continue
		}
		staying, best := uint32(0), absent
		for _, r := range t.Copies(&t.Partitions[i]) {
			if r == asker || !t.Holds(r) || t.Member(r.Node).State == ring.MemberDown {
				continue
			}
			if s := judge(r.Node); s != absent && p.given[r].IsZero() {
				staying, best = staying+1, max(best, s)
			}
		}
		if staying < t.Settings.MinInSync || best != sound {
			return false
		}
	}
	if p.given == nil {
		p.given = make(map[ring.Replica]time.Time)
	}
	p.given[asker] = now
	return true
}

// isDamaged reports whether the node has damage that it cannot repair now. Lost values do not count: all replicas lack them.
func (b *beat) isDamaged() bool {
	return b.wantsEmptyStore || slices.ContainsFunc(b.concerns, func(c *kringv1.Concern) bool { return concern.Kind(c.GetKind()) == concern.Damaged })
}

// judgeSoundness returns the soundness of each member, from the heartbeats.
func (h *heartbeats) judgeSoundness(t *ring.Table, v plan.View) func(ring.NodeID) soundness {
	all := make(map[ring.NodeID]soundness, len(t.Members))
	_, behind := v.Standbys(t)
	for i := range t.Members {
		m := &t.Members[i]
		switch b, heard := h.node(m); {
		case !heard || b.load == nil || v.Standing(m) >= ring.StandingAway || behind[m.Node] > 0:
		case v[m.Node].Damaged:
			all[m.Node] = damaged
		default:
			all[m.Node] = sound
		}
	}
	return func(id ring.NodeID) soundness { return all[id] }
}
