package core

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// registerMetrics creates the metrics that all frontends share.
func (c *Core) registerMetrics() error {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "kring_gateway_" + name, Help: help})
	}
	gauge := func(name, help string, b interface{ Used() int64 }) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "kring_gateway_" + name, Help: help}, func() float64 { return float64(b.Used()) })
	}
	c.Panics = counter("panics_total", "Defects caught while answering.")
	c.AnonymousRequests = counter("anonymous_requests_total", "Requests without a token, except those that never need one.")
	c.heartbeatCounter = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "kring_gateway_heartbeats_total", Help: "Heartbeats to the coordinators, by result.",
	}, []string{"result"})
	var errs []error
	for _, collector := range []prometheus.Collector{
		c.Panics, c.AnonymousRequests, c.heartbeatCounter, c.Admission, newStatsCollector(c.Client),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "kring_gateway_audit_dropped_total", Help: "Lines of --audit-writes that were dropped, because the log was too slow.",
		}, c.Traffic.Audit.Dropped),
		// These names are released. Despite "http", they count all frontends.
		gauge("http_in_flight", "Requests under /v1 and Redis commands being answered.", c.RequestSlots),
		gauge("http_body_bytes", "Bytes held for the values of writes under way.", c.BodyMemory),
		gauge("http_answer_bytes", "Bytes of values over 4 KiB being read or sent.", c.AnswerMemory),
		gauge("read_ahead_bytes", "Bytes that listings and batches have read ahead.", c.ReadAheadMemory),
		gauge("held_batch_bytes", "Bytes that batches hold until their uploads end.", c.HeldMemory),
	} {
		errs = append(errs, c.Registry.Register(collector))
	}
	return errors.Join(errs...)
}

// statsCollector exports the counters of the Go client as metrics. requests and coordinatorLookups together show that
// requests for keys do not go through the coordinators.
type statsCollector struct {
	client                                                                                       *Client
	requests, coordinatorLookups, attempts, withdrawnAttempts, frames, tableUpdates, waitRefused *prometheus.Desc
	tableVersion, watchConnected, inFlight, waiting, partitions, members                         *prometheus.Desc
	relayedNodes, unreachableNodes                                                               *prometheus.Desc

	zoneReads, linkWindow *prometheus.Desc
}

func newStatsCollector(client *Client) *statsCollector {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("kring_gateway_"+name, help, nil, nil)
	}
	return &statsCollector{
		client:             client,
		requests:           desc("requests_total", "Requests for keys that the client finished."),
		coordinatorLookups: desc("master_requests_total", "Requests for keys that had to wait for a coordinator before they could be answered."),
		attempts:           desc("attempts_total", "Requests sent to nodes, repeats included."),
		withdrawnAttempts:  desc("attempts_withdrawn_total", "Attempts that were withdrawn because another node became primary."),
		frames:             desc("frames_total", "Batch frames sent to nodes."),
		tableUpdates:       desc("table_updates_total", "Changes of the partition map received."),
		tableVersion:       desc("table_version", "Version of the partition map held; 0: none."),
		watchConnected:     desc("watch_connected", "1 while the partition map is being followed at a coordinator."),
		inFlight:           desc("client_in_flight", "Requests waiting for nodes."),
		waiting:            desc("client_waiting", "Requests being tried again because a node refused them or is away; bounded."),
		waitRefused:        desc("client_wait_refused_total", "Requests answered 503 at once because so many were being tried again."),
		partitions:         desc("partitions", "Partitions in the partition map held; 0: not formed."),
		members:            desc("members", "Nodes in the partition map held."),
		relayedNodes:       desc("relayed_nodes", "Nodes that this gateway reaches only through another node."),
		unreachableNodes:   desc("unreachable_nodes", "Nodes that are up and that this gateway cannot reach."),

		zoneReads: prometheus.NewDesc("kring_gateway_zone_reads_total",
			"With --zone: reads of single keys. The outcomes follower and primary stayed in the zone. The others say why a read left it.",
			[]string{"outcome"}, nil),
		linkWindow: prometheus.NewDesc("kring_gateway_link_window_bytes",
			"Limit on the bytes of large values in flight to the nodes (out) and from them (in).", []string{"direction"}, nil),
	}
}

// Describe lists the metrics.
func (s *statsCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		s.requests, s.coordinatorLookups, s.attempts, s.withdrawnAttempts, s.frames, s.tableUpdates, s.waitRefused,
		s.tableVersion, s.watchConnected, s.inFlight, s.waiting, s.partitions, s.members,
		s.relayedNodes, s.unreachableNodes, s.zoneReads, s.linkWindow,
	} {
		out <- d
	}
}

// Collect reads the client's counters once.
func (s *statsCollector) Collect(out chan<- prometheus.Metric) {
	stats := s.client.Stats()
	counter := func(d *prometheus.Desc, v uint64) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v))
	}
	gauge := func(d *prometheus.Desc, v float64) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v)
	}
	counter(s.requests, stats.Requests)
	counter(s.coordinatorLookups, stats.MasterRequests)
	counter(s.attempts, stats.Attempts)
	counter(s.withdrawnAttempts, stats.Withdrawn)
	counter(s.frames, stats.Frames)
	counter(s.tableUpdates, stats.TableUpdates)
	counter(s.waitRefused, stats.WaitRefused)
	if stats.Zone != "" {
		for outcome, count := range stats.ZoneReads.ByOutcome() {
			out <- prometheus.MustNewConstMetric(s.zoneReads, prometheus.CounterValue, float64(count), outcome)
		}
	}
	out <- prometheus.MustNewConstMetric(s.linkWindow, prometheus.GaugeValue, float64(stats.SendWindow), "out")
	out <- prometheus.MustNewConstMetric(s.linkWindow, prometheus.GaugeValue, float64(stats.ReceiveWindow), "in")
	relayed, unreachable := 0, 0
	for _, d := range s.client.Detours() {
		if d.Via == "" {
			unreachable++
		} else {
			relayed++
		}
	}
	gauge(s.relayedNodes, float64(relayed))
	gauge(s.unreachableNodes, float64(unreachable))
	gauge(s.tableVersion, float64(stats.TableVersion))
	connected := 0.0
	if stats.WatchConnected {
		connected = 1
	}
	gauge(s.watchConnected, connected)
	gauge(s.inFlight, float64(stats.InFlight))
	gauge(s.waiting, float64(stats.Waiting))
	partitions, members := 0, 0
	if table := s.client.Table(); table != nil {
		partitions, members = len(table.Partitions), len(table.Members)
	}
	gauge(s.partitions, float64(partitions))
	gauge(s.members, float64(members))
}
