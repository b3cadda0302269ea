package e2e

import (
	"fmt"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestRollingRestart restarts every node in turn under a load of inserts, as docs/operations.md describes. No request
// may fail or have an unknown outcome. The load is light for the number of partitions. So for most partitions, the
// gateways know only a commit point that is older than the request IDs that nodes remember. A retry with such a commit
// point would have an unknown outcome.
//
// An attempt is void if requests failed and a healthy node was declared failed. The machine is then too busy for the
// nodes' deadlines, and this test does not cover requests that such a failover interrupts. The test makes at most
// maxVoid attempts. If healthy nodes are declared failed each time, that is a bug.
//
// KRING_E2E_ROUNDS is the number of rounds (1).
func TestRollingRestart(t *testing.T) {
	slowtest.Mark(t)
	b := startBreakable(t, local.TopologySpec{Coordinators: 3, Nodes: 5, Gateways: 2}, isolation{})
	rounds := setting(t, "KRING_E2E_ROUNDS", 1, strconv.Atoi)
	untilNotVoid(t, func(int) (void string) { return b.rollingRestart(t, rounds) })
}

// maxVoid bounds the void attempts in a row.
const maxVoid = 3

// untilNotVoid repeats attempt until it returns no reason why it is void, at most maxVoid times.
func untilNotVoid(t *testing.T, attempt func(attempt int) (void string)) {
	t.Helper()
	for i := 1; ; i++ {
		void := attempt(i)
		if void == "" {
			return
		}
		t.Logf("attempt %d is void: %s", i, void)
		require.Less(t, i, maxVoid, "void each time; the last: %s", void)
	}
}

// rollingRestart restarts every node under load, for the given number of rounds. If the attempt is void, it returns the
// reason.
func (b *breakable) rollingRestart(t *testing.T, rounds int) (void string) {
	t.Helper()
	before := b.failovers(t)
	load := startLoad(t, b.store, faults.LoadConfig{Inserts: 64, Registers: -1, Lists: -1, Counters: -1, Expiring: -1, Pause: 100 * time.Millisecond})
	for range rounds {
		for _, id := range b.control.Nodes() {
			require.NoError(t, b.Stop(id))
			require.NoError(t, b.Start(id))
			b.kringWaits(t)
			t.Logf("%s restarted: %v", id, load.Counts().Errors)
		}
	}
	counts := load.end(t)
	if n := b.failovers(t) - before; n > 0 && len(counts.Errors) > 0 {
		return fmt.Sprintf("%v nodes were taken for failed while none has; %v", n, counts.Errors)
	}
	requireNoneFailed(t, counts)
	require.Zero(t, counts.Unknown())
	require.Greater(t, counts.Acknowledged(), uint64(1000))
	return ""
}

// failovers returns the number of nodes that the coordinators have declared failed.
func (b *breakable) failovers(t *testing.T) (n float64) {
	t.Helper()
	for _, id := range b.control.Coordinators() {
		m, ok := b.Topology().Member(id)
		require.True(t, ok)
		v, err := metric(t.Context(), m.Endpoint(), "kring_coordinator_failovers_total")
		require.NoError(t, err)
		n += v
	}
	return n
}

// kringWaits runs `kring wait --healthy`.
func (b *breakable) kringWaits(t *testing.T) {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	output, err := exec.CommandContext(t.Context(), kring, "wait", "--healthy", "--timeout", healthyWithin.String(), "--addr", b.bases[0]).
		CombinedOutput()
	require.NoError(t, err, "%s", output)
}
