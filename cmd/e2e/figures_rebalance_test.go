package e2e

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/local"
)

const (
	stepWithin    = 6 * time.Hour // only a broken cluster takes this long
	peakFor       = 6 * time.Second
	peakKeys      = 20_000 // keys for a cluster that only serves to measure its peak rate
	progressEvery = 15 * time.Second
)

// rebalancing is a cluster that grows and shrinks under load, with its measurements.
type rebalancing struct {
	*breakable
	t     *testing.T
	watch *moveWatch
	tr    *traffic
	out   *figures
	calm  time.Duration // how long the load is measured before each step
}

// startRebalancing starts a cluster of 5 nodes and fills it. The other nodes start later. With networks, each member has a link
// of its own.
func startRebalancing(t *testing.T, out *figures, nodes int, networks bool) *rebalancing {
	t.Helper()
	var later []string
	for i := 6; i <= nodes; i++ {
		later = append(later, "n"+strconv.Itoa(i))
	}
	r := &rebalancing{
		t: t, out: out, calm: setting(t, "KRING_FIGURES_CALM", 30*time.Second, time.ParseDuration),
		breakable: startBreakable(t, local.TopologySpec{Coordinators: 3, Nodes: nodes, Gateways: 2}, isolation{later: later, networks: networks}),
	}
	r.watch = watchMoves(t, r.fixture)
	r.tr = newTraffic(t, r.breakable, figureKeys(t))
	return r
}

func figureKeys(t *testing.T) int {
	t.Helper()
	return setting(t, "KRING_FIGURES_KEYS", 500_000, strconv.Atoi)
}

// grownPeak returns the peak rate of a cluster with the given number of nodes, in requests a second. The cluster holds
// few keys. Call grownPeak before another cluster runs on the machine. It returns 0 if KRING_FIGURES_RATE is set,
// because the peak is then not needed.
func grownPeak(t *testing.T, nodes int) (peak float64) {
	t.Helper()
	if askedRate(t) > 0 {
		return 0
	}
	require.True(t, t.Run(fmt.Sprintf("peak of %d nodes", nodes), func(t *testing.T) {
		b := startBreakable(t, local.TopologySpec{Coordinators: 3, Nodes: nodes, Gateways: 2}, isolation{})
		peak = newTraffic(t, b, peakKeys).peak(t, peakFor)
	}))
	return peak
}

func askedRate(t *testing.T) float64 {
	t.Helper()
	return setting(t, "KRING_FIGURES_RATE", 0, func(s string) (float64, error) { return strconv.ParseFloat(s, 64) })
}

// halfLoad returns half of the machine's peak rate in requests a second, or KRING_FIGURES_RATE, and a description of
// the rate. The peak is the lower of two rates: the current one, and the one with all nodes (grownPeak). All nodes
// share the machine, so half of one rate may be all of the other.
func (r *rebalancing) halfLoad(grown float64) (rate float64, what string) {
	t := r.t
	t.Helper()
	if asked := askedRate(t); asked > 0 {
		return asked, fmt.Sprintf("half reads and half writes, %.0f a second", asked)
	}
	now := r.tr.peak(t, peakFor)
	half := min(now, grown) / 2
	return half, fmt.Sprintf("half reads and half writes, %.0f a second: half of what the machine takes at a p99 of at most %v, "+
		"which is %.0f with 5 nodes and %.0f with %d", half, peakP99, now, grown, len(r.control.Nodes()))
}

// change is the change that one step makes to the cluster.
type change struct {
	name  string
	begin func()
	nodes []string // nodes that have copies after the change
	// grows reports that the change adds nodes. They share the machine with the other nodes and the clients. So the
	// client latency without moves is measured again after the copies have moved, with the same number of nodes.
	grows bool
}

// outcome is the result of one step.
type outcome struct {
	calm, moves *phase
	after       *phase // nil: not measured
	tally       moveTally
	sent        transferred
	took        time.Duration
	failed      int
	failure     string
	failovers   float64 // nodes that were declared failed, although none has failed
}

// apply measures for a while, makes a change, and measures until the copies are even.
func (r *rebalancing) apply(c change) outcome {
	r.t.Helper()
	var o outcome
	before := r.tr.load.Counts()
	r.tr.next()
	letPass(r.t, r.calm)
	o.calm = r.tr.next()
	r.watch.take()
	sent := r.transfers(r.t)
	failovers := r.failovers(r.t)
	began := time.Now()
	stop := r.progress(c.name)
	c.begin()
	r.waitEvenFor(r.t, stepWithin, c.nodes)
	o.took = time.Since(began)
	stop()
	o.moves = r.tr.next()
	o.sent = r.transfers(r.t).since(sent)
	r.waitHealthy(r.t)
	r.untilSeen(r.t, r.watch)
	o.tally = r.watch.take()
	o.failovers = r.failovers(r.t) - failovers
	ended := []*phase{o.calm, o.moves, r.tr.next()}
	if c.grows {
		letPass(r.t, r.calm)
		o.after = r.tr.next()
		ended = append(ended, o.after)
	}
	for _, p := range ended {
		n, what := r.tr.failures(p, before)
		before = r.tr.load.Counts() // failures of the checked clients count once
		o.failed += n
		if o.failure == "" {
			o.failure = what
		}
	}
	return o
}

// progress logs the progress of the moves every progressEvery.
func (r *rebalancing) progress(name string) (stop func()) {
	done := make(chan struct{})
	var logging sync.WaitGroup
	logging.Go(func() {
		ticker := time.NewTicker(progressEvery)
		defer ticker.Stop()
		for {
			select {
			case <-done:
				return
			case <-ticker.C:
			}
			now, err := r.rest[0].Rebalance(r.t.Context())
			if err != nil {
				r.t.Logf("%s: %v", name, err)
				continue
			}
			r.t.Logf("%s: %d moves left, %s, %s/s, guard %v (share %.2f), clients' p99 %v", name, now.MovesLeft, mib(float64(now.BytesLeft)),
				mib(float64(now.BytesPerSecond)), time.Duration(now.GuardMicros)*time.Microsecond, now.GuardShare,
				time.Duration(now.Clients.P99Micros)*time.Microsecond)
		}
	})
	return func() { close(done); logging.Wait() }
}

// slowdown returns the p99 during the moves, relative to the same nodes without moves.
func (o *outcome) slowdown() float64 {
	return float64(o.moves.quantile(99)) / float64(cmp.Or(o.after, o.calm).quantile(99))
}

// latencies returns the latencies of a step as measures.
func (o *outcome) latencies() []measure {
	moves, after := o.moves.quantile(99), "-"
	if o.after != nil {
		after = rounded10(o.after.quantile(99)).String()
	}
	return []measure{
		measured("requests", "%d", o.calm.latency.TotalCount()+o.moves.latency.TotalCount()),
		measured("failed requests", "%d", o.failed),
		measured("p50 before, during", "%v, %v", rounded10(o.calm.quantile(50)), rounded10(o.moves.quantile(50))),
		measured("p99 before, during, after", "%v, %v, %s", rounded10(o.calm.quantile(99)), rounded10(moves), after),
		measured("p99 during the moves, relative to the same nodes without moves", "%.2f", o.slowdown()),
	}
}

func rounded10(d time.Duration) time.Duration { return d.Round(10 * time.Microsecond) }

// requireNoFailure fails the test if a request failed. If a healthy node was declared failed, the run is void, which is
// no success either. In that case the machine is too busy for the nodes' deadlines, or the nodes miss them because of a
// bug.
func (r *rebalancing) requireNoFailure(o *outcome, name string) {
	r.t.Helper()
	if o.failovers > 0 && o.failed > 0 {
		r.t.Fatalf("void: %s: %v nodes were taken for failed while none has; %d requests failed: %s", name, o.failovers, o.failed, o.failure)
	}
	require.Zero(r.t, o.failed, "%s: %s", name, o.failure)
}

func (r *rebalancing) join(ids ...string) {
	for _, id := range ids {
		require.NoError(r.t, r.Start(id))
	}
}

// conclude checks for lost writes after the load has ended.
func (r *rebalancing) conclude(result *bench.Result) {
	t := r.t
	t.Helper()
	r.waitHealthy(t)
	g := result.Generator
	t.Logf("the generator: %d requests due, %d late (%d of them since all were under way), %d skipped; %s", g.Scheduled, g.Late, g.LateBlocked,
		g.Skipped, strings.Join(g.Notes, "; "))
	r.tr.audit(t)
	r.untilEqual(t)
	const checked = "at the end, no acknowledged write was lost or stale, and all copies were equal"
	if !slices.Contains(r.out.conditions, checked) {
		r.out.conditions = append(r.out.conditions, checked)
	}
}
