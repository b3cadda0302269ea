package redis

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	commands, errors         *prometheus.CounterVec
	splitCommands, conflicts prometheus.Counter
	droppedSubscribers       prometheus.Counter
	pageReads, sweptPages    prometheus.Counter
}

func newMetrics(s *Server) *metrics {
	const prefix = "kring_gateway_redis_"
	register := promauto.With(s.Registry)
	counter := func(name, help string) prometheus.CounterOpts {
		return prometheus.CounterOpts{Name: prefix + name, Help: help}
	}
	register.NewGaugeFunc(prometheus.GaugeOpts{Name: prefix + "connections", Help: "Open Redis connections."},
		func() float64 { return float64(s.connCount()) })
	register.NewGaugeFunc(prometheus.GaugeOpts{Name: prefix + "subscribers", Help: "Redis connections with a subscription."},
		func() float64 { return float64(s.broker.Stats().Subscribers) })
	register.NewGaugeFunc(prometheus.GaugeOpts{Name: prefix + "blocked_clients", Help: "Redis connections that wait in a blocking command."},
		func() float64 { return float64(s.waiters.Len()) })
	register.NewGaugeFunc(prometheus.GaugeOpts{
		Name: prefix + "sweep_backlog", Help: "Deleted or trimmed collections whose pages the gateway's latest search has found.",
	}, func() float64 { return float64(s.sweeper.Backlog()) })
	return &metrics{
		pageReads:  register.NewCounter(counter("page_reads_total", "Pages of large collections that the gateway's cache did not have.")),
		sweptPages: register.NewCounter(counter("swept_pages_total", "Pages of deleted or trimmed collections that the gateway has deleted.")),
		commands:   register.NewCounterVec(counter("commands_total", "Redis commands, without those of scripts."), []string{"command"}),
		errors:     register.NewCounterVec(counter("errors_total", "Error answers to Redis commands, by their first word."), []string{"code"}),
		splitCommands: register.NewCounter(counter("divided_commands_total",
			"MGET, EXISTS, TOUCH, DEL and UNLINK that exceeded a transaction and ran in pieces.")),
		conflicts: register.NewCounter(counter("conflicts_total", "Times that Redis commands ran again because another writer changed their keys.")),
		droppedSubscribers: register.NewCounter(counter("dropped_subscribers_total",
			"Subscribers that were disconnected because they would have missed messages.")),
	}
}
