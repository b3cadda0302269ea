package pacer

import (
	"context"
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
		moving  bool
		want    float64
	}{
		"a compaction":                {Compaction, CanWait, 1, ms, 8, false, 1. / 2},
		"one beside moves":            {Compaction, CanWait, 1, ms, 8, true, 1. / 251},
		"one that is due":             {Compaction, Normal, 1, ms, 8, true, 1. / 2},
		"an urgent one":               {Compaction, Urgent, 1, ms, 8, true, 1},
		"one within a quota":          {Compaction, CanWait, 1, ms, 0.2, false, 1. / 10},
		"one that waits for disk":     {Compaction, CanWait, 1, 18 * ms, 8, false, 9. / 10},
		"a flush beside moves":        {Flush, CanWait, 1, ms, 8, true, 1. / 7},
		"a collection":                {ValueGC, CanWait, 1, ms, 8, true, 1. / 2},
		"four calls of du":            {Usage, CanWait, 4, 200 * us, 8, false, 1. / 7},
		"one move":                    {Snapshot, CanWait, 1, ms, 8, false, 0.25},
		"four moves":                  {Snapshot, CanWait, 4, ms, 8, false, 0.25},
		"moves within a quota":        {Snapshot, CanWait, 2, ms, 0.2, false, 0.025},
		"a move that the quota stops": {Snapshot, CanWait, 1, 25 * ms, 0.4, false, 0.25},
		"a move on a busy node":       {Snapshot, CanWait, 1, 330 * ms, 8, false, 0.825},
		"without clients":             {Rereplication, CanWait, 1, ms, 8, false, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := New()
			p.SetCores(c.cores)
			p.SetShare(Snapshot, 0.25)
			if c.moving {
				p.PauseAfter(t.Context(), Snapshot, ms, CanWait)
			}
			require.InEpsilon(t, c.want, shareOf(t, p, c.job, c.urgency, c.workers, c.turn), 0.03, name)
		})
	}
}

// Jobs make way only for moves that themselves make way for clients, and only until these have ended.
func TestJobsMakeWayOnlyWhileMovesPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New()
		p.PauseAfter(t.Context(), Snapshot, ms, CanWait)
		require.InEpsilon(t, 0.1, shareOf(t, p, Survey, CanWait, 1, ms), 0.03)
		p.SetShare(Snapshot, 0.6)
		p.PauseAfter(t.Context(), Snapshot, ms, CanWait)
		require.Less(t, shareOf(t, p, Survey, CanWait, 1, ms), 0.01)
		<-time.After(moveActiveDuration)
		require.InEpsilon(t, 0.1, shareOf(t, p, Survey, CanWait, 1, ms), 0.03)
	})
}

// Saved time and concurrent snapshots must not let chunks follow each other: no request would be read meanwhile.
func TestRequestsRunBetweenAnyTwoChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const snapshots, chunks = 4, 10
		p, starts := New(), make(chan time.Time, snapshots*chunks)
		p.SetShare(Snapshot, 0.6)
		for range snapshots {
			go func() {
				for range chunks {
					p.PauseAfter(t.Context(), Snapshot, us, CanWait)
					starts <- time.Now()
				}
			}()
		}
		last := time.Now()
		for range snapshots * chunks {
			next := <-starts
			require.Equal(t, ms, next.Sub(last))
			last = next
		}
	})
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

// The quota stops the process in every fourth turn. Turns that are always long compute for that long.
func TestStoppedTurnsCountAsUsualOnes(t *testing.T) {
	for want, turns := range map[time.Duration][]time.Duration{600 * us: {600 * us, 600 * us, 600 * us, 17 * ms}, 3 * ms: {3 * ms}} {
		p := New()
		for i := range 400 {
			p.PauseAfter(t.Context(), Snapshot, turns[i%len(turns)], CanWait)
		}
		require.InEpsilon(t, 400*chunkOverheadFactor*want, p.TakeMovesCPU(), 0.1)
		require.Zero(t, p.TakeMovesCPU())
	}
}
