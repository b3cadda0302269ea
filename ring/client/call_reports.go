package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kringdb/kring/internal/clientstats"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	callReportInterval = 200 * time.Millisecond // that of heartbeats
	callReportTimeout  = time.Second
	// lastCallReportTimeout bounds the report in Close, without which a short program would never be counted.
	lastCallReportTimeout = 100 * time.Millisecond
	// maxCallReportAttempts bounds the age of reported calls. Those of a long outage would appear as a spike after it.
	maxCallReportAttempts = 5
)

// callReporter counts the client's calls for the cluster's figures about clients. A node cannot do that: it sees each
// retry and each part of a listing, and nothing of a call that waits for a failed node. A nil callReporter counts
// nothing; a gateway's client has one, because the gateway counts the requests of its own clients.
type callReporter struct {
	client    *Client
	calls     clientstats.Counter
	hasCalls  atomic.Bool   // a report is due
	wake      chan struct{} // capacity 1; receives when hasCalls is set
	nodeIndex atomic.Uint32 // selects the node that gets the reports
	failures  atomic.Uint32 // reports that have failed since the last success
}

// partOfCall is the key of a context whose calls belong to one that is counted.
type partOfCall struct{}

// begin returns the start of a call, or the zero time if that call is not counted.
func (r *callReporter) begin(ctx context.Context) time.Time {
	if r == nil || ctx.Value(partOfCall{}) != nil {
		return time.Time{}
	}
	return time.Now()
}

// end counts a call. began is the result of begin.
func (r *callReporter) end(ctx context.Context, began time.Time, err error) {
	if !began.IsZero() {
		r.observe(ctx, time.Since(began), 1, err)
	}
}

// observe counts calls, and the failure of one. A call that its caller has canceled has not failed.
func (r *callReporter) observe(ctx context.Context, took time.Duration, calls uint64, err error) {
	r.calls.Observe(took, calls)
	if err != nil && clientstats.IsFailure(kverr.CodeOf(err)) && !errors.Is(ctx.Err(), context.Canceled) {
		r.calls.ObserveFailure()
	}
	r.markDue()
}

func (r *callReporter) markDue() {
	if !r.hasCalls.Load() && !r.hasCalls.Swap(true) {
		select {
		case r.wake <- struct{}{}:
		default:
		}
	}
}

// run sends reports until ctx ends. An idle client sends none, and has no timer.
func (r *callReporter) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(callReportInterval):
		}
		r.report(ctx, callReportTimeout)
	}
}

// report sends the counts to a node that the client already uses. If that fails, the next report tries another.
func (r *callReporter) report(ctx context.Context, timeout time.Duration) {
	if r == nil || !r.hasCalls.Swap(false) {
		return
	}
	calls, t := r.calls.Take(callReportInterval), r.client.Table()
	nodes := slices.SortedFunc(maps.Values(*r.client.pool.nodes.Load()), func(a, b *node) int {
		return cmp.Compare(a.id, b.id)
	})
	nodes = slices.DeleteFunc(nodes, func(n *node) bool {
		m := t.Member(n.id)
		return m == nil || m.State == ring.MemberDown
	})
	if len(nodes) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	n := nodes[r.nodeIndex.Load()%uint32(len(nodes))]
	_, err := kringv1.NewClientServiceClient(n.conn).ReportCalls(ctx, &kringv1.ReportCallsRequest{Calls: calls})
	if err == nil {
		r.failures.Store(0)
		return
	}
	r.nodeIndex.Add(1)
	// After a timeout, the node may have the report.
	if status.Code(err) == codes.Unavailable && r.failures.Add(1)%maxCallReportAttempts != 0 {
		r.calls.Add(calls)
		r.markDue()
	}
}

// listingReport counts one listing. As in a gateway, its latency ends with the first key.
type listingReport struct {
	reporter *callReporter
	began    time.Time // zero: it is not counted
	counted  bool
}

// observe takes each result of the listing.
func (l *listingReport) observe(ctx context.Context, err error) {
	switch {
	case l.began.IsZero():
	case !l.counted:
		l.counted = true
		l.reporter.end(ctx, l.began, err)
	case err != nil:
		l.reporter.observe(ctx, clientstats.NoLatency, 0, err)
	}
}
