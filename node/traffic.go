package node

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/traffic"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// A node counts the requests of Go clients, and those for each partition. Gateways count their own clients, because they merge
// requests. Each gateway leaves its rates with one node, so any gateway finds all rates by asking the nodes.

const (
	maxBusyRows = 128
	// gatewayRatesTTL is how long a gateway's rates stay valid. A gateway with clients renews them each second.
	gatewayRatesTTL = 3 * time.Second
	// The most gateways whose rates a node keeps, and the most bytes of each. All together fit into one answer.
	maxGatewayReports     = 32
	maxGatewayReportBytes = 256 << 10
)

// gatewayRates has the rates of gateways, by their ID.
type gatewayRates struct {
	mu        sync.Mutex
	byGateway map[string]gatewayReport
}

type gatewayReport struct {
	rates      *kringv1.GetBusyResponse
	receivedAt time.Time
}

func (r *gatewayRates) expire(now time.Time) {
	maps.DeleteFunc(r.byGateway, func(_ string, report gatewayReport) bool { return now.Sub(report.receivedAt) > gatewayRatesTTL })
}

func (r *gatewayRates) put(req *kringv1.NoteBusyRequest, now time.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire(now)
	switch _, known := r.byGateway[req.GetGateway()]; {
	case req.SizeVT() > maxGatewayReportBytes:
		return kverr.Newf(kverr.BadRequest, "the rates of a gateway take at most %d bytes", maxGatewayReportBytes)
	case !known && len(r.byGateway) == maxGatewayReports:
		return kverr.Newf(kverr.Busy, "this node keeps the rates of %d other gateways", maxGatewayReports)
	case r.byGateway == nil:
		r.byGateway = map[string]gatewayReport{}
	}
	r.byGateway[req.GetGateway()] = gatewayReport{req.GetBusy(), now}
	return nil
}

func (r *gatewayRates) list(now time.Time) (all []*kringv1.GetBusyResponse_Gateway) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire(now)
	for id, report := range r.byGateway {
		all = append(all, &kringv1.GetBusyResponse_Gateway{Id: id, AgeMillis: millis(now.Sub(report.receivedAt)), Busy: report.rates})
	}
	return all
}

// NoteBusy keeps the rates of a gateway.
func (n *Node) NoteBusy(ctx context.Context, req *kringv1.NoteBusyRequest) (*kringv1.NoteBusyResponse, error) {
	if err := n.checkCluster(ctx); err != nil {
		return nil, err
	}
	if err := n.gatewayRates.put(req, time.Now()); err != nil {
		return nil, kverr.ToGRPC(err)
	}
	return &kringv1.NoteBusyResponse{}, nil
}

// GetBusy returns what causes the most load.
func (n *Node) GetBusy(_ context.Context, req *kringv1.GetBusyRequest) (*kringv1.GetBusyResponse, error) {
	limit, now := maxBusyRows, time.Now()
	if req.GetLimit() > 0 {
		limit = int(min(req.GetLimit(), maxBusyRows))
	}
	out := n.traffic.Meter.Report(limit, now)
	out.Partitions, out.Gateways = n.partitionLoad.Busiest(limit), n.gatewayRates.list(now)
	for _, k := range out.GetKeys() {
		if partitions := n.partitionCount(); partitions != 0 {
			k.Partition = uint32(ring.PartitionOf(k.GetKey(), partitions))
		}
	}
	return out, nil
}

// recordTraffic counts an answered request, and audits it.
func (s *session) recordTraffic(r *request) {
	n, req, repeats := s.node, r.req, r.willRepeatAsLargeRead()
	r.req = nil
	if repeats && s.caller != nil {
		n.overload.repeatCredits.add(s.caller.token.Secret)
	}
	writes, bytes := isMutation(req.Op), requestBytes(req)+r.responseBytes
	if r.response.NearRefusal != 0 || repeats {
		return // the next request counts for both
	}
	if !req.Restore { // a restore makes way for clients, and must not take itself for one
		n.partitionLoad.CountRequest(req, bytes)
	}
	n.pacer.RecordRequest()
	if s.fromGateway {
		return
	}
	n.traffic.Observe(writes, bytes, func() traffic.Request {
		code := r.response.Code
		out := traffic.Request{
			Address: s.address, Accesses: keyUsesOf(req), Outcome: codeName(code),
			Unauthorized: code == kverr.Forbidden || code == kverr.Unauthenticated,
		}
		if s.caller != nil {
			out.Token = traffic.TokenOf(n.accessList.Load(), s.caller.token.Secret)
		}
		return out
	})
}

func keyUsesOf(req *kringv1.Request) []traffic.KeyAccess {
	use := func(op kringv1.Op, key []byte) traffic.KeyAccess {
		return traffic.KeyAccess{Key: key, Writes: isMutation(op), Operation: strings.ToLower(strings.TrimPrefix(op.String(), "OP_"))}
	}
	if req.Op != kringv1.Op_OP_TRANSACT {
		return []traffic.KeyAccess{use(req.Op, req.Key)}
	}
	uses := make([]traffic.KeyAccess, len(req.Parts))
	for i, part := range req.Parts {
		uses[i] = use(part.GetOp(), part.GetKey())
	}
	return uses
}
