package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// measureBinary builds kring-measure beside kring, where it looks for the build to measure.
var measureBinary = sync.OnceValues(func() (string, error) {
	if _, err := binary(); err != nil {
		return "", err
	}
	return build("kring-measure", "kring-measure")
})

// benchmark runs kring-measure with processes. It checks that the command leaves nothing in its data directory.
func benchmark(t *testing.T, args ...string) (stdout string) {
	t.Helper()
	measure, err := measureBinary()
	require.NoError(t, err)
	data := t.TempDir()
	cmd := exec.CommandContext(t.Context(), measure, append(args, "--dir", data)...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = time.Minute
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.Output()
	require.NoError(t, err, "%s", &errs)
	left, err := os.ReadDir(data)
	require.NoError(t, err)
	assert.Empty(t, left)
	return string(out)
}

// pageFor creates a page that receives tables.
func pageFor(t *testing.T, begin, end string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "page.md")
	require.NoError(t, os.WriteFile(path, []byte("# Before\n\n"+begin+"\nold\n"+end+"\n\nafter\n"), 0o600))
	return path
}

func readJSON(t *testing.T, path string, into any) {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, into))
}

// checkBenchStandard runs the whole standard set briefly on a cluster of processes.
func checkBenchStandard(t *testing.T) {
	page, figures := pageFor(t, experiment.StandardPlace.Begin(), experiment.StandardPlace.End()), filepath.Join(t.TempDir(), "standard.json")
	out := benchmark(t, "standard", "--quick", "--seed", "3", "--markdown", page, "--json", figures)
	assert.Contains(t, out, "bare handler")
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	for _, want := range []string{
		"# Before\n\n", "kring-measure standard --quick --seed 3\n",
		"| PUT | Go | 256 |", "| YCSB A, zipfian | Go | 64 |", "| GET | REST | 64 |",
		"open loop, ", "1000 keys", "\n\nafter\n",
	} {
		assert.Contains(t, string(text), want)
	}
	assert.NotContains(t, string(text), "old\n")

	var r experiment.Standard
	readJSON(t, figures, &r)
	require.Len(t, r.Steps, len(experiment.StandardSteps()))
	assert.Positive(t, r.REST.Median)
	for _, s := range r.Steps {
		require.Len(t, s.Figures, 1, s.Name)
		f := s.Figures[0]
		assert.Zero(t, f.Failed, s.Name)
		assert.Positive(t, f.P99, s.Name)
		assert.Greater(t, f.Memory[experiment.Node], uint64(3<<20), "%s: three processes", s.Name)
		assert.Positive(t, f.Memory[experiment.Coordinator], s.Name)
		assert.Positive(t, f.Memory[experiment.Gateway], s.Name)
		if s.Name == "put-256" {
			assert.Greater(t, f.Disk, 3.0, "three copies of each byte")
			assert.Positive(t, f.CPU[experiment.Node])
		}
	}
}

// checkBenchCost runs one point of each axis briefly on clusters of processes. It checks the figures, the tables and the
// page.
func checkBenchCost(t *testing.T) {
	place, dir := experiment.CostPlace, t.TempDir()
	page := pageFor(t, place.Begin(), place.End())
	figures, plots := filepath.Join(dir, "c.json"), filepath.Join(dir, "c.html")
	out := benchmark(t, "cost", "--quick", "--keys", "30", "--nodes", "4", "--value-sizes", "1048576", "--key-counts", "500", "--rate", "50",
		"--duration", "300ms", "--markdown", page, "--json", figures, "--html", plots)
	for _, want := range []string{"point 1 of 3, after ", "point 3 of 3, after ", "4 nodes, values of 128 B, 30 keys", "3 nodes, values of 1 MiB, 30 keys", "500 keys"} {
		assert.Contains(t, out, want)
	}
	var r experiment.Cost
	readJSON(t, figures, &r)
	require.Len(t, r.Points, 3)
	cpu := 0.0
	for _, p := range r.Points {
		for _, s := range p.Steps {
			assert.Zero(t, s.Figures.Failed, "%+v %s", p.Point, s.Workload)
			assert.Greater(t, s.Figures.Memory[experiment.Node], uint64(3<<20), "three processes and more")
			cpu += s.Figures.CPU[experiment.Node]
		}
	}
	assert.Positive(t, cpu)
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	for _, want := range []string{"# Before\n\n", "| 4 | 128 | 30 | put | open, 50/s |", "| 3 | 1048576 | 30 | get | 64 callers |", "--value-sizes 1048576", "\n\nafter\n"} {
		assert.Contains(t, string(text), want)
	}
	drawn, err := os.ReadFile(plots)
	require.NoError(t, err)
	for _, want := range []string{"CPU a request, against the number of nodes", "Throughput, against the size of values", "; nodes: 4</title>", "; keys: 500</title>"} {
		assert.Contains(t, string(drawn), want)
	}
}

// TestBenchRunOwnsItsKeys runs on a new cluster, beside keys of an application.
func TestBenchRunOwnsItsKeys(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	d := startDev(t, "--nodes", "1")
	theirs := []string{"user000000000007x", "user000000999999", "user42", "users/1"}
	for _, key := range theirs {
		d.ok(t, "put", key, "a value of an application")
	}
	run := func(flags string) (string, int) {
		return d.kring(t, nil, strings.Fields("bench run --duration 200ms --closed 4 --quiet --max-failed 0 "+flags)...)
	}
	out, code := run("--keys 2100") // more than one page of a listing
	require.Equal(t, exit.OK, code, out)
	assert.Contains(t, out, "loaded 2100 keys")
	assert.Contains(t, out, "this leaves 2100 keys in the cluster: user000000000000 to user000000002099")
	assert.NotContains(t, out, "events", "no note says that they are missing")
	_, command, _ := strings.Cut(out, "to remove them: kring ")
	command, _, _ = strings.Cut(command, "\n")

	out, code = run("--keys 2200 --workload b")
	require.Equal(t, exit.OK, code, out)
	assert.Contains(t, out, "loaded 100 keys")
	assert.Contains(t, d.ok(t, strings.Fields(command)...), "removed 2100 keys")
	for _, flags := range []string{"--keys 2200 --workload put --value-size 4", "--keys 10 --workload incr", "--keys 50 --workload d --key-prefix users"} {
		out, code = run(flags + " --clean")
		require.Equal(t, exit.OK, code, out)
	}
	inserted := 0
	for range 2 {
		var r bench.Result
		require.NoError(t, json.Unmarshal([]byte(d.ok(t, strings.Fields("bench run --keys 50 --workload d --key-prefix new --rate 200 --duration 500ms --seed 1 --json -")...)), &r))
		inserted += int(r.Kinds["insert"].Latency.Count)
	}
	out, code = run("--keys 20 --workload d --key-prefix new --clean")
	require.Equal(t, exit.OK, code, out)
	assert.Contains(t, d.ok(t, "bench", "clean", "--key-prefix", "new"), fmt.Sprintf("removed %d keys", 30+inserted),
		"each run inserts keys of its own, and --clean leaves those of other runs")
	_, code = run("--keys 1000000")
	assert.Equal(t, exit.Usage, code, "a key of the application is in the range")
	assert.Equal(t, "removed 0 keys; kept 1 key with a value that kring bench did not write\n", d.ok(t, "bench", "clean", "--quiet"))
	assert.Equal(t, theirs, strings.Fields(d.ok(t, "ls")))
}
