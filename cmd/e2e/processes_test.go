package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// maxAttempts bounds the attempts to write one key. On a busy machine, a write may take longer than a request waits.
const maxAttempts = 5

// callers is the number of requests that a test has in flight.
const callers = 32

func TestProcesses(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	f := startProcesses(t, local.TopologySpec{Coordinators: 3, Nodes: 5, Gateways: 2})
	n := keyCount(t)
	for _, step := range []struct {
		name string
		run  func(t *testing.T, f *fixture, n int)
	}{
		{"every process killed", testKillAll},
		{"one process killed at work", testKilledAtWork},
		{"no coordinators", testNoCoordinators},
		{"one node away", testNodeAway},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(t, f, n) }) {
			return // each step needs the healthy cluster that the one before left
		}
	}
}

func keyOf(i int) []byte { return fmt.Appendf(nil, "key/%07d", i) }

// valueOf returns a value that differs in content and length for every key and round.
func valueOf(i, round int) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%d.%d,", i, round), 1+i%40)
}

// each calls do for 0 to n-1, callers at a time, and returns the first error.
func each(t *testing.T, n int, do func(ctx context.Context, i int) error) error {
	t.Helper()
	group, ctx := errgroup.WithContext(t.Context())
	group.SetLimit(callers)
	for i := range n {
		if ctx.Err() != nil {
			break
		}
		group.Go(func() error { return do(ctx, i) })
	}
	return group.Wait()
}

// readAll reads every key through one gateway and requires the value of the given round.
func (f *fixture) readAll(t *testing.T, gateway, n, round int) {
	t.Helper()
	require.NoError(t, each(t, n, func(ctx context.Context, i int) error {
		value, err := f.get(ctx, gateway, keyOf(i))
		if err != nil {
			return fmt.Errorf("%s: %w", keyOf(i), err)
		}
		if !bytes.Equal(value, valueOf(i, round)) {
			return fmt.Errorf("%s is %.40q, was written as %.40q", keyOf(i), value, valueOf(i, round))
		}
		return nil
	}), "read all through gateway %d", gateway+1)
}

func (f *fixture) get(ctx context.Context, gateway int, key []byte) ([]byte, error) {
	answer, err := f.rest[gateway].Get(ctx, key)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	var value bytes.Buffer
	if _, err := value.ReadFrom(answer.Body); err != nil {
		return nil, err
	}
	return value.Bytes(), nil
}

// testKillAll kills every process at once, under load. After the restart, every acknowledged write
// must be readable through both gateways. Each key must be on exactly three nodes.
func testKillAll(t *testing.T, f *fixture, n int) {
	require.NoError(t, each(t, n, func(ctx context.Context, i int) error { return f.putInTheEnd(ctx, i, 0) }))
	l := startLoad(t, f.store, busyMix)
	var killing errgroup.Group
	for _, m := range f.Topology().Members {
		killing.Go(func() error { return f.Kill(m.ID) })
	}
	require.NoError(t, killing.Wait())
	l.stop()
	for _, m := range f.Topology().Members {
		require.NoError(t, f.Start(m.ID))
	}
	f.waitHealthy(t)
	f.readAll(t, 1, n, 0)
	f.readAll(t, 0, n, 0)
	f.endAndDelete(t, l)
	f.audit(t, n)
}

// testKilledAtWork kills one process under load and restarts it while the load continues. Whichever process it is,
// every acknowledged write must be present and every refused one absent. Each key must be on exactly three nodes.
func testKilledAtWork(t *testing.T, f *fixture, n int) {
	for _, victim := range []local.Member{{Role: local.Node, ID: "n2"}, {Role: local.Gateway, ID: "g2"}, {Role: local.Coordinator, ID: f.leader(t)}} {
		t.Run(string(victim.Role), func(t *testing.T) {
			l := startLoad(t, restStore(t, "", f.bases...), busyMix)
			require.NoError(t, f.Kill(victim.ID))
			l.progress(t, "writes without it")
			require.NoError(t, f.Start(victim.ID))
			f.waitHealthy(t)
			l.progress(t, "writes after it is back")
			counts := f.endAndDelete(t, l)
			if victim.Role == local.Gateway {
				require.NotEmpty(t, counts.Errors, "the clients have used the killed gateway")
			}
			if victim.Role == local.Coordinator {
				requireNoneFailed(t, counts)
			}
			f.audit(t, n)
		})
	}
}

// testNoCoordinators runs mixed load through running gateways while no coordinator runs. No request may fail.
func testNoCoordinators(t *testing.T, f *fixture, n int) {
	coordinators := f.Topology().MembersWithRole(local.Coordinator)
	for i, m := range coordinators {
		end := f.Kill
		if i == 0 {
			end = f.Stop // a clean stop and a kill must have the same effect
		}
		require.NoError(t, end(m.ID))
	}
	before := f.coordinatorWaits(t)
	l := startLoad(t, restStore(t, "", f.bases...), evenMix)
	letPass(t, loadTime(t))
	f.readAll(t, 0, n, 0)
	counts := f.endAndDelete(t, l)
	requireNoneFailed(t, counts)
	require.Less(t, f.coordinatorWaits(t)-before, 0.001*float64(counts.Acknowledged()+uint64(n)), "requests that waited for a coordinator")

	cluster, err := f.rest[0].Cluster(t.Context())
	require.NoError(t, err, "people still get an answer")
	require.Equal(t, "unknown", cluster.Health)
	for _, m := range coordinators {
		require.NoError(t, f.Start(m.ID))
	}
	f.waitHealthy(t)
}

// coordinatorWaits returns the number of requests that had to wait for a coordinator, over all gateways.
func (f *fixture) coordinatorWaits(t *testing.T) float64 {
	t.Helper()
	sum := 0.0
	for _, base := range f.bases {
		value, err := metric(t.Context(), base, "kring_gateway_master_requests_total")
		require.NoError(t, err)
		sum += value
	}
	return sum
}

// testNodeAway kills a node, so that other nodes take over as primaries. Partitions without a copy on that node must
// continue without a failed request. In the other partitions, every write must be acknowledged in the end. All writes
// must be present once the node is back.
func testNodeAway(t *testing.T, f *fixture, n int) {
	const away = "n3"
	ring := &api.Ring{}
	require.NoError(t, f.rest[0].JSON(t.Context(), api.RingPath, nil, ring))
	touched := make(map[uint32]bool)
	for i := range ring.Partitions {
		touched[ring.Partitions[i].ID] = ring.Partitions[i].Holds(away)
	}
	hit, safe := f.split(t, min(n, 200), touched)
	require.NotEmpty(t, hit)
	require.NotEmpty(t, safe)
	require.NoError(t, f.Kill(away))

	require.NoError(t, each(t, len(safe), func(ctx context.Context, i int) error {
		if _, err := f.get(ctx, 0, keyOf(safe[i])); err != nil {
			return err
		}
		_, err := f.rest[1].Put(ctx, keyOf(safe[i]), valueOf(safe[i], 1), rest.PutOptions{})
		return err
	}), "partitions that %s takes no part in", away)
	require.NoError(t, each(t, len(hit), func(ctx context.Context, i int) error {
		return f.putInTheEnd(ctx, hit[i], 1)
	}), "partitions of which %s had a copy", away)

	require.NoError(t, f.Start(away))
	f.waitHealthy(t)
	for _, i := range append(hit, safe...) {
		value, err := f.get(t.Context(), i%len(f.rest), keyOf(i))
		require.NoError(t, err)
		require.Equal(t, valueOf(i, 1), value)
	}
	f.audit(t, n)
}

// putInTheEnd repeats a write that was refused or has an unknown outcome. It writes the same value again, which does no
// harm.
func (f *fixture) putInTheEnd(ctx context.Context, i, round int) error {
	for attempt := 1; ; attempt++ {
		_, err := f.rest[i%len(f.rest)].Put(ctx, keyOf(i), valueOf(i, round), rest.PutOptions{})
		var problem *rest.Problem
		if !errors.As(err, &problem) || !problem.Retryable || attempt == maxAttempts {
			return err
		}
	}
}

// split divides the first count keys by whether their partition is in touched.
func (f *fixture) split(t *testing.T, count int, touched map[uint32]bool) (in, out []int) {
	t.Helper()
	for i := range count {
		l := &api.Location{}
		require.NoError(t, f.rest[0].JSON(t.Context(), api.LocatePath, rest.KeyQuery(keyOf(i)), l))
		if touched[l.Partition.ID] {
			in = append(in, i)
		} else {
			out = append(out, i)
		}
	}
	return in, out
}
