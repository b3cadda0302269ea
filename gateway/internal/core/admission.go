package core

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/socket"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/concern"
)

// ErrOverload is the refusal of a request whose client sends more than the cluster can serve.
var ErrOverload = kverr.Retry(kverr.Busy, time.Second, "the cluster is overloaded: nothing was done; send fewer requests, and try again later")

var errNoTurn = kverr.Retry(kverr.Busy, time.Second, "the request has spent its time waiting behind others: nothing was done; try again later")

// Admission decides when the requests of all doors reach the cluster. Reads and writes have a gate each, because a slow
// disk or a failover can hold up all writes and no read.
type Admission struct {
	reads, writes *admission.Gate
	report        admission.Report
}

func newAdmission() *Admission {
	return &Admission{reads: admission.NewGate(), writes: admission.NewGate()}
}

// ClientName returns the name under which requests wait: their token, or without one, the host of their address.
func ClientName(secret, address string) string {
	if secret != "" {
		return secret
	}
	return address[:max(strings.LastIndexByte(address, ':'), 0)]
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
	switch {
	case err == nil:
		return ticket, nil
	case errors.Is(err, admission.ErrOverload):
		return ticket, ErrOverload
	case errors.Is(err, admission.ErrGone), errors.Is(err, context.Canceled):
		return ticket, kverr.New(kverr.Canceled, "the client has left")
	}
	return ticket, errNoTurn
}

// NoteRead follows the first read of a request. For a sample of the requests, it measures how long they have waited in
// their sockets.
func (a *Admission) NoteRead(from net.Conn) {
	const every = 16
	if rand.Uint32()%every == 0 {
		age := socket.Age(socket.Of(from))
		a.reads.NoteLag(age)
		a.writes.NoteLag(age)
	}
}

// Sheds reports whether Refuses may be true for any caller. It costs almost nothing.
func (a *Admission) Sheds() bool { return a.reads.Sheds() || a.writes.Sheds() }

// Refuses reports whether a door should answer with ErrOverload, without reading the rest of the request.
func (a *Admission) Refuses(writes bool, c admission.Caller) bool { return a.gate(writes).Refuses(c) }

func (a *Admission) concerns(now time.Time) []*kringv1.Concern {
	return concern.OfOverload(a.report.Read(now, a.reads.Stats().Refused+a.writes.Stats().Refused))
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

// Collect reads the figures of both gates.
func (a *Admission) Collect(out chan<- prometheus.Metric) {
	for kind, s := range map[string]admission.Stats{"read": a.reads.Stats(), "write": a.writes.Stats()} {
		out <- prometheus.MustNewConstMetric(refusedDesc, prometheus.CounterValue, float64(s.Refused), kind)
		out <- prometheus.MustNewConstMetric(queuedDesc, prometheus.GaugeValue, float64(s.Waiting), kind)
		out <- prometheus.MustNewConstMetric(limitDesc, prometheus.GaugeValue, float64(s.Limit), kind)
	}
}
