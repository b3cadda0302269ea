package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/local"
)

// loaded calls do while clients with a token read and write through one gateway. No request may fail. If requests failed
// and a healthy node was declared failed, the machine was too busy. Such an attempt is void and is repeated.
func (f *fixture) loaded(t *testing.T, gateway int, token string, do func(errors func() map[string]uint64)) {
	t.Helper()
	target, err := bench.NewREST(bench.RESTConfig{
		Addresses: f.bases[gateway : gateway+1], Connections: 64, Timeout: 10 * time.Second, Token: token,
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, target.Close()) }()
	untilNotVoid(t, func(int) string {
		before := f.failovers(t, gateway)
		f.loads++
		load := faults.NewLoad(faults.NewREST(target), faults.NewClock(), seed(t, 1), faults.LoadConfig{
			Prefix: fmt.Sprintf("load%d/", f.loads), Inserts: 16, Registers: 2, Counters: 2, Lists: -1, Expiring: -1,
			Pause: 50 * time.Millisecond,
		})
		load.Start(context.WithoutCancel(t.Context()))
		do(func() map[string]uint64 { return load.Counts().Errors })
		load.Stop()
		counts := load.Counts()
		logCounts(t, counts)
		load.Audit(t.Context())
		for _, v := range load.Verdicts() {
			require.Zero(t, v.Violations, "%s: %v", v.Check, v.Findings)
		}
		if n := f.failovers(t, gateway) - before; n > 0 && len(counts.Errors) > 0 {
			return fmt.Sprintf("%d nodes were taken for failed while none has; %v", n, counts.Errors)
		}
		require.Empty(t, counts.Errors, "requests that failed: %v", counts.Samples)
		require.Positive(t, counts.Acknowledged())
		return ""
	})
}

// failovers returns the number of nodes that were declared failed, according to the cluster's events.
func (f *fixture) failovers(t *testing.T, gateway int) (n int) {
	t.Helper()
	events, err := f.rest[gateway].Events(t.Context(), 0)
	require.NoError(t, err)
	for _, e := range events.Events {
		if e.Type == "failover" {
			n++
		}
	}
	return n
}

// restart stops a member cleanly, calls change, and starts the member. The given gateway must keep running.
func (f *fixture) restart(t *testing.T, gateway int, id string, change func()) {
	t.Helper()
	require.NoError(t, f.Stop(id))
	change()
	require.NoError(t, f.Start(id))
	ctx, cancel := context.WithTimeout(t.Context(), healthyWithin)
	defer cancel()
	m, ok := f.Topology().Member(id)
	require.True(t, ok)
	require.NoError(t, local.AwaitReady(ctx, m.Endpoint()+"/readyz"))
	require.NoError(t, f.rest[gateway].Wait(ctx, f.rest[gateway].Steady(time.Second)))
}
