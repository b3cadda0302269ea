package node

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/clientstats"
	"github.com/kringdb/kring/internal/traffic"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// clientCalls counts the calls of Go clients for the figures that operators see. A client reports its calls to one
// node.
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

// unaryInterceptor counts the listings of Go clients for the traffic meter.
func (c *clientCalls) unaryInterceptor(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	resp, err := handle(ctx, req)
	if scan, ok := req.(*kringv1.ScanRequest); ok && err == nil && !guard.FromGateway(ctx) {
		c.observeListings(ctx, listingsOf(scan), resp.(*kringv1.ScanResponse).SizeVT())
	}
	return resp, err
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

// listingsOf returns for how many listings a request counts. A listing of all partitions reaches every primary, so
// only that of the first partition counts it.
func listingsOf(req *kringv1.ScanRequest) int {
	isFirst := func(p *kringv1.ScanRequest_Partition) bool { return p.GetId() == 0 }
	if all := req.GetPartitions(); req.GetPositions() || len(all) != 1 && !slices.ContainsFunc(all, isFirst) {
		return 0
	}
	return max(len(req.GetListings()), 1)
}
