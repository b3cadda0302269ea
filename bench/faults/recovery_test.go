package faults

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench/internal/health"
)

// neverRestarts is a cluster whose killed members stay down.
type neverRestarts struct{ *fakeCluster }

func (neverRestarts) Start(string) error { return nil }

func TestRunWithoutRecoverySaysSoAndEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		cluster := newFakeCluster()
		c := fakeConfig(cluster, newFakeStore(flaw{}))
		c.Cluster, c.Logger = neverRestarts{cluster}, slog.New(slog.NewTextHandler(&log, nil))
		c.Plan.Kinds, c.RecoverWithin, c.Load.Pause = []Kind{KillPrimary}, 3*time.Minute, time.Second
		began := time.Now()
		reports, err := RunValid(t.Context(), c)
		require.NoError(t, err)
		require.Regexp(t, `still waiting" for="the cluster to recover" missing="n1 is \w+" waited=20s limit=3m`, log.String())
		require.Less(t, time.Since(began), c.RecoverWithin+time.Minute/2, "nothing waits after the limit")
		require.Len(t, reports, 1)
		require.Len(t, reports[0].Faults, 1)
		require.False(t, reports[0].Faults[0].Healed)
		require.Error(t, reports[0].Err())
		require.Contains(t, strings.Join(reports[0].Faults[0].Errors, "; "), "not whole 3m0s after its end: n1 is ")
	})
}

// relapses is whole, except from the second second until healed.
type relapses struct {
	*fakeCluster
	clock  Clock
	healed time.Duration
}

func (c relapses) Whole(context.Context) (bool, string, error) {
	return c.clock.Now() < time.Second || c.clock.Now() >= c.healed, "a table is damaged", nil
}

// A node may find damage only after the cluster has looked whole. The fault then lasts until the repair, even without a proof of its effect.
func TestFaultLastsUntilARelapseEnds(t *testing.T) {
	for _, healed := range []time.Duration{0, 15 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := relapses{newFakeCluster(), NewClock(), healed}
			s := &activeFault{runner: &runner{config: Config{Cluster: c, RecoverWithin: time.Minute}, clock: c.clock, healthWatch: health.NewWatch(c.clock.Now)}}
			go s.healthWatch.Run(t.Context(), pollInterval, c.Whole)
			var f Fault
			s.confirmEffectAfterHeal(t.Context(), faultAction{checkEffectAfterHeal: func(context.Context, *activeFault) (bool, string, error) { return false, "", nil }}, &f)
			require.Empty(t, f.Errors)
			require.InDelta(t, healed, f.Whole, float64(time.Second))
		})
	}
}
