package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// maxAttempts bounds the attempts to write one key. On a busy machine, a write may take longer than a request waits.
const maxAttempts = 5

// callers is the number of requests that a test has in flight.
const callers = 32

func TestProcesses(t *testing.T) {
	skipIfShort(t)
	f := startProcesses(t, local.Request{Coordinators: 3, Nodes: 5, Gateways: 2})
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

// testKillAll writes through one gateway and kills every process at once. After the restart, every acknowledged write
// must be readable through both gateways. Each key must be on exactly three nodes.
func testKillAll(t *testing.T, f *fixture, n int) {
	var repeats atomic.Int64
	require.NoError(t, each(t, n, func(ctx context.Context, i int) error {
		for attempt := 1; ; attempt++ {
			_, err := f.rest[0].Put(ctx, keyOf(i), valueOf(i, 0), rest.PutOptions{})
			var problem *rest.Problem
			if !errors.As(err, &problem) || !problem.Retryable || attempt == maxAttempts {
				return err
			}
			// This writes the same value again. That does no harm if the first attempt was applied.
			repeats.Add(1)
		}
	}))
	t.Logf("%d keys written, %d attempts had to be repeated", n, repeats.Load())
	// More writes are in progress while all processes are killed. The acknowledged ones must also survive.
	acknowledged := f.writeUntilKilled(t, n)
	for _, m := range f.Topology().Members {
		require.NoError(t, f.Start(m.ID))
	}
	f.waitHealthy(t)
	f.readAll(t, 1, n, 0)
	f.readAll(t, 0, n, 0)
	for key := range acknowledged {
		value, err := f.get(t.Context(), 1, []byte(key))
		require.NoError(t, err, "%s was acknowledged", key)
		require.Equal(t, "late", string(value))
	}
	f.deleteLate(t, acknowledged)
	f.audit(t, n)
}

func lateKey(caller, i int) []byte { return fmt.Appendf(nil, "late/%d/%d", caller, i) }

// writeUntilKilled writes through both gateways and kills all processes in the meantime. It returns the keys with
// acknowledged writes.
func (f *fixture) writeUntilKilled(t *testing.T, n int) map[string]bool {
	t.Helper()
	var (
		mu           sync.Mutex
		acknowledged = make(map[string]bool)
		enough       = make(chan struct{})
		once         sync.Once
		writing      sync.WaitGroup
	)
	for caller := range callers {
		writing.Go(func() {
			for i := range n {
				key := lateKey(caller, i)
				if _, err := f.rest[caller%len(f.rest)].Put(t.Context(), key, []byte("late"), rest.PutOptions{}); err != nil {
					return // the processes were killed
				}
				mu.Lock()
				acknowledged[string(key)] = true
				if len(acknowledged) >= 10*callers {
					once.Do(func() { close(enough) })
				}
				mu.Unlock()
			}
		})
	}
	select {
	case <-enough:
	case <-time.After(healthyWithin):
		t.Error("too few writes were acknowledged")
	}
	var killing sync.WaitGroup
	for _, m := range f.Topology().Members {
		killing.Go(func() {
			if err := f.Kill(m.ID); err != nil {
				t.Error(err)
			}
		})
	}
	killing.Wait()
	writing.Wait()
	return acknowledged
}

// deleteLate deletes the keys that writeUntilKilled wrote or may have written.
func (f *fixture) deleteLate(t *testing.T, acknowledged map[string]bool) {
	t.Helper()
	next := make([]int, callers) // first key without an acknowledged write, by caller
	for caller := range callers {
		for acknowledged[string(lateKey(caller, next[caller]))] {
			next[caller]++
		}
	}
	require.NoError(t, each(t, callers, func(ctx context.Context, caller int) error {
		for i := 0; i <= next[caller]; i++ {
			if _, err := f.rest[0].Delete(ctx, lateKey(caller, i), nil); err != nil {
				return err
			}
		}
		return nil
	}))
}

// testNoCoordinators runs mixed load through running gateways while no coordinator runs. No request may fail.
func testNoCoordinators(t *testing.T, f *fixture, n int) {
	coordinators := f.Topology().Of(local.Coordinator)
	for i, m := range coordinators {
		end := f.Kill
		if i == 0 {
			end = f.Stop // a clean stop and a kill must have the same effect
		}
		require.NoError(t, end(m.ID))
	}
	before := f.coordinatorWaits(t)
	ctx, cancel := context.WithTimeout(t.Context(), loadTime(t))
	defer cancel()
	var requests atomic.Int64
	group, _ := errgroup.WithContext(t.Context())
	for caller := range callers {
		group.Go(func() error {
			for i := caller; ctx.Err() == nil; i += callers {
				if err := f.mixed(t.Context(), i, n); err != nil {
					return err
				}
				requests.Add(2)
			}
			return nil
		})
	}
	require.NoError(t, group.Wait(), "after %d requests", requests.Load())
	waited := f.coordinatorWaits(t) - before
	t.Logf("%d requests without a coordinator, %.0f of them had to wait for one", requests.Load(), waited)
	require.Less(t, waited, max(1, 0.001*float64(requests.Load())))

	cluster, err := f.rest[0].Cluster(t.Context())
	require.NoError(t, err, "people still get an answer")
	require.Equal(t, "unknown", cluster.Health)
	for _, m := range coordinators {
		require.NoError(t, f.Start(m.ID))
	}
	f.waitHealthy(t)
}

// mixed reads a key that must exist and writes it again.
func (f *fixture) mixed(ctx context.Context, i, n int) error {
	gateway := i % len(f.rest)
	if _, err := f.get(ctx, gateway, keyOf(i%n)); err != nil {
		return err
	}
	_, err := f.rest[gateway].Put(ctx, keyOf(i%n), valueOf(i%n, 0), rest.PutOptions{})
	return err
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
