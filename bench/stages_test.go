package bench

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// serialStore serves one write at a time, in 1 ms.
type serialStore struct {
	*Memory
	slot chan struct{}
}

func (s serialStore) Put(context.Context, []byte, []byte) (uint64, error) {
	s.slot <- struct{}{}
	<-time.After(time.Millisecond)
	<-s.slot
	return 0, nil
}

func runStages(t *testing.T, text string, warmUp, interruptAfter time.Duration) (r *Result) {
	stages, err := ParseStages(text)
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), interruptAfter)
		defer cancel()
		r = runMix(ctx, t, Config{
			Target: serialStore{NewMemory(), make(chan struct{}, 1)}, Workload: mixOf(t, "put", 10, 16),
			Stages: stages, WarmUp: warmUp, Pace: Pace{Workers: 4},
		})
	})
	return r
}

func TestStagesFollowTheirSchedule(t *testing.T) {
	for _, warmUp := range []time.Duration{0, time.Second} {
		r := runStages(t, "2s:0-400, 1s:0, 1s:500/s, 2s:400-0", warmUp, time.Hour)
		require.Contains(t, r.Verdict(), "4 stages held")
		require.EqualValues(t, 1300, r.Account.Answered)
		for i, due := range []uint64{400, 0, 500, 400} {
			require.Equal(t, []uint64{due, due}, []uint64{r.Stages[i].Due, r.Stages[i].Answered}, "stage %d", i)
		}
		for i, rate := range []float64{100, 300, 0, 500, 300, 100} {
			require.InDelta(t, rate, r.Seconds[i].Operations, 2, "second %d", i)
		}
		require.InDelta(t, 300, r.Seconds[1].Rate, 1)
	}
}

func TestThresholdRoundsTheMeanRateOfStages(t *testing.T) {
	r := runStages(t, "1s:100,2s:0-100", 0, time.Hour)
	require.Equal(t, "66.667/s held, at least 50/s required", Thresholds{MinRate: 50}.evaluateRate(r).Text)
}

func TestPeakIsNotHeldAlthoughTheRunCatchesUp(t *testing.T) {
	r := runStages(t, "1s:100,1s:2000,4s:100", 0, time.Hour)
	require.Equal(t, r.Account.Due, r.Account.Answered)
	require.False(t, r.Held())
	require.Contains(t, r.Verdict(), "stage 2 (1s:2000) not held")
	require.InEpsilon(t, 1000, r.Stages[1].PerSecond, 0.03)
	require.InEpsilon(t, 1e6, r.Stages[1].Latency.P99, 0.03, "latency counts from the schedule")
	require.Less(t, r.Kinds["put"].Service.Max, 1e4)
}

func TestInterruptedRunHasTheStagesThatItReached(t *testing.T) {
	r := runStages(t, "1s:100,2s:200,1s:900", 0, 1503*time.Millisecond)
	require.Contains(t, r.Verdict(), "2 stages held")
	require.Contains(t, r.Verdict(), "interrupted after 1.5 s of 4 s")
	require.InEpsilon(t, 134, r.Throughput, 0.02)
}

func TestParseStagesRefusesNonsense(t *testing.T) {
	for _, text := range []string{"", "100", "1s", "1s:", "0s:5", "1s:-5", "1s:5-", "1s:nan", "1s:1e9", "1s:5,1s:0"} {
		_, err := ParseStages(text)
		require.Error(t, err, text)
	}
}
