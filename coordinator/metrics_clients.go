package coordinator

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/coordinator/internal/plan"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// clientsCollector exports the figures about clients. While they are not known, as on a coordinator that does not
// lead, it exports none: a zero would look like an outage.
type clientsCollector struct {
	moves                      *plan.Moves
	requests, errors, p50, p99 *prometheus.Desc
}

func newClientsCollector(moves *plan.Moves) *clientsCollector {
	desc := func(name, help string) *prometheus.Desc {
		help += ", in the last seconds; only while leading."
		return prometheus.NewDesc(metricPrefix+"clients_"+name, help, nil, nil)
	}
	return &clientsCollector{
		moves:    moves,
		requests: desc("requests_per_second", "Requests for keys from all clients"),
		errors:   desc("errors_per_second", "Requests that failed through no fault of their client"),
		p50:      desc("p50_seconds", "Median latency of all clients"),
		p99:      desc("p99_seconds", "99th percentile of the latency of all clients"),
	}
}

// Describe lists the metrics.
func (c *clientsCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.requests, c.errors, c.p50, c.p99} {
		out <- d
	}
}

// Collect reads the figures once.
func (c *clientsCollector) Collect(out chan<- prometheus.Metric) {
	var report kringv1.GetRebalanceResponse
	c.moves.Report(&report, time.Now())
	clients := report.GetClients()
	if clients == nil {
		return
	}
	for d, value := range map[*prometheus.Desc]float64{
		c.requests: clients.GetRequestsPerSecond(), c.errors: clients.GetErrorsPerSecond(),
		c.p50: float64(clients.GetP50Micros()) / 1e6, c.p99: float64(clients.GetP99Micros()) / 1e6,
	} {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value)
	}
}
