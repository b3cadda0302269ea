package plan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func requestsOver(requests uint64, over time.Duration) *kringv1.LatencyCounts {
	return &kringv1.LatencyCounts{
		UpperMicros: []uint64{1000}, Counts: []uint64{requests}, OverMillis: uint64(over.Milliseconds()),
	}
}

func TestGoClientsCountOnce(t *testing.T) {
	const interval = 200 * time.Millisecond
	// A Go client sends 100 requests a second to two nodes, and reports all of them to the first.
	first := &kringv1.HeartbeatRequest{Latency: requestsOver(10, interval), ClientCalls: requestsOver(20, interval)}
	second := &kringv1.HeartbeatRequest{Latency: requestsOver(10, interval), ClientCalls: &kringv1.LatencyCounts{}}
	var f clientFigures
	now := time.Unix(1000, 0)
	for end := now.Add(10 * time.Second); now.Before(end); now = now.Add(interval) {
		f.add(first, now)
		f.add(second, now)
		f.refresh(now)
		if f.shown != nil {
			require.InEpsilon(t, 100, f.shown.GetRequestsPerSecond(), 0.01)
		}
	}
	require.NotNil(t, f.shown)
}

func TestNewLeaderShowsNoBacklogAsARate(t *testing.T) {
	var f clientFigures
	now, shown := time.Unix(1000, 0), 0
	// The gateway finds no leader at first, and once more.
	for _, seconds := range []uint64{4, 1, 1, 1, 1, 4, 1} {
		over := time.Duration(seconds) * time.Second
		now = now.Add(over)
		report := requestsOver(100*seconds, over)
		f.add(&kringv1.HeartbeatRequest{Role: kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY, Latency: report}, now)
		f.refresh(now)
		if f.shown != nil {
			require.InEpsilon(t, 100, f.shown.GetRequestsPerSecond(), 0.01)
			shown++
		}
	}
	require.Equal(t, 3, shown, "the figures of the first seconds are not known")
}

func TestRestartedGatewayLeavesAGap(t *testing.T) {
	const interval = 200 * time.Millisecond
	for _, test := range []struct {
		name             string
		others           []string
		absence, covered time.Duration // of g1, and of its next report
		hasGap, isKnown  bool
	}{
		{"late heartbeat", nil, time.Second, time.Second + interval, false, true},
		{"quick restart", nil, interval, interval, true, false},
		{"outage", nil, 12 * time.Second, interval, true, false},
		{"outage of one of two", []string{"g2"}, 12 * time.Second, interval, true, true},
	} {
		var f clientFigures
		now, isKnown := time.Unix(1000, 0), true
		run := func(d, covered time.Duration, ids []string) {
			for range d / interval {
				now = now.Add(interval)
				for _, id := range ids {
					f.add(&kringv1.HeartbeatRequest{
						Id: id, Role: kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY, UnixNanos: now.UnixNano(),
						Latency: requestsOver(20, covered),
					}, now)
				}
				f.refresh(now)
				isKnown = isKnown && f.shown != nil
			}
		}
		all := append([]string{"g1"}, test.others...)
		run(10*time.Second, interval, all)
		stopped := now
		isKnown = true
		run(test.absence, interval, test.others)
		require.Equal(t, test.absence > maxGatewaySilence, f.gateways.newestGap(now).To.Equal(now), test.name)
		run(interval, test.covered, all)
		returned := now
		run(10*time.Second, interval, all)

		require.Equal(t, test.isKnown, isKnown, test.name)
		require.NotNil(t, f.shown, test.name)
		gap := f.gateways.newestGap(now)
		require.Equal(t, test.hasGap, gap.From.Equal(stopped) && gap.To.Equal(returned), test.name)
	}
}
