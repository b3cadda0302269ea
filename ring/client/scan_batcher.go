package client

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

const (
	maxListingsPerGroup = 64
	maxScanGroupDelay   = 20 * time.Millisecond // wait for the answers to the group before
)

// scanBatcher lets listings of all partitions share their first request to each node. For a few keys, the call, its list of partitions and
// the check of their leases cost a node more than the keys. A group of listings leaves at once if no other is in progress.
//
// A listing joins only a group that has not left. So the nodes read after the listing has begun, as its guarantees require.
type scanBatcher struct {
	timeout time.Duration

	mu            sync.Mutex
	openGroup     *scanGroup      // it has not left; nil: none
	lastGroupDone <-chan struct{} // done of the newest group; nil: there was none
}

// scanGroup is some listings, with one request to each node.
type scanGroup struct {
	requests        []sharedScan // indexed by route
	pendingRequests atomic.Int32 // requests without an answer
	done            chan struct{}
}

// sharedScan is a request of a scanGroup. Without an answer or an error, each listing needs a request of its own.
type sharedScan struct {
	node       *node
	partitions []*kringv1.ScanRequest_Partition
	listings   []*kringv1.ScanRequest_Listing
	resp       *kringv1.ScanResponse
	err        *kverr.Error
	ended      atomic.Bool // resp and err are set
}

// join adds a listing to the next group, and returns its index there. sources are those of all routes, and listings has the part of
// each. The group is nil if the listing must go alone.
func (b *scanBatcher) join(sources []*scanSource, listings []*kringv1.ScanRequest_Listing) (g *scanGroup, index int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if g = b.openGroup; g == nil || len(g.requests[0].listings) == maxListingsPerGroup {
		g = &scanGroup{requests: make([]sharedScan, len(sources)), done: make(chan struct{})}
		for i, src := range sources {
			g.requests[i] = sharedScan{node: src.node, partitions: src.partitions}
		}
		before := b.lastGroupDone
		if !sources[0].node.spawn(func() { b.sendGroup(g, before) }) {
			return nil, 0
		}
		b.openGroup, b.lastGroupDone = g, g.done
	}
	for i, l := range listings {
		g.requests[i].listings = append(g.requests[i].listings, l)
	}
	return g, len(g.requests[0].listings) - 1
}

// sendGroup sends the requests of a group when the group before it is answered or late.
func (b *scanBatcher) sendGroup(g *scanGroup, before <-chan struct{}) {
	if before != nil {
		select {
		case <-before:
		case <-time.After(maxScanGroupDelay):
		}
	}
	runtime.Gosched() // more listings join the group
	b.mu.Lock()
	if b.openGroup == g {
		b.openGroup = nil
	}
	b.mu.Unlock()
	g.pendingRequests.Store(int32(len(g.requests)))
	for i := len(g.requests) - 1; i >= 0; i-- {
		r := &g.requests[i]
		ask := func() {
			b.sendRequest(r)
			r.ended.Store(true)
			if g.pendingRequests.Add(-1) == 0 {
				close(g.done)
			}
		}
		if i == 0 || !r.node.spawn(ask) { // a closed node fails at once
			ask()
		}
	}
}

func (b *scanBatcher) sendRequest(r *sharedScan) {
	resp, err := r.node.scan(r.node.ctx, &kringv1.ScanRequest{
		Partitions: r.partitions, TimeoutMillis: timeoutMillis(b.timeout), Listings: r.listings,
	})
	switch {
	case err != nil:
		// A final error may be that of the first listing alone. Each listing then gets its own answer.
		if kverr.Retryable(err.Code) {
			r.err = err
		}
	case len(resp.GetListings()) == len(r.listings):
		r.resp = resp
	case len(resp.GetRefused()) > 0:
		r.resp = &kringv1.ScanResponse{Refused: resp.GetRefused()}
	}
}

// await waits for the request's group or the end of ctx. It reports whether the request has ended. So a watch that stalls names only the
// partitions of the node that hangs.
func (s *sharedScan) await(ctx context.Context, g *scanGroup) bool {
	select {
	case <-g.done:
	case <-ctx.Done():
	}
	return s.ended.Load()
}

// answer returns the answer to one listing; nil: there is none.
func (s *sharedScan) answer(index int) *kringv1.ScanResponse {
	if len(s.resp.GetListings()) == 0 {
		return s.resp
	}
	if resp := s.resp.GetListings()[index]; !resp.GetAlone() {
		return resp
	}
	return nil
}
