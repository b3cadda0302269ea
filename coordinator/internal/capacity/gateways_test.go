package capacity

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// withGateways adds a gateway with a core of its own for each figure of used, which serves full frames.
func withGateways(in *Input, cores *kringv1.CoreSet, used ...float32) *Input {
	in.Gateways = map[string]*Meter{"old": nil}
	for i, u := range used {
		req := &kringv1.HeartbeatRequest{Delays: &kringv1.Delays{Millicores: 1000, Work: &kringv1.Work{
			UsedCores: u, Requests: 20_000 * u, Frames: 500 * u, Process: uint64(100 + i), CoreSet: cores,
		}}}
		in.Gateways[fmt.Sprint("g", i+1)] = repeat(nil, req, maxReports)
	}
	return in
}

// The reports are means from a gateway with a quarter of a core, under a known part of its capacity for REST reads.
func TestMeasuredGatewayLoads(t *testing.T) {
	for truth, work := range map[int]*kringv1.Work{
		10:  {UsedCores: 0.103, Requests: 167, Frames: 162},
		29:  {UsedCores: 0.167, Requests: 503, Frames: 430},
		56:  {UsedCores: 0.224, Requests: 979, Frames: 362},
		86:  {UsedCores: 0.244, Requests: 1501, Frames: 466},
		100: {UsedCores: 0.246, Requests: 1738, Frames: 61},
	} {
		in := inputOf(withoutZones(3), light())
		req := &kringv1.HeartbeatRequest{Delays: &kringv1.Delays{Millicores: 250, Work: work}}
		in.Gateways = map[string]*Meter{"g1": repeat(nil, req, maxReports)}
		require.InDelta(t, truth, summaryOf(in).GetGateway().GetPercent(), 15)
	}
}

func TestGatewayWarningAndAdvice(t *testing.T) {
	for _, c := range []struct {
		used           []float32
		reason, remedy string
	}{
		{used: []float32{0.8}},
		{used: []float32{0.45, 0.45}},
		{used: []float32{0.6, 0.6, 0.6}},
		{[]float32{0.95}, "g1 needs 95% of its CPU", "add 2 gateways"},
		{[]float32{0.6, 0.7}, "g1 would need 130% of its CPU without g2", "add 1 gateway "},
		{[]float32{0.1, 0.95, 0.1}, "g2 needs 95% of its CPU", "send fewer clients to g2"},
	} {
		in := withGateways(inputOf(withoutZones(3), light()), nil, c.used...)
		m, warnings := New(in), warningsOf(in)
		figures := m.GatewayUtilizations(m.Now())
		require.Len(t, figures, len(c.used), "a gateway of 0.14.0 has no figure")
		require.InDelta(t, 100*c.used[0], figures["g1"].GetCpuPercent(), 0.5)
		require.Equal(t, "n1", summaryOf(in).GetBusiest().GetNodeId(), "programs look that ID up among the nodes")
		if c.reason == "" {
			require.Empty(t, warnings, c.used)
			continue
		}
		require.Len(t, warnings, 1, c.used)
		require.Contains(t, warnings[0].GetReason(), c.reason)
		require.Contains(t, warnings[0].GetRemedy(), c.remedy)
		require.False(t, warnings[0].GetDegrades())
	}
}

func TestAGatewayOnTheCoresOfNodes(t *testing.T) {
	cores, req := &kringv1.CoreSet{Id: 7, Cores: 1, IdleCores: 0.1}, saturated()
	req.Delays.Millicores = 1000
	beside := func(node, gateway float32) *Input {
		in := inputOf(withoutZones(3), req, func(w *kringv1.Work) { w.UsedCores, w.CoreSet = node, cores })
		return withGateways(in, cores, gateway)
	}
	in := beside(0.1, 0.6)
	c := summaryOf(in)
	require.EqualValues(t, 90, c.GetGateway().GetPercent())
	require.EqualValues(t, 90, c.GetBusiest().GetPercent())
	require.Len(t, warningsOf(in), 1)
	require.Contains(t, warningsOf(in)[0].GetRemedy(), "with 3 other members: give it cores of its own")

	in = beside(0.28, 0.06)
	require.Nil(t, summaryOf(in).GetGateway(), "the nodes fill the cores")
	require.Empty(t, warningsOf(in))
}

func TestAGatewayWithOnlyWatchersIsNotIdle(t *testing.T) {
	in := inputOf(withoutZones(3), light())
	in.Gateways = map[string]*Meter{"g1": repeat(nil, report(0.9, 0, 0, 0, 0), maxReports)}
	in.Gateways["g1"].process = 100
	require.EqualValues(t, 90, summaryOf(in).GetGateway().GetPercent())
}
