package coordinator

import (
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

type metrics struct {
	watchers             prometheus.Gauge
	inFlight             prometheus.Gauge
	forwardedCalls       *prometheus.CounterVec
	proposals            *prometheus.CounterVec
	proposalLatency      prometheus.Histogram // seconds from proposal to applied
	partitionChanges     *prometheus.CounterVec
	failovers            prometheus.Counter
	handovers            prometheus.Counter
	sidelines            *prometheus.CounterVec
	copiesAhead          prometheus.Gauge
	moves                *prometheus.GaugeVec
	movesStarted         prometheus.Counter
	failureDetectionTime prometheus.Histogram // seconds of silence before a failover
	calls                *prometheus.CounterVec
	scrapeCollectors     []prometheus.Collector
}

const metricPrefix = "kring_coordinator_"

func metricOpts(name, help string) prometheus.GaugeOpts {
	return prometheus.GaugeOpts{Name: metricPrefix + name, Help: help}
}

// addGauge adds a metric that is read at each scrape.
func (m *metrics) addGauge(name, help string, read func() float64) {
	m.scrapeCollectors = append(m.scrapeCollectors, prometheus.NewGaugeFunc(metricOpts(name, help), read))
}

func newMetrics(c *Coordinator) *metrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts(metricOpts(name, help)), labels)
	}
	histogram := func(name, help string, buckets ...float64) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{Name: metricPrefix + name, Help: help, Buckets: buckets})
	}
	m := &metrics{
		watchers:         prometheus.NewGauge(metricOpts("watchers", "Streams that follow the partition map.")),
		inFlight:         prometheus.NewGauge(metricOpts("calls_in_flight", "Unary calls being answered.")),
		forwardedCalls:   counter("forwarded_total", "Calls handed on to the leader.", "method", "code"),
		proposals:        counter("proposals_total", "Commands that this coordinator had decided while it led.", "command", "code"),
		partitionChanges: counter("partition_changes_total", "Changes of configurations decided or refused while leading.", "by", "code"),
		calls:            counter("calls_total", "Calls answered.", "method", "code"),
		sidelines:        counter("sidelines_total", "Nodes that this coordinator has sidelined automatically: disk, cpu, network or failures.", "cause"),
		proposalLatency:  histogram("decision_seconds", "From a proposal to its being applied.", prometheus.ExponentialBuckets(0.0005, 2, 14)...),
	}
	m.failovers = prometheus.NewCounter(prometheus.CounterOpts(metricOpts("failovers_total", "Nodes whose roles were given to others because they failed.")))
	m.handovers = prometheus.NewCounter(prometheus.CounterOpts(metricOpts("handovers_total", "Partitions whose lead was handed over because the leader asked for it.")))
	m.moves = prometheus.NewGaugeVec(metricOpts("moves", "Copies that are to come to their place, by state: under_way, waiting, held; only while leading."), []string{"state"})
	m.movesStarted = prometheus.NewCounter(prometheus.CounterOpts(metricOpts("moves_begun_total", "Copies that the planner had join.")))
	m.copiesAhead = prometheus.NewGauge(metricOpts("copies_ahead", "Copies on nodes whose epoch is above the partition map's for long: the coordinators were set back."))
	m.failureDetectionTime = histogram("failover_silence_seconds", "How long a failed node had been silent when it was failed over.",
		0.25, 0.5, 0.75, 1, 1.25, 1.5, 2, 3, 4, 6, 10)
	m.addGauge("leader", "1 while this coordinator leads.", func() float64 { return c.readRaftMetric(func() float64 { return boolToFloat(c.consensus.Leading()) }) })
	m.addGauge("has_leader", "1 while a leader is known.", func() float64 {
		return c.readRaftMetric(func() float64 { return boolToFloat(c.consensus.Leader() != "") })
	})
	m.addGauge("has_vote", "1 unless the disk was empty and not everything decided is on it yet.", func() float64 {
		return c.readRaftMetric(func() float64 { return boolToFloat(c.consensus.HasVote()) })
	})
	m.addGauge("raft_state", "0 follower, 1 candidate, 2 leader, 3 stopped.", func() float64 {
		return c.readRaftMetric(func() float64 { return float64(c.consensus.State()) })
	})
	m.addGauge("raft_applied_index", "Log index applied.", func() float64 {
		return c.readRaftMetric(func() float64 { return float64(c.consensus.AppliedIndex()) })
	})
	m.addGauge("table_version", "Version of the partition map.", func() float64 { return float64(c.mapFeed.table().Version) })
	m.addGauge("operations_open", "Operations that have not ended.", func() float64 { return float64(len(c.fsm.operatorControl().Open)) })
	m.addGauge("heartbeat_age_seconds", "Age of the oldest newest heartbeat among members that are up; only while leading.",
		func() float64 {
			return c.heartbeats.maxHeartbeatAge(tableForMetrics(c, time.Now()), time.Now()).Seconds()
		})
	m.addMoveMetrics(c.moves)
	m.addBackupMetrics(c)
	m.addFenceMetrics(c)
	m.scrapeCollectors = append(m.scrapeCollectors, &problemMetrics{c})
	for _, s := range []ring.MemberState{ring.MemberUp, ring.MemberDown, ring.MemberDraining} {
		o := metricOpts("members", "Storage nodes by state. A draining node that has failed counts as down.")
		o.ConstLabels = prometheus.Labels{"state": s.String()}
		m.scrapeCollectors = append(m.scrapeCollectors, prometheus.NewGaugeFunc(o, func() float64 { return float64(countMembersInState(tableForMetrics(c, time.Now()), s)) }))
	}
	return m
}

func (m *metrics) register(r prometheus.Registerer) error {
	if r == nil {
		return nil
	}
	var errs []error
	for _, c := range append([]prometheus.Collector{m.watchers, m.inFlight, m.forwardedCalls, m.proposals, m.partitionChanges, m.failovers, m.handovers, m.sidelines, m.moves, m.movesStarted, m.copiesAhead, m.failureDetectionTime, m.calls, m.proposalLatency}, m.scrapeCollectors...) {
		errs = append(errs, r.Register(c))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("coordinator: metrics: %w", err)
	}
	return nil
}

func (m *metrics) recordMoves(s plan.Counts) {
	m.moves.WithLabelValues("under_way").Set(float64(s.UnderWay))
	m.moves.WithLabelValues("waiting").Set(float64(s.Begun + s.Waiting))
	m.moves.WithLabelValues("held").Set(float64(s.Held))
}

func countMembersInState(t *ring.Table, s ring.MemberState) int {
	n := 0
	for i := range t.Members {
		if t.Members[i].State == s {
			n++
		}
	}
	return n
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func codeLabel(err error) string {
	if err == nil {
		return "ok"
	}
	return kverr.Name(kverr.CodeOf(err))
}
