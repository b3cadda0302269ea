package web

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

// metrics holds the counters of HTTP.
type metrics struct {
	requests  *prometheus.CounterVec
	durations [len(countedMethods)]prometheus.Observer
	sent      prometheus.Counter
	unsent    prometheus.Counter

	// handles caches the counters of requests. A lookup by label costs more than the count itself.
	handles [len(countedMethods)][statuses]atomic.Pointer[prometheus.Counter]
}

func newMetrics(srv *Server) (*metrics, error) {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "kring_gateway_" + name, Help: help})
	}
	m := &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "kring_gateway_http_requests_total", Help: "Requests answered, by method and HTTP status; status 0 was cut.",
		}, []string{"method", "code"}),
		sent:   counter("http_response_bytes_total", "Bytes of bodies sent."),
		unsent: counter("http_unsent_total", "Answers whose client went away before it had all of them."),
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

	var errs []error
	for _, c := range []prometheus.Collector{m.requests, durations, m.sent, m.unsent, watchCollector{srv}} {
		errs = append(errs, srv.core.Registry.Register(c))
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

// watchCollector reports on the watches of keys.
type watchCollector struct{ server *Server }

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
	s := c.server.core.Client.WatchStats()
	to <- prometheus.MustNewConstMetric(watchersDesc, prometheus.GaugeValue, float64(c.server.watchers.count()))
	to <- prometheus.MustNewConstMetric(queuedDesc, prometheus.GaugeValue, float64(s.QueuedBytes))
	to <- prometheus.MustNewConstMetric(resetsDesc, prometheus.CounterValue, float64(s.Resets))
	for _, id := range s.Stalled[:min(len(s.Stalled), 32)] {
		to <- prometheus.MustNewConstMetric(stalledDesc, prometheus.GaugeValue, 1, strconv.Itoa(int(id)))
	}
}
