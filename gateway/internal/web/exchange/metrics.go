package exchange

import (
	"errors"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// countedMethods are the methods by which requests are counted. All other methods count as "other", so that clients
// cannot create new labels.
var countedMethods = [...]string{"GET", "HEAD", "PUT", "POST", "DELETE", "PATCH", "other"}

const statusCount = 512 // HTTP statuses 100 to 511; 0 is an answer that was cut off

// metrics holds the counters of HTTP.
type metrics struct {
	requests      *prometheus.CounterVec
	durations     [len(countedMethods)]prometheus.Observer
	BytesSent     prometheus.Counter
	UnsentAnswers prometheus.Counter

	// counterCache caches the counters of requests. A lookup by label costs more than the count itself.
	counterCache [len(countedMethods)][statusCount]atomic.Pointer[prometheus.Counter]
}

func newMetrics(registry *prometheus.Registry) (*metrics, error) {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "kring_gateway_" + name, Help: help})
	}
	m := &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "kring_gateway_http_requests_total", Help: "Requests answered, by method and HTTP status; status 0 was cut.",
		}, []string{"method", "code"}),
		BytesSent:     counter("http_response_bytes_total", "Bytes of bodies sent."),
		UnsentAnswers: counter("http_unsent_total", "Answers whose client went away before it had all of them."),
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
	for _, c := range []prometheus.Collector{m.requests, durations, m.BytesSent, m.UnsentAnswers} {
		errs = append(errs, registry.Register(c))
	}
	return m, errors.Join(errs...)
}

func (m *metrics) recordRequest(method string, status int, took time.Duration, sent int64) {
	i := slices.Index(countedMethods[:], method)
	if i < 0 {
		i = len(countedMethods) - 1
	}
	if status < 0 || status >= statusCount {
		status = 0
	}
	handle := &m.counterCache[i][status]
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
		m.BytesSent.Add(float64(sent))
	}
}
