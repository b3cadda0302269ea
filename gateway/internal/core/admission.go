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

var errNoTurn = kverr.Retry(kverr.Busy, time.Second, "the request has spent its time waiting behind others: nothing was done; try again later")

// Admission decides when the requests of all doors reach the cluster. Reads and writes have a gate each, because a slow
// disk or a failover can hold up all writes and no read. Listings have a third one, because nodes pause them for the sake of the
// others. Admission also reports the queues of the budgets.
type Admission struct {
	reads, writes *admission.Gate
	listings      *admission.Gate
	requests      *Budget
	stats         map[string]func() admission.Stats // of all queues, by their kind in the metrics
	report        admission.Report
}

func newAdmission(c *Core) *Admission {
	a := &Admission{reads: admission.NewGate(), writes: admission.NewGate(), listings: admission.NewGate(), requests: c.Requests}
	a.stats = map[string]func() admission.Stats{
		"read": a.reads.Stats, "write": a.writes.Stats, "listing": a.listings.Stats,
		"request": c.Requests.Stats, "body": c.Bodies.Stats, "answer": c.Answers.Stats, "connection": c.Connections.Stats,
		"overdraft": c.Bodies.overdraft.Stats, "page": c.Pages.Stats, "processor": c.Processors.Stats,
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
		return a.writes
	}
	return a.reads
}

// Enter waits for the turn of a request that has arrived completely. After success, the caller must end the ticket.
func (a *Admission) Enter(ctx context.Context, writes bool, r admission.Request) (admission.Ticket, error) {
	ticket, err := a.gate(writes).Enter(ctx, r)
	return ticket, explainRefusal(err, errNoTurn)
}

// ListingCost is the cost of a listing or a count, which asks every node.
const ListingCost = 16

// EnterListing is Enter for a listing or a count.
func (a *Admission) EnterListing(ctx context.Context, r admission.Request) (admission.Ticket, error) {
	ticket, err := a.listings.Enter(ctx, r)
	return ticket, explainRefusal(err, errNoTurn)
}

// explainRefusal returns the error for a client. late is that of a request whose time is over.
func explainRefusal(err, late error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, admission.ErrOverload):
		return ErrOverload
	case errors.Is(err, admission.ErrGone), errors.Is(err, context.Canceled):
		return kverr.New(kverr.Canceled, "the client has left")
	}
	return late
}

// NoteRead follows the first read of a request. For a sample of the requests, it measures how long they have waited in
// their sockets.
func (a *Admission) NoteRead(from net.Conn) {
	if rand.IntN(lagEvery) == 0 {
		age := socket.Age(socket.Of(from))
		a.reads.NoteLag(age)
		a.writes.NoteLag(age)
		a.listings.NoteLag(age)
	}
}

// Crowded reports whether any request waits for its turn.
func (a *Admission) Crowded() bool {
	return a.reads.Stats().Waiting+a.writes.Stats().Waiting+a.listings.Stats().Waiting+a.requests.Stats().Waiting > 0
}

// Floods reports whether Refuses may be true for any caller. It costs almost nothing.
func (a *Admission) Floods() bool {
	return a.reads.Floods() || a.writes.Floods() || a.requests.Floods()
}

// Refuses reports whether a door should answer with ErrOverload after a pause, without looking at the rest of the request.
// wouldWait says that the request would have to wait for a slot for its connection.
func (a *Admission) Refuses(writes bool, c admission.Caller, wouldWait bool) (pause time.Duration, refused bool) {
	if pause, refused = a.gate(writes).Refuses(c, wouldWait); refused {
		return pause, true
	}
	return a.requests.Refuses(c, wouldWait)
}

func (a *Admission) concerns(now time.Time, meter *traffic.Meter) []*kringv1.Concern {
	var refused uint64
	for _, stats := range a.stats {
		refused += stats().Refused
	}
	if perSecond := a.report.Read(now, refused); perSecond > 0 {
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
	for kind, stats := range a.stats {
		s := stats()
		out <- prometheus.MustNewConstMetric(refusedDesc, prometheus.CounterValue, float64(s.Refused), kind)
		out <- prometheus.MustNewConstMetric(queuedDesc, prometheus.GaugeValue, float64(s.Waiting), kind)
	}
	out <- prometheus.MustNewConstMetric(limitDesc, prometheus.GaugeValue, float64(a.reads.Limit()), "read")
	out <- prometheus.MustNewConstMetric(limitDesc, prometheus.GaugeValue, float64(a.writes.Limit()), "write")
	out <- prometheus.MustNewConstMetric(limitDesc, prometheus.GaugeValue, float64(a.listings.Limit()), "listing")
}
