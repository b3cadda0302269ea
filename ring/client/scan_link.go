package client

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/flow/trickle"
	"github.com/kringdb/kring/internal/progress"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// An answer with up to so many values, or keys without values, travels with the small requests.
const maxSmallScanValues, maxSmallScanKeys = 16, 1024

func mayBeBulk(values bool, limit uint32) bool {
	return limit > maxSmallScanKeys || values && limit > maxSmallScanValues
}

// limitToWindow lowers the size of a listing's answer. A scan needs one answer of each node before its next key, so those
// together must fit into the window.
func (s *scan) limitToWindow(l *kringv1.ScanRequest_Listing) *kringv1.ScanRequest_Listing {
	if s.frozenID == 0 {
		share := s.client.pool.windows.receive.Limit() / max(len(s.sources), 1)
		l.MaxBytes = uint32(min(max(share, DefaultLargeValue), cmp.Or(int(l.MaxBytes), MaxValueBytes)))
	}
	return l
}

// scan sends a listing. Its timeout runs only while no data arrives.
func (n *node) scan(ctx context.Context, req *kringv1.ScanRequest) (resp *kringv1.ScanResponse, _ *kverr.Error) {
	_, req.Restore = restoring.PassOf(ctx)
	conn := n.conn
	if !req.Count && !req.Positions && mayBeBulk(req.Values, req.Limit) ||
		slices.ContainsFunc(req.Listings, func(l *kringv1.ScanRequest_Listing) bool { return mayBeBulk(l.Values, l.Limit) }) {
		conn = n.bulkConn
		defer conn.keepOpen(ctx, func() {})()
	}
	err := conn.meter.Call(ctx, time.Duration(req.TimeoutMillis)*time.Millisecond, func(ctx context.Context) (err error) {
		resp, err = kringv1.NewDataServiceClient(conn).Scan(ctx, req)
		return err
	})
	if err != nil {
		return nil, nodeError(err)
	}
	return resp, nil
}

// scanWithinWindow is scan for a source whose last answer had so many bytes. After a large one, it waits for the window.
func (n *node) scanWithinWindow(ctx context.Context, req *kringv1.ScanRequest, last int) (resp *kringv1.ScanResponse, err *kverr.Error) {
	if last < DefaultLargeValue {
		return n.scan(ctx, req)
	}
	deadline, _ := ctx.Deadline()
	r := admission.Request{Cost: last, Deadline: cmp.Or(deadline, time.Now().Add(trickle.MaxWait))}
	refusal := n.transferBulk(ctx, n.windows.receive, r, func() int {
		resp, err = n.scan(ctx, req)
		return resp.SizeVT()
	})
	return resp, cmp.Or(refusal, err)
}

// observeSources reports progress while data arrives from the nodes of some sources. The caller must call stop.
func observeSources(ctx context.Context, sources []*scanSource) (stop func()) {
	var received []*atomic.Uint64
	for _, src := range sources {
		received = append(received, &src.node.conn.meter.Received, &src.node.bulkConn.meter.Received)
	}
	return progress.Observe(ctx, received...)
}
