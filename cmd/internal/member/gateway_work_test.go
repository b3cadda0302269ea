package member

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/client"
)

type countingMeter struct {
	measurements   int
	waitingThreads float32
}

func (*countingMeter) Cores() float64 { return 0.25 }

func (m *countingMeter) Measure() *kringv1.CoreSet {
	m.measurements++
	return &kringv1.CoreSet{Id: 7, WaitingThreads: m.waitingThreads}
}

func TestGatewayMeasuresItsCoresRarelyWhileIdle(t *testing.T) {
	for perHeartbeat, measurements := range map[uint64]int{0: 2, 100: 20} {
		meter, stats, start, reports := new(countingMeter), client.Stats{}, time.Now(), 0
		work := gatewayWork{meter: meter}
		for i := range 100 {
			stats.Attempts += perHeartbeat
			stats.Frames += perHeartbeat / 10
			d := work.report(func() client.Stats { return stats }, start.Add(time.Duration(i)*200*time.Millisecond))
			if d == nil {
				continue
			}
			reports++
			require.EqualValues(t, 250, d.GetMillicores())
			require.EqualValues(t, 7, d.GetWork().GetCoreSet().GetId())
			require.InDelta(t, 5*perHeartbeat, d.GetWork().GetRequests(), 0.01)
			require.InDelta(t, perHeartbeat/2, d.GetWork().GetFrames(), 0.01)
		}
		require.Equal(t, 19, reports)
		require.Equal(t, measurements, meter.measurements)
	}
}

func TestGatewayDoesNotRepeatWaitsThatHaveEnded(t *testing.T) {
	meter, start := &countingMeter{waitingThreads: 2}, time.Now()
	work := gatewayWork{meter: meter}
	waitsAfter := func(passed time.Duration) float32 {
		d := work.report(func() client.Stats { return client.Stats{} }, start.Add(passed))
		return d.GetWork().GetCoreSet().GetWaitingThreads()
	}
	require.Zero(t, waitsAfter(0), "the first call reports nothing")
	require.EqualValues(t, 2, waitsAfter(time.Second))
	meter.waitingThreads = 0
	require.Zero(t, waitsAfter(2*time.Second))
}
