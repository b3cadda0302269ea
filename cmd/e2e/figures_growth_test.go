package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/sheet"
)

const (
	// Seconds of load before the change. Compactions take a share of the nodes for some time after it, so the new
	// level is the rate in the last growthLevel of growthAfter seconds.
	growthWarmUp, growthBefore = 10, 20
	growthAfter, growthLevel   = 60, 30
	growthAfterScheduled       = 10 // a scheduled load has no new level to wait for

	// saturated is the load of saturatingCallers in a closed loop.
	saturated, saturatingCallers = -1, 256
	// largeCopies is a number of partitions that gives each copy 3 MB.
	largeCopies = 64
)

// growth is a change of the number of nodes. Each node has a fixed share of a core, so a new one brings capacity, as a
// new host does.
type growth struct {
	from, to   int
	partitions uint32 // 0: the default
	hasTwin    bool   // a second cluster runs at the same time, so each is smaller
}

// size returns the CPU quota of a node as a part of sharePeriodMicros, and the number of keys.
func (g growth) size() (shareMicros, keys int) {
	if g.hasTwin {
		return 2_000, 100_000
	}
	return 3_000, 200_000
}

func (g growth) String() string {
	if g.partitions != 0 {
		return fmt.Sprintf("%d to %d, %d partitions", g.from, g.to, g.partitions)
	}
	return fmt.Sprintf("%d to %d", g.from, g.to)
}

// grown is the result of one run of a growth.
type grown struct {
	bench.Change
	seconds []bench.Second
	twin    []bench.Second // of a cluster that began with all nodes, on the same time axis
	alarms  int            // failovers, sidelinings and other changes that the operator has not asked for
}

// meanRate returns the requests a second between two moments of a run.
func meanRate(of []bench.Second, from, to float64) float64 {
	var operations, seconds float64
	for _, s := range of {
		if s.At > from+0.5 && s.At <= to {
			operations, seconds = operations+float64(s.Operations), seconds+s.Length
		}
	}
	return operations / seconds
}

// level returns the rate at the end of the run.
func (r *grown) level() float64 { return meanRate(r.seconds, r.After.To-growthLevel, r.After.To) }

// ofTwin returns the rate between two moments, relative to that of the twin.
func (r *grown) ofTwin(from, to float64) float64 {
	return meanRate(r.seconds, from, to) / meanRate(r.twin, from, to)
}

func (r *grown) before() float64  { return r.ofTwin(r.Before.From, r.At) }
func (r *grown) during() float64  { return r.ofTwin(r.At, r.At+r.Duration) }
func (r *grown) settled() float64 { return r.ofTwin(r.At+r.Duration, r.After.To) }

func (r *grown) duration() float64 { return r.Duration }

// growthRuns are the runs of one row.
type growthRuns []*grown

func (runs growthRuns) median(t *testing.T, of func(*grown) float64) float64 {
	var figures []float64
	for _, r := range runs {
		figures = append(figures, of(r))
	}
	return sheet.Median(t, figures)
}

// failed counts the failures of all runs, because a median would hide those of one.
func (runs growthRuns) failed() (failed uint64) {
	for _, r := range runs {
		failed += r.Before.Failed + r.During.Failed + r.After.Failed
	}
	return failed
}

// reportFailures adds the goals that no request and no node fails.
func (runs growthRuns) reportFailures(t *testing.T, out sheet.Table) {
	sheet.Goal(t, out.Sheet, "failed requests", fmt.Sprint(runs.failed()), "0", runs.failed() == 0)
	alarms := 0
	for _, r := range runs {
		alarms += r.alarms
	}
	sheet.Goal(t, out.Sheet, "false alarms about nodes", fmt.Sprint(alarms), "0", alarms == 0)
}

var growthColumns = []string{
	"nodes", "load", "took", "served a second: before, during, after", "p99 in ms: before, during, after", "failed",
}

// cells returns the medians of the runs, for growthColumns.
func (runs growthRuns) cells(t *testing.T, g growth, load float64) []string {
	medians := func(of ...func(*grown) float64) string {
		return fmt.Sprintf("%.0f, %.0f, %.0f", runs.median(t, of[0]), runs.median(t, of[1]), runs.median(t, of[2]))
	}
	return []string{g.String(), loadText(load), fmt.Sprintf("%.1f s", runs.median(t, (*grown).duration)), medians(
		func(r *grown) float64 { return r.Before.PerSecond },
		func(r *grown) float64 { return r.During.PerSecond },
		(*grown).level,
	), medians(
		func(r *grown) float64 { return r.Before.P99 / 1000 },
		func(r *grown) float64 { return r.During.P99 / 1000 },
		func(r *grown) float64 { return r.After.P99 / 1000 },
	), fmt.Sprint(runs.failed())}
}

func loadText(load float64) string {
	if load == saturated {
		return fmt.Sprint(saturatingCallers, " callers")
	}
	return fmt.Sprintf("%.0f%%", 100*load)
}

// newGrowthSheet returns a sheet, and the number of runs for each of its rows.
func newGrowthSheet(t *testing.T, name string) (out sheet.Table, times int) {
	out, times = sheet.New(name, growthColumns...), setting(t, "KRING_FIGURES_TIMES", 3, strconv.Atoi)
	out.Note(t, fmt.Sprintf("Medians of %d runs; the failures are those of all runs.", times))
	return out, times
}

// loadedGrowth is a growth at a part of the smaller cluster's capacity.
type loadedGrowth struct {
	growth
	load float64
}

func figureGrowth(t *testing.T) {
	measureGrowths(t, "rebalance",
		loadedGrowth{growth{from: 3, to: 6, partitions: largeCopies}, 0.8}, loadedGrowth{growth{from: 6, to: 3}, 0.8})
}

// figureOverloadedGrowth has no page, because its runs take from one to seven minutes on the same machine.
func figureOverloadedGrowth(t *testing.T) {
	measureGrowths(t, "overloaded-growth", loadedGrowth{growth{from: 3, to: 6}, 1.3})
}

func measureGrowths(t *testing.T, sheetName string, rows ...loadedGrowth) {
	out, times := newGrowthSheet(t, sheetName)
	var all growthRuns
	for _, row := range rows {
		var runs growthRuns
		for range times {
			runs = append(runs, row.run(t, row.load))
		}
		out.Row(t, runs.cells(t, row.growth, row.load)...)
		name := fmt.Sprintf("%v at %s: p99, relative to before", row.growth, loadText(row.load))
		atMost(t, out.Sheet, name, runs.median(t, func(r *grown) float64 { return r.During.P99 / r.Before.P99 }), 1.5)
		all = append(all, runs...)
	}
	all.reportFailures(t, out)
}

// figureGrowthPicture draws the README's picture, of the run with the median duration. Its callers send as fast as the
// cluster answers. A twin that began large runs at the same time, so a change of the machine's speed hits both alike.
func figureGrowthPicture(t *testing.T) {
	g := growth{from: 3, to: 6, hasTwin: true}
	out, times := newGrowthSheet(t, "growth")
	var runs growthRuns
	for range times {
		runs = append(runs, g.run(t, saturated))
	}
	out.Row(t, runs.cells(t, g, saturated)...)
	atLeast := func(figure string, of func(*grown) float64, goal float64) {
		result := runs.median(t, of)
		sheet.Goal(t, out.Sheet, figure, fmt.Sprintf("%.2f", result), fmt.Sprintf("≥ %g", goal), result >= goal)
	}
	atLeast("share of the twin's rate during the join, relative to before",
		func(r *grown) float64 { return r.during() / r.before() }, 0.7)
	atLeast("share of the twin's rate in the minute after the join", (*grown).settled, 0.95)
	runs.reportFailures(t, out)

	slices.SortFunc(runs, func(a, b *grown) int { return cmp.Compare(a.Duration, b.Duration) })
	r := runs[(len(runs)-1)/2]
	out.Note(t, fmt.Sprintf("The picture's run serves %.0f%% of its twin's rate before a join of %.0f s, "+
		"%.0f%% during it, and %.0f%% after it.", 100*r.before(), r.Duration, 100*r.during(), 100*r.settled()))
	if path := os.Getenv("KRING_FIGURES_PICTURE"); path != "" {
		require.NoError(t, os.WriteFile(path, r.picture(), 0o600))
	}
}

// run runs the growth in a new cluster.
func (g growth) run(t *testing.T, load float64) (r *grown) {
	require.True(t, t.Run(fmt.Sprintf("%v at %s", g, loadText(load)), func(t *testing.T) { r = g.measure(t, load) }))
	return r
}

// growing is the cluster of a growth.
type growing struct {
	*breakable
	growth   growth
	operator *operated
	nodes    []string // with those that have not started yet
}

// start returns the cluster before the change, with its keys and its quotas.
func (g growth) start(t *testing.T) *growing {
	c := &growing{growth: g}
	for i := range max(g.from, g.to) {
		c.nodes = append(c.nodes, "n"+strconv.Itoa(i+1))
	}
	spec := local.TopologySpec{Coordinators: 1, Nodes: len(c.nodes), Gateways: 1, Partitions: g.partitions}
	c.breakable = startBreakable(t, spec, isolation{later: c.nodes[g.from:]})
	c.operator = operate(t, c.fixture)
	c.operator.ok(t, c.command("load", "--workers", strconv.Itoa(saturatingCallers))...)
	letPass(t, 8*time.Second) // the nodes finish the compactions of the load
	c.limit(t, c.nodes[:g.from])
	return c
}

func (c *growing) limit(t *testing.T, ids []string) {
	shareMicros, _ := c.growth.size()
	for _, id := range ids {
		limitCPU(t, c.Handle(id).Pid(), shareMicros)
	}
}

// end kills the nodes, because a clean stop of all would flush a gigabyte at once.
func (c *growing) end(t *testing.T) {
	c.requireNoErrorLogged(t)
	for _, id := range c.nodes {
		require.NoError(t, c.Kill(id))
	}
}

// command returns a command of kring bench for the keys of a growth.
func (c *growing) command(command string, flags ...string) []string {
	_, keys := c.growth.size()
	words := []string{
		"bench", command, "--target", "client", "--coordinators", c.Topology().FirstWithRole(local.Coordinator).Listen,
		"--keys", strconv.Itoa(keys), "--value-size", "1024", "--quiet",
	}
	if command == "run" {
		words = append(words, "--reads", "50%", "--no-load", "--process", "none", "--json", "-")
	}
	return append(words, flags...)
}

// closedRate returns what so many callers reach.
func (c *growing) closedRate(t *testing.T, callers, warmUpSeconds, seconds int) float64 {
	var result bench.Result
	out := c.operator.ok(t, c.command("run", "--closed", strconv.Itoa(callers),
		"--warm-up", fmt.Sprint(warmUpSeconds, "s"), "--duration", fmt.Sprint(seconds, "s"))...)
	require.NoError(t, json.Unmarshal([]byte(out), &result), out)
	return result.Throughput
}

// measure runs the growth. The load is a part of what 32 callers for each node reach in the smaller cluster.
func (g growth) measure(t *testing.T, load float64) *grown {
	c := g.start(t)
	o, all := c.operator, c.nodes
	var twin *growing
	var stopTwin func() bench.Result
	if g.hasTwin {
		twin = growth{from: g.to, to: g.to, hasTwin: true}.start(t)
		stopTwin = twin.offerLoad(t, load)
	}
	stop := c.offerLoad(t, load*min(float64(g.to)/float64(g.from), 1))
	letPass(t, (growthWarmUp+growthBefore)*time.Second)
	for _, id := range all[g.from:] {
		require.NoError(t, c.Start(id))
	}
	if g.to > g.from {
		letPass(t, time.Second/2) // a real host starts the program with a whole core
		c.limit(t, all[g.from:])
	} else {
		o.ok(t, slices.Concat([]string{"drain", "--force"}, all[g.to:])...)
	}
	o.awaitOperations(t, max(g.to-g.from, 1))
	after := growthAfterScheduled
	if load == saturated {
		after = growthAfter
	}
	letPass(t, time.Duration(after+1)*time.Second)
	r := grownOf(t, stop())
	if g.hasTwin {
		r.twin = stopTwin().Seconds
		twin.end(t)
	}
	c.end(t)
	return r
}

// awaitOperations waits until so many operations are done.
func (o *operated) awaitOperations(t *testing.T, count int) {
	var all api.Operations
	isOpen := func(op api.Operation) bool { return op.State != "done" }
	for began := time.Now(); len(all.Operations) < count || slices.ContainsFunc(all.Operations, isOpen); {
		require.Less(t, time.Since(began), 10*time.Minute, "the change is not done: %+v", all.Operations)
		letPass(t, time.Second/2) // the leader computes the progress for each answer
		all = api.Operations{}
		require.NoError(t, o.rest[0].JSON(t.Context(), api.OperationsPath, nil, &all))
	}
}

// offerLoad measures the capacity, and offers a part of it. stop returns the load test's result.
func (c *growing) offerLoad(t *testing.T, part float64) (stop func() bench.Result) {
	pace := []string{"--closed", strconv.Itoa(saturatingCallers)}
	if part != saturated {
		pace = []string{"--rate", strconv.Itoa(int(part * c.closedRate(t, 32*c.growth.from, 3, 12))), "--max-lag", "2s"}
	}
	times := []string{"--warm-up", fmt.Sprint(growthWarmUp, "s"), "--duration", "0", "--timeout", "2s"}
	cmd, wait := c.operator.begin(t, c.command("run", append(pace, times...)...)...)
	return func() (result bench.Result) {
		require.NoError(t, cmd.Process.Signal(os.Interrupt))
		out, err := wait()
		require.NoError(t, json.Unmarshal([]byte(out), &result), err)
		return result
	}
}

// grownOf returns the change as a load test has reported it.
func grownOf(t *testing.T, result bench.Result) *grown {
	asked := slices.DeleteFunc(slices.Clone(result.Changes), func(c bench.Change) bool {
		return c.Kind != "join" && c.Kind != "drain"
	})
	require.Len(t, asked, 1, "all nodes change together: %v", result.Notes)
	r := &grown{Change: asked[0], seconds: result.Seconds, alarms: len(result.Changes) - 1}
	require.NotContains(t, []*bench.Period{r.Before, r.During, r.After}, (*bench.Period)(nil))
	t.Logf("%v: before %+v, during %+v, after %+v", r.Change, *r.Before, *r.During, *r.After)
	return r
}
