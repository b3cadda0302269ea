package e2e

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/coordinator"
	"github.com/kringdb/kring/internal/sheet"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestFigures takes the measurements for bench/results, most on 5 nodes with the default settings. Run it with
// `make figures`, or a single measurement with RUN=Kill. It takes long and needs an otherwise idle machine.
//
// Environment variables change the measurements:
//
//   - KRING_FIGURES_DIR: where the figures are kept as JSON, see internal/sheet
//   - KRING_FIGURES_TIMES: how often a node is killed or stopped (20), or a cluster grows (3)
//   - KRING_FIGURES_AWAY: how long a node is down (60s)
//   - KRING_FIGURES_NO_COORDINATORS: how long no coordinator runs (5m)
//   - KRING_FIGURES_KEYS: the number of keys of 1 KiB while nodes join and leave (500000)
//   - KRING_FIGURES_CALM: how long the client latency is measured before that (30s)
//   - KRING_FIGURES_RATE: the clients' requests a second (half of the machine's peak rate)
func TestFigures(t *testing.T) {
	slowtest.Mark(t)
	if os.Getenv("KRING_E2E_FIGURES") == "" {
		t.Skip("KRING_E2E_FIGURES asks for them: use make figures")
	}
	for _, f := range []struct {
		name string
		run  func(t *testing.T)
	}{
		{"BenchStandard", checkBenchStandard},
		{"BenchCost", checkBenchCost},
		{"Kill", figureKill},
		{"KillAll", figureKillAll},
		{"Stop", figureStop},
		{"NoCoordinators", figureNoCoordinators},
		{"Return", figureReturn},
		{"Growth", figureGrowth},
		{"OverloadedGrowth", figureOverloadedGrowth},
		{"GrowthPicture", figureGrowthPicture},
		{"Guard", figureGuard},
		{"MoveCost", figureMoveCost},
		{"Join", figureJoin},
		{"Watch", figureWatch},
		{"Calls", figureCalls},
		{"Redis", figureRedis},
		{"Queues", figureQueues},
		{"Security", figureSecurity},
		{"ScaleOut", figureScaleOut},
		{"BackupLive", figureBackupLive},
		{"BackupStream", figureBackupStream},
		{"BackupPeers", figureBackupPeers},
		{"Standby", figureStandby},
		{"Ailments", figureAilments},
		{"EtcdAiling", figureEtcdAilments},
		{"Failovers", figureFailovers},
		{"OthersAiling", figureOtherAilments},
		{"FalseAlarms", figureFalseAlarms},
		{"NearReads", figureNearReads},
		{"Cold", figureCold},
		{"ColdTutorial", figureColdTutorial},
		{"ColdGrowth", figureColdGrowth},
	} {
		t.Run(f.name, f.run)
	}
}

var failureTable = sheet.New("failures", "fault", "result", "goal", "met")

func setting[T any](t *testing.T, name string, standard T, parse func(string) (T, error)) T {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return standard
	}
	v, err := parse(text)
	require.NoError(t, err, name)
	return v
}

// probing sets the number of keys, each with its own writer, and the pause of a writer after each answer. The pause is
// the shortest gap that can be measured. It also sets the load.
type probing struct {
	keys  int
	pause time.Duration
}

var (
	many  = probing{keys: 100, pause: 30 * time.Millisecond} // every node is the primary of a fair share
	often = probing{keys: 10, pause: 8 * time.Millisecond}   // half of the peak load of two cores that run everything
)

// startProbed starts 5 nodes with the default settings, and a probe that writes.
func startProbed(t *testing.T, i isolation, of probing) (*breakable, *faults.Probe) {
	t.Helper()
	// As on real machines. In clusters for development, copies of a missing node are re-replicated sooner.
	b := startBreakable(t, local.TopologySpec{Coordinators: 3, Nodes: 5, Gateways: 2, OutAfter: coordinator.DefaultConfig().OutAfter}, i)
	var keys []string
	for k := range of.keys {
		keys = append(keys, fmt.Sprintf("probe/%d", k))
	}
	p := faults.NewProbe(b.store, keys, of.pause)
	first := p.Gaps().Mark()
	p.Start(context.WithoutCancel(t.Context()))
	t.Cleanup(func() {
		// The test's own context has already ended.
		ctx, cancel := context.WithTimeout(context.Background(), healthyWithin)
		defer cancel()
		require.NoError(t, p.Stop(ctx), "every acknowledged write is there")
		logCounts(t, p.Counts())
	})
	awaitMark(t, first)
	first.End()
	return b, p
}

func awaitMark(t *testing.T, m *faults.Mark) {
	t.Helper()
	select {
	case <-m.All():
	case <-time.After(healthyWithin):
		t.Fatal("not every key can be written")
	}
}

func logCounts(t *testing.T, c faults.Counts) {
	t.Helper()
	t.Logf("%d writes acknowledged, %d of unknown outcome; errors %v %v", c.Acknowledged(), c.Unknown(), c.Errors, c.Samples)
}

// figureGaps stops or kills each node in turn and measures the gaps. usual and worst are the goals for the median and for all; 0: none.
func figureGaps(t *testing.T, what string, usual, worst time.Duration, of probing, end func(b *breakable, id string) error) {
	b, p := startProbed(t, isolation{}, of)
	times := setting(t, "KRING_FIGURES_TIMES", 20, strconv.Atoi)
	var longest []time.Duration
	first := p.Counts()
	for i := range times {
		id := b.control.Nodes()[i%len(b.control.Nodes())]
		before := p.Counts()
		m := p.Gaps().Mark()
		require.NoError(t, end(b, id))
		ended := p.Gaps().Mark()
		awaitMark(t, ended)
		ended.End()
		g := m.End()
		after := p.Counts()
		longest = append(longest, g.Longest)
		t.Logf("%2d. %s of %s: longest gap of a key %v, median of the keys %v, of all keys %v; failed requests: %v", i+1, what, id,
			g.Longest.Round(time.Millisecond), g.Median.Round(time.Millisecond), g.Overall.Round(time.Millisecond), errorsSince(before, after))
		require.NoError(t, b.Start(id))
		b.waitHealthy(t)
	}
	slices.Sort(longest)
	median := sheet.Median(t, longest)
	goal, reached := "-", "-"
	if usual > 0 {
		goal, reached = fmt.Sprint("median ", usual), met(t, median <= usual && (worst == 0 || longest[times-1] <= worst))
	}
	if worst > 0 {
		goal += fmt.Sprint(", worst ", worst)
	}
	failureTable.Row(t, fmt.Sprintf("%s, %d times", what, times), fmt.Sprintf("longest gap of any of %d keys: median %v, worst %v; %d requests failed", of.keys,
		median.Round(time.Millisecond), longest[len(longest)-1].Round(time.Millisecond), failedSince(first, p.Counts())), goal, reached)
}

func failedSince(before, after faults.Counts) (failed uint64) {
	for _, n := range errorsSince(before, after) {
		failed += n
	}
	return failed
}

func errorsSince(before, after faults.Counts) map[string]uint64 {
	since := make(map[string]uint64)
	for name, n := range after.Errors {
		if n > before.Errors[name] {
			since[name] = n - before.Errors[name]
		}
	}
	return since
}

func figureKill(t *testing.T) {
	figureGaps(t, "`kill -9` of a node", 1500*time.Millisecond, 3*time.Second, many, func(b *breakable, id string) error { return b.Kill(id) })
}

func figureStop(t *testing.T) {
	figureGaps(t, "clean stop of a node", 100*time.Millisecond, 0, often, func(b *breakable, id string) error { return b.Stop(id) })
}

func figureNoCoordinators(t *testing.T) {
	b, p := startProbed(t, isolation{}, many)
	away := setting(t, "KRING_FIGURES_NO_COORDINATORS", 5*time.Minute, time.ParseDuration)
	before := p.Counts()
	m := p.Gaps().Mark()
	for _, id := range b.control.Coordinators() {
		require.NoError(t, b.Stop(id))
	}
	letPass(t, away)
	after := p.Counts()
	g := m.End()
	failureTable.Row(t, fmt.Sprintf("no coordinators for %.0f s", away.Seconds()), fmt.Sprintf("%d writes acknowledged, longest gap %v; %d requests failed",
		after.Acknowledged()-before.Acknowledged(), g.Longest.Round(time.Millisecond), failedSince(before, after)), "none fails",
		metOnce(t, failedSince(before, after) == 0))
	for _, id := range b.control.Coordinators() {
		require.NoError(t, b.Start(id))
	}
	b.waitHealthy(t)
	require.Empty(t, errorsSince(before, after))
}

// letPass waits for the duration of a measurement. It does not wait for an event.
func letPass(t *testing.T, d time.Duration) {
	t.Helper()
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.Context().Done():
		t.Fatal("the time of the test is over")
	}
}

const (
	returnKeys       = 100_000
	returnValueBytes = 1000
)

// figureReturn kills a node under load and restarts it after a while. It counts the bytes that the node then receives.
func figureReturn(t *testing.T) {
	i := possible(t, faults.Kinds())
	if !i.networks {
		t.Skip("the bytes are counted at the node's network link")
	}
	i.smallDisks = 0
	b, _ := startProbed(t, i, many)
	began := time.Now()
	group, ctx := errgroup.WithContext(t.Context())
	group.SetLimit(callers)
	for k := range returnKeys {
		group.Go(func() error {
			key := fmt.Sprintf("return/%d", k)
			_, err := b.store.Put(ctx, key, bench.AppendValue(nil, []byte(key), uint64(k), returnValueBytes), faults.PutOptions{})
			return err
		})
	}
	require.NoError(t, group.Wait())
	t.Logf("%d keys of %d bytes written in %v", returnKeys, returnValueBytes, time.Since(began).Round(time.Second))
	away := setting(t, "KRING_FIGURES_AWAY", time.Minute, time.ParseDuration)
	const id = "n3"
	bytes := func() uint64 {
		n, err := b.links.ReceivedBytes(id)
		require.NoError(t, err)
		return n
	}
	members, err := b.rest[0].Members(t.Context())
	require.NoError(t, err)
	var held uint64
	for _, n := range members.Nodes {
		if n.Node == id && n.Report != nil && n.Report.Load != nil {
			held = n.Report.Load.BytesOnDisk
		}
	}
	letPass(t, 10*time.Second)
	usual := bytes()
	letPass(t, 10*time.Second)
	usual = (bytes() - usual) / 10
	require.NoError(t, b.Kill(id))
	letPass(t, away)
	before := bytes()
	began = time.Now()
	require.NoError(t, b.Start(id))
	b.waitHealthy(t)
	took := time.Since(began)
	sent := bytes() - before
	failureTable.Row(t, fmt.Sprintf("a node with %s returns after %.0f s", mib(float64(held)), away.Seconds()),
		fmt.Sprintf("in sync after %v; it receives %s, of which %s are its usual traffic", rounded(took), mib(float64(sent)),
			mib(float64(usual)*took.Seconds())), "no full copy", metOnce(t, sent < held/2))
	logMetrics(t, b, id)
}

// logMetrics logs a node's counters of installed snapshots.
func logMetrics(t *testing.T, b *breakable, id string) {
	t.Helper()
	m, ok := b.Topology().Member(id)
	require.True(t, ok)
	for _, name := range []string{"kring_node_snapshots_installed_total", "kring_node_snapshot_bytes_total"} {
		if v, err := metric(t.Context(), m.Endpoint(), name); err == nil {
			t.Logf("%s of %s: %v", name, id, v)
		}
	}
}
