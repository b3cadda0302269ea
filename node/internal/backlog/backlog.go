// Package backlog shows as metrics what the cleanups of a store have yet to do.
package backlog

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Backlog is the garbage that a store knows of.
type Backlog struct {
	TableBytes          int64         // size of deleted keys in Pebble, by the last estimate
	ValueBytes          int64         // size of dead values in value files, by the last census
	ObsoleteGenerations int           // old copies of partitions that wait for a compaction
	ExpiredAnswerAge    time.Duration // time since the oldest answer to an idempotency key has expired
}

// Store is a store that cleans up.
type Store interface{ Backlog() Backlog }

// Gauges returns the metrics of a store.
func Gauges(s Store) []prometheus.Collector {
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	}
	return []prometheus.Collector{
		gauge("kring_node_garbage_table_bytes", "Estimated bytes of deleted keys that wait for a compaction.",
			func() float64 { return float64(s.Backlog().TableBytes) }),
		gauge("kring_node_garbage_value_bytes", "Bytes of deleted and overwritten values in value files.",
			func() float64 { return float64(s.Backlog().ValueBytes) }),
		gauge("kring_node_garbage_copies", "Deleted or replaced copies of partitions that wait for a compaction.",
			func() float64 { return float64(s.Backlog().ObsoleteGenerations) }),
		gauge("kring_node_garbage_answers_seconds", "Time since the oldest answer to an idempotency key has expired.",
			func() float64 { return s.Backlog().ExpiredAnswerAge.Seconds() }),
	}
}
