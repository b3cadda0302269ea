package client

import (
	"context"
	"slices"
	"sync/atomic"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// commitPoints holds the highest known commit point of each partition. A mutation carries the commit point from before any
// of its attempts can have been logged. So log entries with its request ID lie above that point. If a node's log
// reaches back to it, the node can tell from the log's request IDs whether the mutation was logged. Otherwise, the node
// knows that it cannot tell.
type commitPoints []atomic.Uint64

// get returns the known commit point of p; 0: none.
func (c commitPoints) get(p ring.PartitionID) uint64 {
	if int(p) >= len(c) {
		return 0
	}
	return c[p].Load()
}

// observe updates the commit point of p from a primary's answer. The version in the answer counts too, because primaries
// send versions only once they are committed. A delete that logged nothing has version 0.
func (c commitPoints) observe(p ring.PartitionID, r *kringv1.Response) {
	seq := r.GetCommitted()
	if code := r.GetCode(); code == kringv1.ErrorCode_ERROR_CODE_UNSPECIFIED || code == kverr.PreconditionFailed {
		seq = max(seq, r.GetVersion())
	}
	if int(p) >= len(c) {
		return
	}
	for held := c[p].Load(); held < seq && !c[p].CompareAndSwap(held, seq); {
		held = c[p].Load()
	}
}

// fetch reads the commit point of a large write's partition from its primary. A node refuses a write whose commit point
// is too old, and the value would then cross the link twice.
func (c commitPoints) fetch(ctx context.Context, n *node, q *call) {
	resp, err := n.scan(ctx, &kringv1.ScanRequest{
		Partitions: []*kringv1.ScanRequest_Partition{{Id: uint32(q.partition), Epoch: uint64(q.epoch)}},
		From:       q.key, To: append(slices.Clip(q.key), 0), Limit: 1, Positions: true, TimeoutMillis: timeoutMillis(retryMax),
	})
	if err == nil && len(resp.GetApplied()) == 1 { // otherwise the write finds out what is wrong
		c.observe(q.partition, &kringv1.Response{Committed: resp.GetApplied()[0]})
	}
}
