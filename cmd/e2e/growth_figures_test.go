package e2e

import (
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
	"github.com/kringdb/kring/internal/testkit/await"
)

const (
	growthShareMicros       = 3_000 // part of sharePeriodMicros
	growthKeys              = "200000"
	growthBefore, growthEnd = 20, 10 // seconds of load before and after the change
	growthWarmUp            = 5      // seconds

	// saturated is the load of saturatingCallers in a closed loop.
	saturated, saturatingCallers = -1, 512
)

// growth is a change of the number of nodes. Each node has a fixed share of a core, so a new one brings capacity, as a new host does.
type growth struct {
	from, to   int
	partitions uint32
}

func (g growth) String() string { return fmt.Sprintf("%d to %d", g.from, g.to) }

// grown is the result of a growth.
type grown struct {
	took       time.Duration
	seconds    []bench.Second // none without load
	begin, end int            // the seconds of the change
}

// figureGrowth changes clusters without load, and at parts of their capacity.
func figureGrowth(t *testing.T) {
	out := sheet.New("rebalance", growthColumns...)
	for _, c := range []struct {
		growth
		loads []float64
	}{{growth{3, 6, 64}, []float64{0.8, 1.3}}, {growth{3, 4, 64}, []float64{0.8}}, {growth{6, 3, 64}, []float64{0.8}}} {
		idle := c.measure(t, 0)
		out.Row(t, c.String(), "none", rounded(idle.took).String())
		for _, load := range c.loads {
			r, name := c.measure(t, load), fmt.Sprintf("%v at %.0f%%", c.growth, 100*load)
			p99 := r.means(p99In)
			out.Row(t, r.row(c.String(), fmt.Sprintf("%.0f%%", 100*load))...)
			atMost(t, out.Sheet, name+": time, relative to no load", r.took.Seconds()/idle.took.Seconds(), 2.5)
			atMost(t, out.Sheet, name+": p99, relative to the higher of before and after", p99[1]/max(p99[0], p99[2]), 1.5)
		}
	}
}

// figureGrowthPicture draws the README's picture. Its callers send as fast as the cluster answers, so it shows the gain in capacity.
func figureGrowthPicture(t *testing.T) {
	r := growth{3, 6, 1024}.measure(t, saturated)
	out := sheet.New("growth", growthColumns...)
	out.Row(t, r.row("3 to 6", fmt.Sprint(saturatingCallers, " callers"))...)
	if path := os.Getenv("KRING_FIGURES_PICTURE"); path != "" {
		require.NoError(t, os.WriteFile(path, r.picture(), 0o600))
	}
}

// figureGrowthOverload grows an overloaded cluster with the default number of partitions.
func figureGrowthOverload(t *testing.T) {
	r := growth{3, 6, 1024}.measure(t, 1.3)
	sheet.New("growth-overload", growthColumns...).Row(t, r.row("3 to 6", "130%")...)
}

var growthColumns = []string{"nodes", "load", "took", "served a second: before, during, after", "p99 in ms: before, during, after", "failed"}

func (r *grown) row(nodes, load string) []string {
	served, p99 := r.means(func(s *bench.Second) float64 { return s.PerSecond }), r.means(p99In)
	return []string{
		nodes, load, rounded(r.took).String(), fmt.Sprintf("%.0f, %.0f, %.0f", served[0], served[1], served[2]),
		fmt.Sprintf("%.0f, %.0f, %.0f", p99[0], p99[1], p99[2]), fmt.Sprintf("%.0f", r.means(failedIn)[1]*float64(r.end-r.begin)),
	}
}

func p99In(s *bench.Second) float64 { return s.P99 / 1000 }

func failedIn(s *bench.Second) (failed float64) {
	for _, n := range s.Errors {
		failed += float64(n)
	}
	return failed
}

// means returns the mean of a figure over the seconds before, during and after the change.
func (r *grown) means(of func(*bench.Second) float64) (means [3]float64) {
	for i, part := range [...][]bench.Second{r.seconds[growthWarmUp:r.begin], r.seconds[r.begin:r.end], r.seconds[r.end:]} {
		for j := range part {
			means[i] += of(&part[j]) / float64(len(part))
		}
	}
	return means
}

// measure runs the growth in a new cluster. The load is a part of what 32 callers for each node reach in the smaller cluster.
func (g growth) measure(t *testing.T, load float64) (r grown) {
	require.True(t, t.Run(fmt.Sprint(g, " at ", load), func(t *testing.T) {
		var all []string
		for i := range max(g.from, g.to) {
			all = append(all, "n"+strconv.Itoa(i+1))
		}
		b := startBreakable(t, local.TopologySpec{Coordinators: 1, Nodes: len(all), Gateways: 1, Partitions: g.partitions}, isolation{later: all[g.from:]})
		o := operate(t, b.fixture)
		limit := func(ids []string) {
			for _, id := range ids {
				limitCPU(t, b.Handle(id).Pid(), growthShareMicros)
			}
		}
		o.ok(t, "bench", "load", "--keys", growthKeys, "--value-size", "1024", "--quiet")
		letPass(t, 8*time.Second) // the nodes finish the compactions of the load
		limit(all[:g.from])
		stop := func() {}
		if load != 0 {
			stop = r.offer(t, o, 32*g.from, load*min(float64(g.to)/float64(g.from), 1))
		}
		began := time.Now()
		for _, id := range all[g.from:] {
			require.NoError(t, b.Start(id))
		}
		limit(all[g.from:])
		if g.to < g.from {
			o.ok(t, slices.Concat([]string{"drain"}, all[g.to:])...)
		}
		await.Until(t, "the change is done", func() bool { return o.doneOperations(t) >= max(g.to-g.from, 1) })
		r.took = time.Since(began)
		stop()
		b.requireNoErrorLogged(t)
		for _, id := range all { // a clean stop of all would flush a gigabyte at once
			require.NoError(t, b.Kill(id))
		}
	}))
	return r
}

// doneOperations counts the operations if all are done. It takes a quarter of a second, so that a caller in a loop causes little load.
func (o *operated) doneOperations(t *testing.T) int {
	letPass(t, time.Second/4)
	var all api.Operations
	require.NoError(t, o.rest[0].JSON(t.Context(), api.OperationsPath, nil, &all))
	if slices.ContainsFunc(all.Operations, func(op api.Operation) bool { return op.State != "done" }) {
		return 0
	}
	return len(all.Operations)
}

// offer measures the capacity, and offers a part of it. It returns when the change should begin. stop stores the seconds in r.
func (r *grown) offer(t *testing.T, o *operated, callers int, part float64) (stop func()) {
	run := []string{"bench", "run", "--target", "client", "--coordinators", o.Topology().MembersWithRole(local.Coordinator)[0].Listen, "--reads", "50%",
		"--keys", growthKeys, "--value-size", "1024", "--no-load", "--process", "none", "--quiet", "--json", "-"}
	var closed, open bench.Result
	pace := []string{"--closed", strconv.Itoa(saturatingCallers)}
	if part != saturated {
		out := o.ok(t, append(slices.Clip(run), "--closed", strconv.Itoa(callers), "--warm-up", "3s", "--duration", "12s")...)
		require.NoError(t, json.Unmarshal([]byte(out), &closed), out)
		pace = []string{"--rate", strconv.Itoa(int(part * closed.Throughput)), "--max-lag", "2s"}
	}
	cmd, wait := o.begin(t, slices.Concat(run, pace, []string{"--warm-up", "0", "--duration", "0", "--timeout", "2s"})...)
	letPass(t, growthBefore*time.Second)
	return func() {
		letPass(t, growthEnd*time.Second)
		require.NoError(t, cmd.Process.Signal(os.Interrupt))
		out, err := wait()
		require.NoError(t, json.Unmarshal([]byte(out), &open), err)
		r.seconds, r.begin, r.end = open.Seconds[:len(open.Seconds)-1], growthBefore, growthBefore+int(r.took.Seconds())+1
	}
}
