package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/sheet"
	"github.com/kringdb/kring/internal/testkit/await"
)

// figureBackupStream measures writes with and without a continuous backup, in turns: first on a schedule, then as fast as
// callers get answers.
func figureBackupStream(t *testing.T) {
	rate, length := setting(t, "KRING_FIGURES_RATE", 2000, strconv.Atoi), setting(t, "KRING_FIGURES_CALM", 20*time.Second, time.ParseDuration)
	out := newFigures("backup-stream", fmt.Sprintf("Writes of 100 bytes to 3 nodes: %d a second for the latencies, %d callers for the throughput", rate, callers))
	defer out.show(t)
	o, dir := operate(t, startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 1})), t.TempDir()
	target, err := bench.NewREST(bench.RESTConfig{Addresses: o.bases, Connections: 128})
	require.NoError(t, err)
	defer func() { require.NoError(t, target.Close()) }()
	mix, err := bench.NewMix(bench.MixConfig{Workload: "put", Keys: bench.Keys{Prefix: "k", Count: 100_000}, Distribution: bench.Uniform, Sizes: bench.FixedSize(100)})
	require.NoError(t, err)
	run := func(pace bench.Pace, length time.Duration) *bench.Result {
		runner, err := bench.NewRunner(bench.Config{Target: target, Workload: mix, Pace: pace, WarmUp: time.Second, Duration: length})
		require.NoError(t, err)
		result, err := runner.Run(t.Context())
		require.NoError(t, err)
		return result
	}
	p99s, oldest := map[string][]float64{}, time.Duration(0)
	measure := func(name string, watch func(context.Context) string) {
		ctx, cancel := context.WithCancel(t.Context())
		age := make(chan string)
		go func() { age <- watch(ctx) }()
		steady := run(bench.Pace{Rate: float64(rate)}, length)
		cancel()
		p99s[name] = append(p99s[name], steady.Latency.P99)
		out.column(name, measured("p50", "%.2fms", steady.Latency.P50/1000), measured("p99", "%.2fms", steady.Latency.P99/1000),
			measured("age of the newest saved moment, p99", "%s", <-age),
			measured("writes a second", "%.0f", run(bench.Pace{Workers: callers}, length/2).Throughput))
	}
	run(bench.Pace{Workers: callers}, length/2)
	for range setting(t, "KRING_FIGURES_TIMES", 3, strconv.Atoi) {
		measure("without", func(context.Context) string { return "-" })
		began := time.Now()
		stream, wait := o.begin(t, "backup", dir, "--continuous")
		await.Until(t, "the stream has caught up", func() bool {
			o.ok(t, "put", "mark", "") // an idle stream writes no segment
			newest := newestMoment(t, dir)
			return newest.After(began) && time.Since(newest) < time.Second
		})
		measure("with", func(ctx context.Context) string {
			var ages []time.Duration
			for backoff.Sleep(ctx, 50*time.Millisecond) {
				ages = append(ages, time.Since(newestMoment(t, dir)))
			}
			slices.Sort(ages)
			oldest = max(oldest, ages[len(ages)*99/100])
			return ages[len(ages)*99/100].Round(10 * time.Millisecond).String()
		})
		require.NoError(t, stream.Process.Signal(os.Interrupt))
		_, err := wait()
		require.NoError(t, err)
	}
	sheet.New(out.name, "figure", "result", "goal", "met").Row(t, "p99 of writes, relative to none",
		fmt.Sprintf("%.2f", sheet.Median(t, p99s["with"])/sheet.Median(t, p99s["without"])), "-", "-")
	atMost(t, out.name, "age of the newest saved moment in seconds, p99", oldest.Seconds(), 3)
}

// newestMoment returns the moment of the newest complete segment in a directory. It costs less than kring backup list.
func newestMoment(t *testing.T, dir string) time.Time {
	names, err := filepath.Glob(filepath.Join(dir, "stream", "*", "*[0-9]"))
	if err != nil {
		t.Error(err)
	}
	var newest int64
	for _, name := range names {
		if fields := strings.Split(filepath.Base(name), "-"); !strings.HasPrefix(fields[0], ".") {
			millis, err := strconv.ParseInt(fields[2], 10, 64)
			if err != nil {
				t.Error(err)
			}
			newest = max(newest, millis)
		}
	}
	return time.UnixMilli(newest)
}
