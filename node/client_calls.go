package node

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/clientstats"
	"github.com/kringdb/kring/internal/traffic"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// clientCalls counts the calls of Go clients for the figures that operators see. A client reports its calls to one
// node. Those of older releases do not, so the nodes count their requests.
type clientCalls struct {
	kringv1.UnimplementedClientServiceServer
	node    *Node
	counter clientstats.Counter
}

// ReportCalls adds a client's report to the next heartbeat.
func (c *clientCalls) ReportCalls(
	ctx context.Context, req *kringv1.ReportCallsRequest,
) (*kringv1.ReportCallsResponse, error) {
	if err := c.node.checkCluster(ctx); err != nil {
		return nil, err
	}
	if !guard.FromGateway(ctx) && !c.counter.Add(req.GetCalls()) {
		return nil, kverr.ToGRPC(kverr.New(kverr.BadRequest, "the report is malformed, or has too many calls"))
	}
	return &kringv1.ReportCallsResponse{}, nil
}

// unaryInterceptor counts the unary calls of clients that do not report, and the listings of all for the traffic
// meter.
func (c *clientCalls) unaryInterceptor(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	began := time.Now()
	resp, err := handle(ctx, req)
	calls := callsOf(req)
	if calls == 0 || err != nil || guard.FromGateway(ctx) {
		return resp, err
	}
	if !guard.FromReportingClient(ctx) {
		c.counter.Observe(time.Since(began), calls)
	}
	if page, ok := resp.(*kringv1.ScanResponse); ok {
		c.observeListings(ctx, int(calls), page.SizeVT())
	}
	return resp, nil
}

func (c *clientCalls) observeListings(ctx context.Context, listings, bytes int) {
	for range listings {
		c.node.traffic.Observe(false, bytes/listings, func() traffic.Request {
			out := traffic.Request{Address: guard.AddressOf(ctx), Outcome: "ok"}
			if caller := callerOf(ctx); caller != nil {
				out.Token = traffic.TokenOf(c.node.accessList.Load(), caller.token.Secret)
			}
			return out
		})
	}
}

// callsOf returns for how many calls a unary request counts. A listing of all partitions reaches every primary, so
// only that of the first partition counts it.
func callsOf(req any) uint64 {
	switch req := req.(type) {
	case *kringv1.Request:
		return 1
	case *kringv1.ScanRequest:
		isFirst := func(p *kringv1.ScanRequest_Partition) bool { return p.GetId() == 0 }
		partitions := req.GetPartitions()
		if !req.GetPositions() && (len(partitions) == 1 || slices.ContainsFunc(partitions, isFirst)) {
			return uint64(max(len(req.GetListings()), 1))
		}
	}
	return 0
}
