package core

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/internal/traffic"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/concern"
)

// ErrOverload is the refusal of a request whose client sends more than the cluster can serve.
var ErrOverload = kverr.Retry(kverr.Busy, time.Second, "the cluster is overloaded: nothing was done; send fewer requests, and try again later")

var errQueueTimeout = kverr.Retry(kverr.Busy, time.Second, "the request has spent its time waiting behind others: nothing was done; try again later")

// Admission decides when the requests of all frontends reach the cluster. Reads and writes have a gate each, because a
// slow disk or a failover can hold up all writes and no read. Listings have a third one, because nodes pause them for
// the sake of the others. Admission also reports the queues of the budgets.
type Admission struct {
	readGate, writeGate *admission.Gate
	listingGate         *admission.Gate
	requestSlots        *Budget
	queueStats          map[string]func() admission.Stats // keyed by the queue's kind in the metrics
	overloadReport      admission.OverloadReport
}

func newAdmission(c *Core) *Admission {
	a := &Admission{readGate: admission.NewGate(), writeGate: admission.NewGate(), listingGate: admission.NewGate(), requestSlots: c.RequestSlots}
	a.queueStats = map[string]func() admission.Stats{
		"read": a.readGate.Stats, "write": a.writeGate.Stats, "listing": a.listingGate.Stats,
		"request": c.RequestSlots.Stats, "body": c.BodyMemory.Stats, "answer": c.AnswerMemory.Stats, "connection": c.ConnSlots.Stats,
		"overdraft": c.BodyMemory.overdraftSlot.Stats, "page": c.CostlyPageSlots.Stats, "processor": c.CPUSlots.Stats,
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

func (a *Admission) gate(writes bool) *admission.Gate {
	if writes {
		return a.writeGate
	}
	return a.readGate
}

// Enter waits for the turn of a request that has arrived completely. After success, the caller must end the ticket.
func (a *Admission) Enter(ctx context.Context, writes bool, r admission.Request) (admission.Ticket, error) {
	ticket, err := a.gate(writes).Acquire(ctx, r)
	return ticket, explainRefusal(err, errQueueTimeout)
}

// ListingCost is the cost of a listing or a count, which asks every node.
const ListingCost = 16

// EnterListing is Enter for a listing or a count.
func (a *Admission) EnterListing(ctx context.Context, r admission.Request) (admission.Ticket, error) {
	ticket, err := a.listingGate.Acquire(ctx, r)
	return ticket, explainRefusal(err, errQueueTimeout)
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

// SampleSocketLag follows the first read of a request. For a sample of the requests, it measures how long they have waited in
// their sockets.
func (a *Admission) SampleSocketLag(from net.Conn) {
	if rand.IntN(requestsPerLagSample) == 0 {
		age := socket.SinceLastReceive(socket.TCPConnOf(from))
		a.readGate.ObserveLag(age)
		a.writeGate.ObserveLag(age)
		a.listingGate.ObserveLag(age)
	}
}

// HasWaiters reports whether any request waits for its turn.
func (a *Admission) HasWaiters() bool {
	return a.readGate.Stats().Waiting+a.writeGate.Stats().Waiting+a.listingGate.Stats().Waiting+a.requestSlots.Stats().Waiting > 0
}

// AnyClientFloods reports whether ShouldRefuse may be true for any caller. It costs almost nothing.
func (a *Admission) AnyClientFloods() bool {
	return a.readGate.AnyFlooding() || a.writeGate.AnyFlooding() || a.requestSlots.AnyFlooding()
}

// ShouldRefuse reports whether a frontend should answer with ErrOverload after a pause, without looking at the rest of
// the request. wouldWait says that the request would have to wait for a slot for its connection.
func (a *Admission) ShouldRefuse(writes bool, c admission.Caller, wouldWait bool) (pause time.Duration, refused bool) {
	if pause, refused = a.gate(writes).ShouldRefuse(c, wouldWait); refused {
		return pause, true
	}
	return a.requestSlots.ShouldRefuse(c, wouldWait)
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
	out <- prometheus.MustNewConstMetric(limitDesc, prometheus.GaugeValue, float64(a.readGate.Limit()), "read")
	out <- prometheus.MustNewConstMetric(limitDesc, prometheus.GaugeValue, float64(a.writeGate.Limit()), "write")
	out <- prometheus.MustNewConstMetric(limitDesc, prometheus.GaugeValue, float64(a.listingGate.Limit()), "listing")
}
