package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/capacity"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestStatusAndMetricsShowOnlyKnownLoads(t *testing.T) {
	table := &ring.Table{Partitions: make([]ring.Partition, 1)}
	h, now := newHeartbeatTracker(time.Second, time.Second, 0), time.Now()
	status := &kringv1.GetClusterResponse{}
	for i, id := range []string{"busy", "old", "restarted", "silent"} {
		table.Members = append(table.Members, ring.Member{Node: ring.NodeID(id), State: ring.MemberUp})
		status.Nodes = append(status.Nodes, &kringv1.NodeInfo{Member: &kringv1.Member{NodeId: id}})
		req := &kringv1.HeartbeatRequest{Id: id, Delays: &kringv1.Delays{
			Millicores: 1000, Work: &kringv1.Work{Requests: 1e5, UsedCores: 0.5, Process: uint64(i + 1)},
		}}
		at := now
		switch id {
		case "old":
			req.Delays.Work = nil
		case "silent":
			at = now.Add(-2 * loadReportTTL)
		}
		for range 5 {
			require.NoError(t, h.recordHeartbeat(req, at))
		}
		if id == "restarted" {
			req.BootCount, table.Members[i].Boot = 1, 1
			require.NoError(t, h.recordHeartbeat(req, at))
		}
	}
	for id, at := range map[string]time.Time{"g1": now, "silent": now.Add(-2 * loadReportTTL)} {
		status.Gateways = append(status.Gateways, &kringv1.GatewayInfo{Id: id})
		for range 5 {
			require.NoError(t, h.recordHeartbeat(&kringv1.HeartbeatRequest{
				Id: id, Role: kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY,
				Delays: &kringv1.Delays{Millicores: 1000, Work: &kringv1.Work{Requests: 1e5, UsedCores: 0.75}},
			}, at))
		}
	}
	report := newCapacityReport(h.capacityModel(table, nil, now))
	report.addToStatus(status)
	require.EqualValues(t, 2, status.GetCapacity().GetUnknownNodes())
	require.EqualValues(t, 50, status.GetNodes()[0].GetUtilization().GetCpuPercent())
	for _, n := range status.GetNodes()[1:] {
		require.Nil(t, n.GetUtilization(), n.GetMember().GetNodeId())
	}
	for _, g := range status.GetGateways() {
		require.Equal(t, g.GetId() == "g1", g.GetUtilization() != nil, g.GetId())
	}

	metrics, ratios := make(chan prometheus.Metric, 20), map[string]float64{}
	report.collect(metrics)
	close(metrics)
	for metric := range metrics {
		var m dto.Metric
		require.NoError(t, metric.Write(&m))
		var labels []string
		for _, label := range m.GetLabel() {
			labels = append(labels, label.GetValue())
		}
		if len(labels) > 0 {
			ratios[strings.Join(labels, " ")] = m.GetGauge().GetValue()
		}
	}
	require.Equal(t, map[string]float64{"busy cpu": 0.5, "busy disk": 0, "g1": 0.75}, ratios)
}

func TestPollingReusesTheReport(t *testing.T) {
	for nodes, want := range map[int]int{3: 10, 1000: 2} {
		table := &ring.Table{Partitions: make([]ring.Partition, 1), Members: make([]ring.Member, nodes)}
		var cache capacityCache
		models, start := 0, time.Now()
		for i := range 100 {
			cache.get(table, start.Add(time.Duration(i)*100*time.Millisecond), func() *capacity.Model {
				models++
				return capacity.New(&capacity.Input{Table: table})
			})
		}
		require.Equal(t, want, models, "%d nodes", nodes)
	}
}
