package e2e

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/proto/kverr"
)

// load is the checked load for REST. Its clients and checks are those of bench/faults.
type load struct {
	*faults.Load
	prefix string
	stop   func()
}

// The mixes of clients.
var (
	// contendedMix has several clients on each of ten hot keys. It sends about 600 requests a second.
	contendedMix = faults.LoadConfig{Inserts: 32, Registers: 2, Lists: -1, Expiring: -1, Pause: 100 * time.Millisecond}
	// evenMix makes no partition hot. It sends about 1,000 requests a second.
	evenMix = faults.LoadConfig{Inserts: 64, HotKeys: 64, Registers: 1, Counters: -1, Lists: -1, Expiring: -1, Pause: 125 * time.Millisecond}
	// busyMix hardly pauses, so that a kill interrupts some writes.
	busyMix = faults.LoadConfig{Inserts: 16, Registers: 1, Lists: -1, Expiring: -1, Pause: 5 * time.Millisecond}
)

// loads counts the loads, so that each has its own keys.
var loads atomic.Int64

// startLoad returns after the first writes.
func startLoad(t *testing.T, store faults.Store, mix faults.LoadConfig) *load {
	t.Helper()
	mix.Prefix = fmt.Sprintf("load%d/", loads.Add(1))
	l := &load{Load: faults.NewLoad(store, faults.NewClock(), seeded.One(t, 1), mix), prefix: mix.Prefix}
	l.stop = sync.OnceFunc(l.Stop)
	l.Start(t.Context())
	t.Cleanup(l.stop)
	l.progress(t, "the first writes")
	return l
}

// restStore sends its requests to the gateways in turn.
func restStore(t *testing.T, token string, bases ...string) *faults.REST {
	t.Helper()
	target, err := bench.NewREST(bench.RESTConfig{Addresses: bases, Connections: 128, Timeout: 10 * time.Second, Token: token})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, target.Close()) })
	return faults.NewREST(target)
}

// progress waits for 300 more acknowledged writes.
func (l *load) progress(t *testing.T, what string) {
	t.Helper()
	enough := l.Counts().Acknowledged() + 300
	await.Until(t, what, func() bool { return l.Counts().Acknowledged() >= enough })
}

// check stops the clients, reads their keys back, and returns all violations. The cluster must be healthy. A request may have failed, but
// only with an error that allows a retry.
func (l *load) check(ctx context.Context) error {
	l.stop()
	l.Audit(ctx)
	err, unexpected := violations(l.Load), l.Counts().Samples
	for _, code := range []kverr.Code{kverr.Unavailable, kverr.NotPrimary, kverr.Busy, kverr.Deadline, kverr.OutcomeUnknown} {
		delete(unexpected, kverr.Name(code))
	}
	if len(unexpected) > 0 {
		err = errors.Join(err, fmt.Errorf("no fault explains these errors: %v", unexpected))
	}
	return err
}

func violations(l *faults.Load) (err error) {
	for _, v := range l.Verdicts() {
		if v.Violations > 0 {
			err = errors.Join(err, fmt.Errorf("%s: %d of %d %s are wrong: %v", v.Check, v.Violations, v.Checked, v.Unit, v.Findings))
		}
	}
	return err
}

// end requires that check finds nothing.
func (l *load) end(t *testing.T) faults.Counts {
	t.Helper()
	require.NoError(t, l.check(t.Context()))
	logCounts(t, l.Counts())
	return l.Counts()
}

// endAndDelete ends a load and deletes its keys, so that an audit can count the others.
func (f *fixture) endAndDelete(t *testing.T, l *load) faults.Counts {
	t.Helper()
	counts := l.end(t)
	f.succeeds(t, "del", "--prefix", l.prefix)
	f.succeeds(t, "del", "--prefix", "{"+l.prefix)
	return counts
}

func requireNoneFailed(t *testing.T, counts faults.Counts) {
	t.Helper()
	require.Empty(t, counts.Errors, "requests that failed: %v", counts.Samples)
}

// loaded calls do while clients with a token read and write through one gateway. No request may fail. If requests failed
// and a healthy node was declared failed, the machine was too busy. Such an attempt is void and is repeated.
func (f *fixture) loaded(t *testing.T, gateway int, token string, do func(errors func() map[string]uint64)) {
	t.Helper()
	untilNotVoid(t, func(int) string {
		before := f.failovers(t, gateway)
		l := startLoad(t, restStore(t, token, f.bases[gateway]), contendedMix)
		do(func() map[string]uint64 { return l.Counts().Errors })
		counts := l.end(t)
		if n := f.failovers(t, gateway) - before; n > 0 && len(counts.Errors) > 0 {
			return fmt.Sprintf("%d healthy nodes were declared failed; %v", n, counts.Errors)
		}
		requireNoneFailed(t, counts)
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
	require.NoError(t, f.rest[gateway].Wait(ctx, f.rest[gateway].StableHealthCheck(time.Second)))
}
