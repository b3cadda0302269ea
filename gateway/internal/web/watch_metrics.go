package web

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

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
