package pacer

import (
	"context"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// shareOf lets workers do turns of one length for two seconds. It returns the part of the time that they have worked together.
func shareOf(t *testing.T, p *Pacer, job Job, urgency Urgency, workers int, turn time.Duration) float64 {
	began, works := time.Now(), make([]*Worker, workers)
	var group sync.WaitGroup
	for i := range works {
		works[i] = p.NewWorker(job, func() Urgency { return urgency })
		group.Go(func() {
			for time.Since(began) < 2*time.Second {
				<-time.After(turn)
				works[i].Pause(t.Context())
			}
		})
	}
	group.Wait()
	var worked time.Duration
	for _, w := range works {
		worked += w.WorkTime
	}
	return float64(worked) / float64(time.Since(began))
}

func TestJobsKeepToTheirShares(t *testing.T) {
	for name, c := range map[string]struct {
		job     Job
		urgency Urgency
		workers int
		turn    time.Duration
		cores   float64
		want    float64
	}{
		"a compaction":            {Compaction, CanWait, 1, ms, 1, 1. / 14},
		"one on four cores":       {Compaction, CanWait, 1, ms, 4, 4. / 14},
		"one on many cores":       {Compaction, CanWait, 1, ms, 32, 1. / 2},
		"one with a backlog":      {Compaction, Due / 2, 1, ms, 1, math.Sqrt(1. / 14 / 2)},
		"one that is due":         {Compaction, Due, 1, ms, 1, 1. / 2},
		"an urgent one":           {Compaction, Urgent, 1, ms, 8, 1},
		"one within a quota":      {Compaction, Due, 1, ms, 0.2, 1. / 10},
		"one that waits for disk": {Compaction, CanWait, 1, 18 * ms, 8, 9. / 10},
		"a flush":                 {Flush, CanWait, 1, ms, 1, 1. / 10},
		"a survey":                {Survey, CanWait, 1, 200 * us, 0.5, 0.5 / 60},
		"a collection":            {ValueGC, CanWait, 1, ms, 8, 1. / 2},
		"four calls of du":        {Usage, CanWait, 4, 200 * us, 8, 1. / 7},
		// The quota has stopped the process, or the disk was slow. Only 2 ms of each turn count.
		"a stopped one within a quota": {Compaction, Due, 1, 18 * ms, 0.2, 18. / 36},
		"a slow flush":                 {Flush, CanWait, 1, 18 * ms, 1, 18. / 36},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := New()
			p.SetCores(c.cores)
			require.InEpsilon(t, c.want, shareOf(t, p, c.job, c.urgency, c.workers, c.turn), 0.03, name)
		})
	}
}

func TestLateWakeUpsAreMadeUpButIdleTimeIsNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New()
		pause := func() time.Duration {
			<-time.After(ms)
			began := time.Now()
			p.PauseAfter(t.Context(), ValueGC, ms, CanWait)
			return time.Since(began)
		}
		p.NewWorker(ValueGC, nil)
		require.Equal(t, ms, pause())
		<-time.After(2 * ms)
		require.Equal(t, []time.Duration{0, 0, ms}, []time.Duration{pause(), pause(), pause()})
		<-time.After(time.Hour)
		p.NewWorker(ValueGC, nil)
		require.Equal(t, ms, pause())
	})
}

func TestPauseEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := New(), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), ms)
		defer cancel()
		var workers sync.WaitGroup
		for range 2 { // one pauses, and one waits for its turn
			workers.Go(func() { p.PauseAfter(ctx, Survey, time.Second, CanWait) })
		}
		workers.Wait()
		require.Equal(t, ms, time.Since(began))
	})
}

func TestSmallNodeIsNotIdleBetweenItsBursts(t *testing.T) {
	for cores, want := range map[float64]Urgency{0.1: CanWait, 1: Urgent} {
		synctest.Test(t, func(t *testing.T) {
			p := New()
			p.SetCores(cores)
			p.UrgentIfIdle()
			for range 100 {
				p.RecordRequest()
			}
			<-time.After(time.Second)
			require.Equal(t, want, p.UrgentIfIdle())
			<-time.After(5 * time.Second)
			require.Equal(t, Urgent, p.UrgentIfIdle())
		})
	}
}
