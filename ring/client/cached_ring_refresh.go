package client

import (
	"context"
	"sync"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// refresher requests single configurations from coordinators, if a node refused a request and did not know the primary.
// The stream of the partition map brings them too, usually sooner. The refresher helps when that stream is late or
// broken. It requests each partition once at a time, however many requests wait for it.
type refresher struct {
	coordinators *Coordinators
	cachedRing   *CachedRing

	mu      sync.Mutex
	pending map[ring.PartitionID]struct{}
	wake    chan struct{} // capacity 1
}

func newRefresher(c *Coordinators, cached *CachedRing) *refresher {
	return &refresher{
		coordinators: c, cachedRing: cached, pending: map[ring.PartitionID]struct{}{}, wake: make(chan struct{}, 1),
	}
}

// enqueue requests id's configuration without waiting for it. The answer arrives as a change of the cached ring's partition
// map.
func (r *refresher) enqueue(id ring.PartitionID) {
	r.mu.Lock()
	r.pending[id] = struct{}{}
	r.mu.Unlock()
	select {
	case r.wake <- struct{}{}:
	default: // a wake-up is pending already
	}
}

func (r *refresher) run(ctx context.Context) {
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			return
		}
		for id, ok := r.next(); ok && ctx.Err() == nil; id, ok = r.next() {
			r.fetch(ctx, id)
		}
	}
}

// next removes one of the pending partitions and returns it.
func (r *refresher) next() (ring.PartitionID, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id := range r.pending {
		delete(r.pending, id)
		return id, true
	}
	return 0, false
}

// fetch sends one request. It ignores a failure, because waiting requests call enqueue again with their next attempt.
func (r *refresher) fetch(ctx context.Context, id ring.PartitionID) {
	ctx, cancel := context.WithTimeout(ctx, maxCoordinatorTimeout)
	defer cancel()
	resp, err := r.coordinators.Locate(ctx, &kringv1.LocateRequest{
		Target: &kringv1.LocateRequest_Partition{Partition: uint32(id)},
	})
	if err == nil && resp.GetPartition() != nil {
		r.cachedRing.Overlay(ringpb.ToPartition(resp.GetPartition()))
	}
}
