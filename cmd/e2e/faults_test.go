package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/e2e/internal/breakage"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// kinds returns the kinds in KRING_E2E_KINDS, which are separated by commas, or standard if that is not set.
func kinds(standard ...faults.Kind) []faults.Kind {
	text := os.Getenv("KRING_E2E_KINDS")
	if text == "" {
		return standard
	}
	var chosen []faults.Kind
	for kind := range strings.SplitSeq(text, ",") {
		chosen = append(chosen, faults.Kind(kind))
	}
	return chosen
}

// conclude logs and saves the reports of a run. The test fails if a report has a violation, or if the last run is void.
func conclude(t *testing.T, name string, reports []*faults.Report) {
	t.Helper()
	for i, r := range reports {
		show(t, r)
		if dir := os.Getenv("KRING_E2E_REPORTS"); dir != "" {
			file := fmt.Sprintf("%s-%s-seed%d-%d", name, r.Began.UTC().Format("20060102T150405"), r.Seed, i+1)
			require.NoError(t, r.Save(dir, file))
			t.Logf("kept as %s/%s.txt and .json", dir, file)
		}
	}
	for _, r := range reports {
		require.NoError(t, r.Err())
	}
	require.Empty(t, reports[len(reports)-1].Void)
}

// firstKinds begin every run, so that transactions always meet a kill, a move and cut links.
var firstKinds = []faults.Kind{faults.KillNode, faults.MovedCopies, faults.CutBoth}

// TestFaults injects each fault once that the simulation of clusters lacks or only imitates: signals, real links and real disks. The seed
// is fixed. -seed and `make soak` select others.
func TestFaults(t *testing.T) {
	slowtest.Mark(t)
	chosen := kinds(slices.Concat(firstKinds, []faults.Kind{
		faults.PauseShort, faults.PauseLease, faults.CutOff, faults.DiskFull, faults.CopiedDirectory, faults.CopiedMember, faults.StuckLog,
	})...)
	b := startBreakable(t, local.TopologySpec{Coordinators: 3, Nodes: 5, Gateways: 2, Partitions: 128}, possible(t, chosen))
	c := b.config(seeded.One(t, 1))
	c.Faults = max(len(chosen), 10)   // with fewer, the run may be void
	c.RecoverWithin = 3 * time.Minute // allows for a busy machine
	c.Plan = faults.Plan{HoldLeast: time.Second, HoldMost: 3 * time.Second, NoCoordinators: 5 * time.Second, Pause: 500 * time.Millisecond}
	c.Plan.Kinds, c.Plan.First = chosen, firstKinds
	c.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	reports, err := faults.RunValid(t.Context(), c)
	require.NoError(t, err)
	conclude(t, "short", reports)
}

// TestSoak runs every kind of fault for the duration in KRING_E2E_SOAK: `make soak`.
func TestSoak(t *testing.T) {
	slowtest.Mark(t)
	text := os.Getenv("KRING_E2E_SOAK")
	if text == "" {
		t.Skip("KRING_E2E_SOAK says for how long: use make soak")
	}
	duration, err := time.ParseDuration(text)
	require.NoError(t, err, "KRING_E2E_SOAK")
	chosen := kinds(faults.Kinds()...)
	groups := setting(t, "KRING_E2E_GROUPS", 0, strconv.Atoi)
	i := possible(t, chosen)
	i.zones = threeZones // each further node is a zone of its own, so that copies can move anywhere
	b := startBreakable(t, local.TopologySpec{Coordinators: 3, Nodes: max(5, 2*groups), Gateways: 3, Redis: true}, i)
	if groups > 0 {
		b.succeeds(t, "groups", strconv.Itoa(groups), "--wait")
	}
	if setting(t, "KRING_E2E_SKEW", false, strconv.ParseBool) {
		b.skew(t, degradedNode, 3)
	}
	// The seed stays below 2^53, so that every JSON reader can represent it.
	c := b.config(seeded.One(t, rand.Uint64()>>12))
	c.Duration = duration
	c.Load.Inserts, c.Load.Pause, c.Load.MixedSizes, c.Load.NearReads = 32, 10*time.Millisecond, true, true
	c.Load.LongestPause = 400 * time.Millisecond
	c.LeastAcknowledged = 10_000
	c.RecoverWithin = 3 * time.Minute // 1,024 partitions are copied to an empty disk
	c.Plan.Kinds, c.Plan.First = chosen, firstKinds
	c.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	t.Logf("seed %d", c.Seed)
	b.beneath(t, &c.Plan)
	calls := newAllCalls(t, b.fixture)
	stream, err := breakage.NewContinuousBackup(b.control, t.TempDir(), c.Logger)
	require.NoError(t, err)
	defer stream.Close()
	c.Load.Backups = &queueBackups{backups: b.backups, stream: stream, calls: calls}
	running, stopCalls := context.WithCancel(t.Context())
	defer stopCalls()
	var calling sync.WaitGroup
	calling.Go(func() { // it ends early, because the audit needs a cluster at rest
		calls.run(running, scenes, duration*9/10, soakRoundEvery, func(finding) bool { return false })
	})
	reports, err := faults.RunValid(t.Context(), c)
	stopped := time.Now()
	if err != nil || reports[len(reports)-1].Violations > 0 { // a failed run may have ended hours early
		stopCalls()
	}
	calling.Wait()
	require.NoError(t, err)
	if running.Err() != nil {
		calls.findings = slices.DeleteFunc(calls.findings, func(f finding) bool { return f.to.After(stopped) })
	}
	calls.conclude(t, scenes, func(f finding) bool { return duringFault(reports, f.from, f.to) })
	conclude(t, "soak", reports)
	require.Positive(t, calls.rounds["queue/backups"])
	require.Positive(t, calls.rounds["queue/stream"])
	requireWholeStream(t, stream)
	calls.requireNoPages(t)
}

// requireWholeStream checks that the stream has outlived the faults, and that none of its segments is damaged.
func requireWholeStream(t *testing.T, stream *breakage.ContinuousBackup) {
	t.Helper()
	_, err := stream.BackUpAndRestore(t.Context(), bankPrefix)
	require.NoError(t, err)
	periods, err := stream.Verify(t.Context())
	require.NoError(t, err)
	require.NotEmpty(t, periods)
	for _, p := range periods {
		require.Empty(t, p.Problem)
	}
}

// soakRoundEvery leaves most of the machine to the soak's own load.
const soakRoundEvery = 5 * time.Second

// duringFault reports whether the cluster was not whole at some time from from to to. A gateway learns a little later that it is.
func duringFault(reports []*faults.Report, from, to time.Time) bool {
	return slices.ContainsFunc(reports, func(r *faults.Report) bool {
		return slices.ContainsFunc(r.Faults, func(f faults.Fault) bool {
			return to.After(r.Began.Add(f.Begin)) && from.Before(r.Began.Add(f.Whole+time.Second))
		})
	})
}
