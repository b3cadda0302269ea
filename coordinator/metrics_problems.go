package coordinator

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/concern"
)

// problemMetrics counts the partitions with problems and the concerns, for alerts. All counts are zero unless this coordinator leads.
type problemMetrics struct{ *Coordinator }

var partitionProblems = prometheus.NewDesc("kring_coordinator_partition_problems",
	"Partitions with a problem: under_replicated, blocked, leaderless or offline; only while leading.", []string{"kind"}, nil)

var concernCounts = prometheus.NewDesc("kring_coordinator_concerns",
	"Concerns that 'kring status' lists, by kind and severity: degraded or warning; only while leading.", []string{"kind", "severity"}, nil)

var sidelinedNodes = prometheus.NewDesc("kring_coordinator_node_sidelined",
	"1 for each node that is sidelined; only while leading.", []string{"node", "cause"}, nil)

var severities = map[bool]string{true: "degraded", false: "warning"}

var problemLabels = map[kringv1.PartitionProblem_Kind]string{
	kringv1.PartitionProblem_KIND_UNDER_REPLICATED: "under_replicated",
	kringv1.PartitionProblem_KIND_LEADERLESS:       "leaderless",
	kringv1.PartitionProblem_KIND_OFFLINE:          "offline",
	kringv1.PartitionProblem_KIND_BLOCKED:          "blocked",
}

// Describe implements prometheus.Collector.
func (m *problemMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- partitionProblems
	out <- concernCounts
	out <- sidelinedNodes
	out <- nodeUtilization
	out <- utilizationAfterLoss
}

// Collect implements prometheus.Collector.
func (m *problemMetrics) Collect(out chan<- prometheus.Metric) {
	var v healthReport
	if m.leaderReady.Load() {
		s := m.fsm.cloneState()
		v = m.evaluateHealth(s, time.Now())
		for _, n := range currentSidelines(s).GetNodes() {
			out <- prometheus.MustNewConstMetric(sidelinedNodes, prometheus.GaugeValue, 1, n.GetNodeId(), n.GetCause())
		}
	}
	v.capacity.collect(out)
	problems, concerns := map[kringv1.PartitionProblem_Kind]int{}, map[concern.Kind]int{}
	for _, p := range v.problems {
		problems[p.GetKind()]++
	}
	for _, c := range v.concerns {
		concerns[concern.Kind(c.GetKind())]++
	}
	for kind, label := range problemLabels {
		out <- prometheus.MustNewConstMetric(partitionProblems, prometheus.GaugeValue, float64(problems[kind]), label)
	}
	for _, kind := range concern.Kinds() {
		out <- prometheus.MustNewConstMetric(concernCounts, prometheus.GaugeValue, float64(concerns[kind]), string(kind), severities[kind.Degrades()])
	}
}
