package core

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/internal/traffic"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

// ErrOverload is the refusal of a request whose client sends more than the cluster can serve.
var ErrOverload = kverr.Retry(kverr.Busy, time.Second, "the cluster is overloaded: nothing was done; send fewer requests, and try again later")

var errQueueTimeout = kverr.Retry(kverr.Busy, time.Second, "the request has spent its time waiting behind others: nothing was done; try again later")

var errStalled = kverr.Retry(kverr.Unavailable, time.Second,
	"the request has waited in vain for its nodes to answer earlier ones: nothing was done; try again later")

// Admission decides when the requests of all frontends reach the cluster. A request for one key waits only for that
// key's nodes. Admission also reports the queues of the budgets.
type Admission struct {
	core           *Core
	gates          *admission.Gates
	queueStats     map[string]func() admission.Stats // keyed by the queue's kind in the metrics
	overloadReport admission.OverloadReport
}

var laneKinds = map[string]admission.Kind{
	"read": admission.Read, "write": admission.Write, "listing": admission.Listing,
}

func newAdmission(c *Core) *Admission {
	a := &Admission{core: c, gates: admission.NewGates()}
	a.queueStats = map[string]func() admission.Stats{
		"request": c.RequestSlots.Stats, "body": c.BodyMemory.Stats, "answer": c.AnswerMemory.Stats, "connection": c.ConnSlots.Stats,
		"overdraft": c.BodyMemory.overdraftSlot.Stats, "page": c.CostlyPageSlots.Stats, "processor": c.CPUSlots.Stats,
	}
	for name, kind := range laneKinds {
		a.queueStats[name] = func() admission.Stats { return a.gates.Stats(kind) }
	}
	return a
}

// ClientName returns the name under which requests wait: their token, or without one, the host of their address.
func ClientName(secret, address string) string {
	if secret != "" {
		return secret
	}
	return traffic.Host(address)
}

// KindOf returns the kind of lane of a request that is no listing.
func KindOf(writes bool) admission.Kind {
	if writes {
		return admission.Write
	}
	return admission.Read
}

func (a *Admission) laneOf(kind admission.Kind, key []byte, cost int) admission.Lane {
	t := a.core.Client.Table()
	if len(key) == 0 || t == nil || len(t.Partitions) == 0 {
		return admission.Lane{Kind: kind}
	}
	p := &t.Partitions[ring.PartitionOf(key, uint32(len(t.Partitions)))]
	return admission.LaneOf(kind, p.Primary.Node, p, cost)
}

// listingCost is the cost of a listing or a count, which asks every node.
const listingCost = 16

// Enter waits for the turn of a request that has arrived completely. key is nil unless it has just one. After success,
// the caller must pass the turn to the cluster with admission.WithTurn, and end it.
func (a *Admission) Enter(
	ctx context.Context, kind admission.Kind, key []byte, r admission.Request,
) (*admission.Turn, error) {
	if kind == admission.Listing {
		r.Cost = listingCost
	}
	turn, err := a.gates.Enter(ctx, a.laneOf(kind, key, r.Cost), r)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, errStalled
	}
	return turn, explainRefusal(err, errQueueTimeout)
}

// explainRefusal returns the error for a client. late is that of a request whose time is over.
func explainRefusal(err, late error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, admission.ErrOverload):
		return ErrOverload
	case errors.Is(err, admission.ErrCallerGone), errors.Is(err, context.Canceled):
		return kverr.New(kverr.Canceled, "the client has left")
	}
	return late
}

// SocketWait returns how long the request that was just read has waited in its socket. A gateway without spare CPU time
// has a queue there. Asking costs a system call, so the result is 0 unless other requests wait or are refused.
func (a *Admission) SocketWait(from net.Conn) time.Duration {
	if !a.HasWaiters() && !a.AnyClientFloods() {
		return 0
	}
	return socket.SinceLastReceive(socket.TCPConnOf(from))
}

// HasWaiters reports whether any request waits for its turn.
func (a *Admission) HasWaiters() bool {
	g := a.gates
	return g.Stats(admission.Read).Waiting+g.Stats(admission.Write).Waiting+g.Stats(admission.Listing).Waiting+
		a.core.RequestSlots.Stats().Waiting > 0
}

// AnyClientFloods reports whether ShouldRefuse may be true for any caller. It costs almost nothing.
func (a *Admission) AnyClientFloods() bool {
	return a.gates.AnyFlooding() || a.core.RequestSlots.AnyFlooding()
}

// ShouldRefuse reports whether a frontend should answer a request for one key with ErrOverload after a pause, without
// looking at the rest of it. wouldWait says that the request would have to wait for a slot for its connection.
func (a *Admission) ShouldRefuse(
	writes bool, key []byte, r *admission.Request, wouldWait bool,
) (pause time.Duration, refused bool) {
	if pause, refused = a.gates.ShouldRefuse(a.laneOf(KindOf(writes), key, r.Cost), r, wouldWait); refused {
		return pause, true
	}
	return a.core.RequestSlots.ShouldRefuse(r, wouldWait)
}

func (a *Admission) concerns(now time.Time, meter *traffic.Meter) []*kringv1.Concern {
	var refused uint64
	for _, stats := range a.queueStats {
		refused += stats().Refused
	}
	if perSecond := a.overloadReport.Read(now, refused); perSecond > 0 {
		return concern.OfOverloadBy(perSecond, meter.BusiestClient(now))
	}
	return nil
}

var (
	refusedDesc = prometheus.NewDesc("kring_gateway_overload_refused_total",
		"Requests refused because more arrived than the cluster could serve.", []string{"kind"}, nil)
	queuedDesc = prometheus.NewDesc("kring_gateway_admission_waiting", "Requests that wait for their turn.", []string{"kind"}, nil)
	limitDesc  = prometheus.NewDesc("kring_gateway_admission_limit", "Small requests that may be in progress.", []string{"kind"}, nil)
)

// Describe lists the metrics.
func (*Admission) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{refusedDesc, queuedDesc, limitDesc} {
		out <- d
	}
}

// Collect reads the figures of all queues.
func (a *Admission) Collect(out chan<- prometheus.Metric) {
	for kind, stats := range a.queueStats {
		s := stats()
		out <- prometheus.MustNewConstMetric(refusedDesc, prometheus.CounterValue, float64(s.Refused), kind)
		out <- prometheus.MustNewConstMetric(queuedDesc, prometheus.GaugeValue, float64(s.Waiting), kind)
	}
	for name, kind := range laneKinds {
		out <- prometheus.MustNewConstMetric(limitDesc, prometheus.GaugeValue, float64(a.gates.Limit(kind)), name)
	}
}
