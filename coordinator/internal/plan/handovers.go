package plan

import (
	"cmp"
	"slices"
	"sync"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// Handovers move leadership to its planned nodes: after failures and restarts, and when copies move. Each handover
// stops the writes of one partition for a few milliseconds. So only a few run at a time, and none for balance alone
// while copies are missing.
const (
	maxConcurrentHandovers = 64
	maxHandoversPerNode    = 32              // for each heartbeat; a stopping node hands over as many at once
	handoverTimeout        = 5 * time.Second // how long the leader keeps requesting a handover
	handoverRetryDelay     = time.Minute     // applies to a handover that got no reaction
	WellBeforeHandovers    = 3 * time.Second // how long the cluster must have been healthy before handovers for balance
)

// Handovers holds the handovers that the leader requests from primaries, in its answers to their heartbeats.
type Handovers struct {
	mu      sync.Mutex
	pending map[ring.PartitionID]handover
	retryAt map[ring.PartitionID]time.Time // unsuccessful handovers, and when each may be requested again

	healthySince time.Time // zero: the cluster is not healthy
}

type handover struct {
	from        ring.Replica
	to          ring.Replica
	epoch       ring.Epoch
	requestedAt time.Time
}

// NewHandovers returns Handovers without requests.
func NewHandovers() *Handovers {
	return &Handovers{pending: map[ring.PartitionID]handover{}, retryAt: map[ring.PartitionID]time.Time{}}
}

// Forget drops all requests, because this coordinator is no longer the leader or has more urgent work.
func (h *Handovers) Forget() {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.pending)
	h.healthySince = time.Time{}
}

// Of returns the handovers requested from r, sorted by partition.
func (h *Handovers) Of(r ring.Replica) []*kringv1.Handover {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []*kringv1.Handover
	for id, a := range h.pending {
		if a.from == r {
			out = append(out, &kringv1.Handover{Partition: uint32(id), Epoch: uint64(a.epoch), To: ringpb.FromReplica(a.to)})
		}
	}
	slices.SortFunc(out, func(a, b *kringv1.Handover) int { return cmp.Compare(a.GetPartition(), b.GetPartition()) })
	return out
}

// RemoveFinished removes the requests that have succeeded or failed, and returns how many succeeded.
func (h *Handovers) RemoveFinished(t *ring.Table, now time.Time) (done int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, a := range h.pending {
		p := t.Partition(id)
		switch {
		case p != nil && p.Epoch == a.epoch && now.Sub(a.requestedAt) < handoverTimeout:
			continue
		case p != nil && p.Primary == a.to:
			done++
		case p != nil && p.Epoch != a.epoch: // another change came first, or the primary has refused
			h.retryAt[id] = now.Add(handoverTimeout)
		default:
			h.retryAt[id] = now.Add(handoverRetryDelay)
		}
		delete(h.pending, id)
	}
	for id, at := range h.retryAt {
		if !now.Before(at) {
			delete(h.retryAt, id)
		}
	}
	return done
}

// Ask requests the desired handovers within the limits and withdraws those that are no longer desired. Required ones
// come first, because a copy can leave only after them. The others wait until the cluster has been healthy for a
// while.
func (h *Handovers) Ask(t *ring.Table, desired []PrimaryWish, healthy bool, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case !healthy:
		h.healthySince = time.Time{}
	case h.healthySince.IsZero():
		h.healthySince = now
	}
	calm := healthy && now.Sub(h.healthySince) >= WellBeforeHandovers
	wanted := make(map[ring.PartitionID]ring.Replica, len(desired))
	for _, w := range desired {
		if w.required || calm {
			wanted[w.partition] = w.to
		}
	}
	ofNode := map[ring.NodeID]int{}
	for id, a := range h.pending {
		if wanted[id] != a.to {
			delete(h.pending, id)
			continue
		}
		ofNode[a.from.Node]++
	}
	for _, needed := range [...]bool{true, false} {
		for _, w := range desired {
			if w.required == needed && wanted[w.partition] == w.to {
				h.maybeRequestHandover(&t.Partitions[w.partition], w.to, ofNode, now)
			}
		}
	}
}

func (h *Handovers) maybeRequestHandover(p *ring.Partition, to ring.Replica, ofNode map[ring.NodeID]int, now time.Time) {
	_, asked := h.pending[p.ID]
	_, paused := h.retryAt[p.ID]
	if asked || paused || len(h.pending) >= maxConcurrentHandovers || ofNode[p.Primary.Node] >= maxHandoversPerNode {
		return
	}
	ofNode[p.Primary.Node]++
	h.pending[p.ID] = handover{p.Primary, to, p.Epoch, now}
}
