package coordinator

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/internal/capacity"
	"github.com/kringdb/kring/coordinator/internal/weigh"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// This file gathers what package capacity evaluates, and exports the results.

// loadReportTTL is how long the load of a silent member counts as known.
const loadReportTTL = 3 * time.Second

// capacityModel returns the model of the cluster's load. sample may be nil.
func (h *heartbeatTracker) capacityModel(t *ring.Table, sample *weigh.Sample, now time.Time) *capacity.Model {
	in := &capacity.Input{
		Table: t, Reports: map[ring.NodeID]capacity.Report{}, Gateways: map[string]*capacity.Meter{},
		MinFreeBytes: h.minDiskFree,
	}
	if sample != nil {
		in.PartitionLoads = sample.Load
	}
	h.mu.Lock()
	for i := range t.Members {
		if m := &t.Members[i]; m.State != ring.MemberDown && h.heardWithin(m, loadReportTTL, now) {
			in.Reports[m.Node] = capacity.Report{Meter: h.nodes[m.Node].work, Load: h.nodes[m.Node].load}
		}
	}
	for id, g := range h.gateways {
		if now.Sub(g.receivedAt) <= loadReportTTL {
			in.Gateways[id] = g.work
		}
	}
	h.mu.Unlock()
	return capacity.New(in)
}

// capacityReport says how full the cluster is at one moment. The zero value knows nothing.
type capacityReport struct {
	summary  *kringv1.Capacity
	warnings []*kringv1.Concern
	nodes    map[ring.NodeID]*kringv1.Utilization // only those with figures
	gateways map[string]*kringv1.Utilization      // likewise
}

func newCapacityReport(model *capacity.Model) capacityReport {
	now := model.Now()
	r := capacityReport{nodes: model.Utilizations(now, nil), gateways: model.GatewayUtilizations(now)}
	r.summary, r.warnings = model.Summary(now)
	return r
}

// reportLifePerNode is how long a report is reused, for each node. The advice for 1,000 overloaded nodes takes 0.2 s,
// and the leader's loop, each status and each scrape need a report.
const reportLifePerNode = 5 * time.Millisecond

// minReportLife is the interval at which nodes report their work. A younger report would show the same figures.
const minReportLife = time.Second

// capacityCache holds the last report. The zero value is ready, and is safe for concurrent use.
type capacityCache struct {
	mu      sync.Mutex
	report  capacityReport
	expires time.Time
}

// get returns the last report, or that of a new model if it is too old. The caller may modify its warnings.
func (c *capacityCache) get(t *ring.Table, now time.Time, newModel func() *capacity.Model) capacityReport {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !now.Before(c.expires) {
		c.report = newCapacityReport(newModel())
		c.expires = now.Add(max(time.Duration(len(t.Members))*reportLifePerNode, minReportLife))
	}
	r := c.report
	r.warnings = nil
	for _, warning := range c.report.warnings {
		r.warnings = append(r.warnings, proto.CloneOf(warning))
	}
	return r
}

func (r capacityReport) addToStatus(resp *kringv1.GetClusterResponse) {
	resp.Capacity = r.summary
	for _, n := range resp.GetNodes() {
		n.Utilization = r.nodes[ring.NodeID(n.GetMember().GetNodeId())]
	}
	for _, g := range resp.GetGateways() {
		g.Utilization = r.gateways[g.GetId()]
	}
}

var (
	nodeUtilization = prometheus.NewDesc("kring_coordinator_node_utilization_ratio",
		"Load of a node as a part of what it could serve, by resource: cpu, disk or space; only while leading, and "+
			"absent if not known.", []string{"node", "resource"}, nil)
	gatewayUtilization = prometheus.NewDesc("kring_coordinator_gateway_utilization_ratio",
		"Load of a gateway as a part of what its CPU could serve; only while leading, and absent if not known.",
		[]string{"gateway"}, nil)
	utilizationAfterLoss = prometheus.NewDesc("kring_coordinator_utilization_after_loss_ratio",
		"Load of the busiest node after the loss of one node; only while leading, and absent if not known.", nil, nil)
)

func (r capacityReport) collect(out chan<- prometheus.Metric) {
	gauge := func(desc *prometheus.Desc, percent *uint32, labels ...string) {
		if percent != nil {
			out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(*percent)/100, labels...)
		}
	}
	for id, u := range r.nodes {
		gauge(nodeUtilization, u.CpuPercent, string(id), "cpu")
		gauge(nodeUtilization, u.DiskPercent, string(id), "disk")
		gauge(nodeUtilization, u.SpacePercent, string(id), "space")
	}
	for id, u := range r.gateways {
		gauge(gatewayUtilization, u.CpuPercent, id)
	}
	if peak := r.summary.GetAfterLoss(); peak != nil {
		gauge(utilizationAfterLoss, &peak.Percent)
	}
}
