package gateway

import (
	"errors"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// countedMethods are the methods by which requests are counted. All other methods count as "other", so that clients
// cannot create new labels.
var countedMethods = [...]string{"GET", "HEAD", "PUT", "POST", "DELETE", "PATCH", "other"}

const statuses = 512 // HTTP statuses 100 to 511; 0 is an answer that was cut off

// metrics holds the gateway's own counters.
type metrics struct {
	requests   *prometheus.CounterVec
	durations  [len(countedMethods)]prometheus.Observer
	sent       prometheus.Counter
	unsent     prometheus.Counter
	panics     prometheus.Counter
	heartbeats *prometheus.CounterVec
	anonymous  prometheus.Counter

	// handles caches the counters of requests. A lookup by label costs more than the count itself.
	handles [len(countedMethods)][statuses]atomic.Pointer[prometheus.Counter]
}

func newMetrics(g *Gateway) (*metrics, error) {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "kring_gateway_" + name, Help: help})
	}
	m := &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "kring_gateway_http_requests_total", Help: "Requests answered, by method and HTTP status; status 0 was cut.",
		}, []string{"method", "code"}),
		sent:      counter("http_response_bytes_total", "Bytes of bodies sent."),
		unsent:    counter("http_unsent_total", "Answers whose client went away before it had all of them."),
		panics:    counter("panics_total", "Defects caught while answering."),
		anonymous: counter("anonymous_requests_total", "Requests without a token, except those that never need one."),
		heartbeats: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "kring_gateway_heartbeats_total", Help: "Heartbeats to the coordinators, by result.",
		}, []string{"result"}),
	}
	durations := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "kring_gateway_http_request_duration_seconds",
		Help: "From the end of a request's header to the end of its answer.",
		Buckets: []float64{
			.0001, .00025, .0005, .001, .002, .003, .005, .0075, .01, .02, .035, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60,
		},
	}, []string{"method"})
	for i, method := range countedMethods {
		m.durations[i] = durations.WithLabelValues(method)
	}
	inFlight := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "kring_gateway_http_in_flight", Help: "Requests under /v1 being answered.",
	}, func() float64 { return float64(g.inFlight.Load()) })
	bodyBytes := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "kring_gateway_http_body_bytes", Help: "Bytes held for the bodies of PUTs under way.",
	}, func() float64 { return float64(g.bodyBytes.Load()) })
	answerBytes := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "kring_gateway_http_answer_bytes", Help: "Bytes of values over 4 KiB being sent.",
	}, func() float64 { return float64(g.answerBytes.Load()) })

	var errs []error
	for _, c := range []prometheus.Collector{
		m.requests, durations, m.sent, m.unsent, m.panics, m.heartbeats, m.anonymous, inFlight, bodyBytes, answerBytes,
		newStatsCollector(g.config.Client), watchCollector{g},
	} {
		errs = append(errs, g.registry.Register(c))
	}
	return m, errors.Join(errs...)
}

func methodIndex(method string) int {
	switch method {
	case http.MethodGet:
		return 0
	case http.MethodHead:
		return 1
	case http.MethodPut:
		return 2
	case http.MethodPost:
		return 3
	case http.MethodDelete:
		return 4
	case http.MethodPatch:
		return 5
	}
	return len(countedMethods) - 1
}

func (m *metrics) count(method string, status int, took time.Duration, sent int64) {
	i := methodIndex(method)
	if status < 0 || status >= statuses {
		status = 0
	}
	handle := &m.handles[i][status]
	c := handle.Load()
	if c == nil {
		resolved := m.requests.WithLabelValues(countedMethods[i], strconv.Itoa(status))
		c = &resolved
		handle.Store(c)
	}
	(*c).Inc()
	if took >= 0 {
		m.durations[i].Observe(took.Seconds())
	}
	if sent > 0 {
		m.sent.Add(float64(sent))
	}
}

// statsCollector exports the counters of the Go client as metrics. requests and lookups together show that requests for
// keys do not go through the coordinators.
type statsCollector struct {
	client                                                                  Cluster
	requests, lookups, attempts, withdrawn, frames, updates, waitRefused    *prometheus.Desc
	tableVersion, watchConnected, inFlight, waiting, partitions, membersNow *prometheus.Desc
	relayed, unreachable                                                    *prometheus.Desc
}

func newStatsCollector(client Cluster) *statsCollector {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("kring_gateway_"+name, help, nil, nil)
	}
	return &statsCollector{
		client:         client,
		requests:       desc("requests_total", "Requests for keys that the client finished."),
		lookups:        desc("master_requests_total", "Requests for keys that had to wait for a coordinator before they could be answered."),
		attempts:       desc("attempts_total", "Requests sent to nodes, repeats included."),
		withdrawn:      desc("attempts_withdrawn_total", "Of the attempts: given up because another node became primary meanwhile."),
		frames:         desc("frames_total", "Batch frames sent to nodes."),
		updates:        desc("table_updates_total", "Changes of the partition map received."),
		tableVersion:   desc("table_version", "Version of the partition map held; 0: none."),
		watchConnected: desc("watch_connected", "1 while the partition map is being followed at a coordinator."),
		inFlight:       desc("client_in_flight", "Requests waiting for nodes."),
		waiting:        desc("client_waiting", "Requests being tried again because a node refused them or is away; bounded."),
		waitRefused:    desc("client_wait_refused_total", "Requests answered 503 at once because so many were being tried again."),
		partitions:     desc("partitions", "Partitions in the partition map held; 0: not formed."),
		membersNow:     desc("members", "Nodes in the partition map held."),
		relayed:        desc("relayed_nodes", "Nodes that this gateway reaches only through another node."),
		unreachable:    desc("unreachable_nodes", "Nodes that are up and that this gateway cannot reach."),
	}
}

// Describe lists the metrics.
func (s *statsCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		s.requests, s.lookups, s.attempts, s.withdrawn, s.frames, s.updates, s.waitRefused,
		s.tableVersion, s.watchConnected, s.inFlight, s.waiting, s.partitions, s.membersNow,
		s.relayed, s.unreachable,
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
	counter(s.lookups, stats.MasterRequests)
	counter(s.attempts, stats.Attempts)
	counter(s.withdrawn, stats.Withdrawn)
	counter(s.frames, stats.Frames)
	counter(s.updates, stats.TableUpdates)
	counter(s.waitRefused, stats.WaitRefused)
	relayed, unreachable := 0, 0
	for _, d := range detoursOf(s.client) {
		if d.Via == "" {
			unreachable++
		} else {
			relayed++
		}
	}
	gauge(s.relayed, float64(relayed))
	gauge(s.unreachable, float64(unreachable))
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
	gauge(s.membersNow, float64(members))
}

// watchCollector reports on the watches of keys.
type watchCollector struct{ gateway *Gateway }

var (
	watchersDesc = prometheus.NewDesc("kring_gateway_watchers", "Open watches of keys.", nil, nil)
	queuedDesc   = prometheus.NewDesc("kring_gateway_watch_queued_bytes", "Changes that wait to be sent to watchers.", nil, nil)
	resetsDesc   = prometheus.NewDesc("kring_gateway_watch_resets_total", "Watches whose position was no longer in the history.", nil, nil)
	stalledDesc  = prometheus.NewDesc("kring_gateway_watch_stalled",
		"1 for each watched partition whose primary does not answer; the first 32.", []string{"partition"}, nil)
)

func (watchCollector) Describe(to chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{watchersDesc, queuedDesc, resetsDesc, stalledDesc} {
		to <- desc
	}
}

func (c watchCollector) Collect(to chan<- prometheus.Metric) {
	source, ok := c.gateway.config.Client.(KeyWatcher)
	if !ok {
		return
	}
	s := source.WatchStats()
	to <- prometheus.MustNewConstMetric(watchersDesc, prometheus.GaugeValue, float64(c.gateway.watchers.count()))
	to <- prometheus.MustNewConstMetric(queuedDesc, prometheus.GaugeValue, float64(s.QueuedBytes))
	to <- prometheus.MustNewConstMetric(resetsDesc, prometheus.CounterValue, float64(s.Resets))
	for _, id := range s.Stalled[:min(len(s.Stalled), 32)] {
		to <- prometheus.MustNewConstMetric(stalledDesc, prometheus.GaugeValue, 1, strconv.Itoa(int(id)))
	}
}
