package e2e

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/e2e/internal/netns"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/coordinator"
	"github.com/kringdb/kring/internal/sheet"
)

// This measurement has three zones, each with a coordinator, a node and a gateway. The primaries prefer zone a. It runs first
// without --zone at the gateways, and then with it. Environment variables change it:
//
//   - KRING_FIGURES_KEYS: the number of keys (100000)
//   - KRING_FIGURES_FOR: how long the latency is measured (30s)
//   - KRING_FIGURES_TIMES: how often a follower is killed, and how often a primary (5)
//   - KRING_FIGURES_CHECK: if set, the test fails where Kring misses the goal

const (
	zonesApart     = 70 * time.Millisecond // a round trip
	zoneRate       = 600                   // requests a second, through the gateways in turn
	zoneWritesIn   = 20                    // one in so many requests is a write
	zoneValueBytes = 128
)

// zoneFigures is one column of the table.
type zoneFigures struct {
	reads         [3][]time.Duration // sorted latencies by zone
	writes        []time.Duration    // sorted latencies in the preferred zone
	near, failed  int
	gapOfFollower time.Duration // the median of the kills
	gapOfPrimary  time.Duration
}

// worstRead returns the median read of the slowest zone.
func (z *zoneFigures) worstRead() time.Duration {
	return max(quantileOf(z.reads[0], 0.5), quantileOf(z.reads[1], 0.5), quantileOf(z.reads[2], 0.5))
}

func (z *zoneFigures) nearShare() float64 {
	return float64(z.near) / float64(max(len(z.reads[0])+len(z.reads[1])+len(z.reads[2]), 1))
}

func figureNearReads(t *testing.T) {
	if err := netns.CheckSupported(); err != nil {
		t.Skip(err)
	}
	zones := map[string]string{"n1": "a", "n2": "b", "n3": "c"}
	b := startBreakable(t, local.TopologySpec{Coordinators: 3, Nodes: 3, Gateways: 3, OutAfter: coordinator.DefaultOutAfter}, isolation{networks: true, zones: zones})
	b.succeeds(t, "sideline", "--auto", "off") // the nodes have seen short round trips before the links were delayed
	b.preferZoneA(t)
	keys := setting(t, "KRING_FIGURES_KEYS", 100_000, strconv.Atoi)
	b.putAll(t, keys, zoneValueBytes)
	for _, from := range b.Topology().Members {
		for _, to := range b.Topology().Members {
			if from.ID[1] != to.ID[1] { // the number of a member is its zone
				require.NoError(t, b.links.Impair(from.ID, to.ID, zonesApart/2, 0))
			}
		}
	}
	without := b.measureZones(t, keys)
	maps.Copy(zones, threeZones)
	for _, m := range b.Topology().MembersWithRole(local.Gateway) {
		require.NoError(t, b.Kill(m.ID))
		require.NoError(t, b.Start(m.ID))
	}
	with := b.measureZones(t, keys)

	out := sheet.New("near-reads", "figure", "without `--zone`", "with `--zone`", "goal", "goal met")
	row := func(figure, goal string, reached bool, cell func(*zoneFigures) string) {
		out.Row(t, figure, cell(without), cell(with), goal, metOnce(t, reached))
	}
	millis := func(d time.Duration) string { return fmt.Sprintf("%.1f ms", d.Seconds()*1000) }
	const noise, addedGap = 2 * time.Millisecond, 300 * time.Millisecond
	row("median read, in the slowest zone", "5 ms", with.worstRead() <= 5*time.Millisecond, func(z *zoneFigures) string { return millis(z.worstRead()) })
	row(fmt.Sprintf("near reads, with 5%% writes on %d keys", keys), "98%", with.nearShare() >= 0.98,
		func(z *zoneFigures) string { return fmt.Sprintf("%.1f%%", 100*z.nearShare()) })
	row("median write in the preferred zone", "no slower", quantileOf(with.writes, 0.5) <= quantileOf(without.writes, 0.5)+noise,
		func(z *zoneFigures) string { return millis(quantileOf(z.writes, 0.5)) })
	row("longest gap of writes when a follower is killed", "at most 0.3 s more", with.gapOfFollower <= without.gapOfFollower+addedGap,
		func(z *zoneFigures) string { return fmt.Sprintf("%.2f s", z.gapOfFollower.Seconds()) })
	row("longest gap of writes when the primary is killed", "at most 0.3 s more", with.gapOfPrimary <= without.gapOfPrimary+addedGap,
		func(z *zoneFigures) string { return fmt.Sprintf("%.2f s", z.gapOfPrimary.Seconds()) })
	row("failed requests, before the kills", "none", with.failed == 0, func(z *zoneFigures) string { return strconv.Itoa(z.failed) })
}

// measureZones measures the latencies, and then the gaps. The reads continue during the kills, so that near leases are in use.
func (b *breakable) measureZones(t *testing.T, keys int) *zoneFigures {
	t.Helper()
	b.awaitPrimariesOnN1(t)
	load := func(lasts time.Duration) *zoneFigures {
		ctx, cancel := context.WithTimeout(t.Context(), lasts)
		defer cancel()
		return b.loadZones(ctx, t, keys)
	}
	load(2 * time.Second) // opens the connections
	z := load(setting(t, "KRING_FIGURES_FOR", 30*time.Second, time.ParseDuration))
	var follower, primary []time.Duration
	for range setting(t, "KRING_FIGURES_TIMES", 5, strconv.Atoi) {
		follower, primary = append(follower, b.gapInZones(t, keys, "n3")), append(primary, b.gapInZones(t, keys, "n1"))
	}
	t.Logf("gaps after the kills of a follower %v, and of the primary %v", follower, primary)
	z.gapOfFollower, z.gapOfPrimary = sheet.Median(t, follower), sheet.Median(t, primary)
	return z
}

// gapInZones kills a node under load, and returns the longest time for which a key could not be written. Then it restarts the node.
func (b *breakable) gapInZones(t *testing.T, keys int, id string) time.Duration {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var loading sync.WaitGroup
	defer loading.Wait()
	defer cancel()
	loading.Go(func() { b.loadZones(ctx, t, keys) })
	var probed []string
	for k := range 20 {
		probed = append(probed, fmt.Sprintf("probe/%d", k))
	}
	probe := faults.NewProbe(b.store, probed, many.pause)
	probe.Start(t.Context())
	letPass(t, time.Second+rand.N(time.Second)) // the kills fall on different phases of beacons and leases
	gaps := probe.Gaps().Mark()
	require.NoError(t, b.Kill(id))
	for range 2 { // the first acknowledgement may be of a write from before the kill
		written := probe.Gaps().Mark()
		awaitMark(t, written)
		written.End()
	}
	longest := gaps.End().Longest
	require.NoError(t, probe.Stop(t.Context()), "every acknowledged write is there")
	cancel()
	require.NoError(t, b.Start(id))
	b.awaitPrimariesOnN1(t)
	return longest
}

// loadZones sends requests on a schedule until ctx ends. A read is near if the node of its gateway's zone has answered.
func (b *breakable) loadZones(ctx context.Context, t *testing.T, keys int) *zoneFigures {
	var (
		z        zoneFigures
		gateways [3]*bench.REST
		mu       sync.Mutex
		running  sync.WaitGroup
	)
	for zone := range gateways {
		gateway, err := bench.NewREST(bench.RESTConfig{Addresses: b.bases[zone : zone+1], Connections: 512})
		if err != nil {
			t.Error(err)
			return &z
		}
		gateways[zone] = gateway
	}
	ticks := time.Tick(time.Second / zoneRate)
	for i := 0; ctx.Err() == nil; i++ {
		<-ticks
		zone, key := i%len(gateways), rand.IntN(keys)
		request := bench.Request{Method: http.MethodGet, Key: keyOf(key)}
		if rand.IntN(zoneWritesIn) == 0 {
			request.Method, request.Body = http.MethodPut, bulkValue(key, zoneValueBytes)
		}
		running.Go(func() {
			began := time.Now()
			answer, err := gateways[zone].Send(t.Context(), request)
			took := time.Since(began)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil:
				z.failed++
			case request.Method == http.MethodGet:
				z.reads[zone] = append(z.reads[zone], took)
				if answer.Node == fmt.Sprint("n", zone+1) {
					z.near++
				}
			case zone == 0:
				z.writes = append(z.writes, took)
			}
		})
	}
	running.Wait()
	for _, gateway := range gateways {
		if err := gateway.Close(); err != nil {
			t.Error(err)
		}
	}
	for _, times := range append(z.reads[:], z.writes) {
		slices.Sort(times)
	}
	return &z
}
