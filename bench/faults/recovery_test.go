package faults

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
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
