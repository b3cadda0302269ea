package e2e

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
)

const (
	stepWithin    = 6 * time.Hour // only a broken cluster takes this long
	peakFor       = 6 * time.Second
	peakKeys      = 20_000 // for a cluster that only serves to measure its peak rate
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
		breakable: startBreakable(t, local.Request{Coordinators: 3, Nodes: nodes, Gateways: 2}, isolation{later: later, networks: networks}),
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
		b := startBreakable(t, local.Request{Coordinators: 3, Nodes: nodes, Gateways: 2}, isolation{})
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
	end   func()   // runs once all is even again; nil: nothing
	nodes []string // nodes that have copies after the change
	least float64  // minimum number of copies that must move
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
	leastBytes  float64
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
	o.leastBytes = c.least * r.copyBytes()
	if c.end != nil {
		c.end()
	}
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

// copyBytes returns the average size of a partition's copy. It counts only keys and values.
func (r *rebalancing) copyBytes() float64 {
	bulk := float64(len(r.tr.newest)) * float64(trafficKeyBytes+trafficValueBytes)
	inserts := float64(r.tr.load.Counts().Operations["insert"][faults.OK]) * (128 + 20)
	return (bulk + inserts) / float64(r.Topology().Partitions)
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

// figureRebalance changes a cluster from 5 nodes to 6, to 10 and to 7.
func figureRebalance(t *testing.T) {
	out := newFigures("rebalance", "5, 6, 10 and 7 nodes under load")
	defer func() { out.show(t) }()
	grown := grownPeak(t, 10)
	r := startRebalancing(t, out, 10, false)
	rate, what := r.halfLoad(grown)
	out.conditions = append(out.conditions, fmt.Sprintf("%d keys of 1 KiB, %d partitions, %s", len(r.tr.newest), r.Topology().Partitions, what))
	stop := r.tr.start(t, rate)
	copies := float64(r.Topology().Partitions * r.Topology().Replicas)
	five := r.control.Nodes()[:5]
	six, ten := append(five[:5:5], "n6"), append(five[:5:5], "n6", "n7", "n8", "n9", "n10")
	r.step(change{name: "5 to 6", nodes: six, least: copies / 6, grows: true, begin: func() { r.join("n6") }})
	r.step(change{name: "6 to 10", nodes: ten, least: 4 * copies / 10, grows: true, begin: func() { r.join("n7", "n8", "n9", "n10") }})
	leaving, held := []string{"n2", "n7", "n9"}, 0
	for _, id := range leaving {
		held += copiesOf(r.watch.newest(), id)
	}
	r.step(change{
		name: "10 to 7", nodes: []string{"n1", "n3", "n4", "n5", "n6", "n8", "n10"}, least: float64(held),
		begin: func() { r.succeeds(t, append([]string{"drain"}, leaving...)...) }, end: func() { r.remove(leaving...) },
	})
	r.conclude(stop())
	r.requireNoErrorLogged(t)
}

// step makes a change and adds its column. It then checks the results that do not depend on time.
func (r *rebalancing) step(c change) {
	t := r.t
	t.Helper()
	o := r.apply(c)
	// Leadership may still change for a while after the last copy has arrived.
	r.waitEven(t, c.nodes)
	r.untilSeen(t, r.watch)
	copies, primaries := evenness(r.watch.newest())
	in, snapshots := o.sent.sum("in "), o.sent.sum("in snapshot")
	total := float64(o.tally.total())
	r.out.column(c.name, append(o.latencies(),
		measured("took", "%v", rounded(o.took)),
		measured("copies moved; relative to the minimum", "%.0f; %.2f", total, total/c.least),
		measured("bytes moved; relative to the minimum", "%s; %.2f", mib(in), in/o.leastBytes),
		measured("of them from logs, including new writes", "%s", mib(in-snapshots)),
		measured("copies in sync, at least", "%d", o.tally.least),
		measured("copies that fell behind", "%d", o.tally.behind),
		measured("copies deleted too early", "%d", len(o.tally.early)),
		measured("nodes declared failed", "%.0f", o.failovers),
		measured("copies, most loaded node relative to the mean", "%.3f", copies),
		measured("primaries, the same", "%.3f", primaries),
	)...)
	atMost(t, r.out.name, c.name+": p99 during the moves, relative to none", o.slowdown(), 2)
	t.Logf("%s: took %v, %d requests failed", c.name, rounded(o.took), o.failed)
	require.Empty(t, o.tally.early, c.name)
	r.requireNoFailure(&o, c.name)
	if o.tally.behind == 0 {
		require.GreaterOrEqual(t, o.tally.least, int(r.Topology().Replicas), c.name)
	}
	require.LessOrEqual(t, total, 1.1*c.least, "%s: copies moved", c.name)
	require.LessOrEqual(t, snapshots, 1.1*o.leastBytes, "%s: bytes moved", c.name)
	require.LessOrEqual(t, copies, 1.08, "%s: copies max/mean", c.name)
}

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

// remove stops drained nodes and removes them from the cluster.
func (r *rebalancing) remove(ids ...string) {
	t := r.t
	for _, id := range ids {
		require.NoError(t, r.Stop(id))
		op, err := r.rest[0].Start(t.Context(), api.OperationRequest{Kind: "remove", Node: id}, "remove "+id)
		require.NoError(t, err)
		r.until(t, op.Kind+" "+id, func(ctx context.Context) bool {
			now, err := r.rest[0].Operation(ctx, op.ID)
			return err == nil && now.State == "done"
		})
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
