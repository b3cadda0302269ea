//go:build sim

package sim

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/internal/testkit/seeded"
)

var (
	workers  = flag.Int("workers", runtime.NumCPU(), "how many seeds run at a time")
	reports  = flag.String("reports", "../../../reports", "the directory that gets the timeline and the logs of each failure")
	only     = flag.String("only", "", "the faults, operations and recoveries that may occur, separated by commas; empty: all")
	shrink   = flag.String("shrink", "", "shrink only the seed's thresholds whose names have this prefix")
	known    = flag.String("known", "", "a regular expression for violations after which a run continues; they still fail it")
	stop     = flag.Bool("stop", false, "begin no further seed after a failure")
	keep     = flag.Bool("keep", false, "also keep the timeline and the logs of runs that pass")
	debug    = flag.Bool("debug", false, "also log at the level debug")
	profile  = flag.String("profile", "", "the file for a CPU profile of the run")
	childDir = flag.String("child", "", "set for the process of one run: its directory")
	defect   = flag.String("defect", "", "a defect of the simulated machines, to prove the checks")
)

// outcome is what a run leaves in its directory.
type outcome struct {
	Violations []string
	Counts     map[string]int // keyed by "fault kill", "operation drain", …
	Simulated  time.Duration
	Figures    []string
	Costs      []costRow
	Paths      []string       // paths that the run has taken
	Thresholds map[string]int // thresholds that the seed has shrunk

	cpu time.Duration
	dir string // empty: deleted
}

const outcomeFile = "outcome.json"

// simulate runs a scenario in a process of its own. That process runs the same test, in which simulate does not return.
func simulate(t *testing.T, seed uint64, scenario func(*world), flags ...string) (o outcome, err error) {
	if *childDir != "" {
		inBubble(t, func() int { return runWorld(seed, *childDir, scenario) })
	}
	dir, err := filepath.Abs(filepath.Join(*reports, fmt.Sprint("sim-", strings.ReplaceAll(t.Name(), "/", "-"), "-", seed)))
	err = errors.Join(err, os.RemoveAll(dir), os.MkdirAll(dir, 0o750))
	if err != nil {
		return o, err
	}
	child := exec.CommandContext(t.Context(), os.Args[0], append([]string{
		"-test.run=^" + strings.ReplaceAll(t.Name(), "/", "$/^") + "$",
		fmt.Sprint("-seed=", seed), "-seeds=1", "-child=" + dir, "-only=" + *only, "-profile=" + *profile, "-defect=" + *defect,
		"-known=" + *known, "-shrink=" + *shrink, fmt.Sprint("-debug=", *debug),
	}, flags...)...)
	child.Env = []string{"GOMAXPROCS=1", "GOGC=400", "GOMEMLIMIT=8GiB", "GODEBUG=tracebacklabels=1", "TMPDIR=" + filepath.Join(dir, "files")}
	child.Env = append(child.Env, "GOCOVERDIR="+os.Getenv("GOCOVERDIR")) // go test -cover merges all data there
	output, ended := child.CombinedOutput()
	if child.ProcessState == nil {
		return o, ended
	}
	text, err := os.ReadFile(filepath.Join(dir, outcomeFile))
	if ended != nil || err != nil || json.Unmarshal(text, &o) != nil {
		o.Violations = []string{fmt.Sprintf("the process has ended (%v); see the file output: %.300s", ended, output)}
	}
	o.cpu = child.ProcessState.UserTime() + child.ProcessState.SystemTime()
	if len(o.Violations) == 0 && !*keep {
		return o, os.RemoveAll(dir)
	}
	o.dir = dir
	return o, errors.Join(os.RemoveAll(filepath.Join(dir, "files")), os.WriteFile(filepath.Join(dir, "output"), output, 0o600))
}

// TestCluster runs the seeds. A seed decides the shape of the cluster and what is tried, but not how goroutines are scheduled.
func TestCluster(t *testing.T) { checkPaths(t, search(t, "sim-cluster", 2, (*world).explore)) }

// TestPairs runs each pair of recoveries once, beside a continuous backup and a standby.
func TestPairs(t *testing.T) { search(t, "sim-pairs", uint64(len(pairs())), (*world).undergoPair) }

// search runs a scenario with each seed. target is that of make.
func search(t *testing.T, target string, seeds uint64, scenario func(*world)) (all []outcome) {
	var mu sync.Mutex
	var runs errgroup.Group
	runs.SetLimit(*workers)
	total := outcome{Counts: map[string]int{}}
	first, count := seeded.Range(1, seeds)
	for seed := first; seed < first+count; seed++ {
		runs.Go(func() error {
			if t.Failed() && *stop {
				return nil
			}
			o, err := simulate(t, seed, scenario)
			if err != nil {
				o.Violations = append(o.Violations, "the run has failed: "+err.Error())
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, o)
			total.cpu, total.Simulated = total.cpu+o.cpu, total.Simulated+o.Simulated
			for name, count := range o.Counts {
				total.Counts[name] += count
			}
			fmt.Printf("seed %d: %d violations in %.0f simulated s, %.1f s of CPU time\n", seed, len(o.Violations), o.Simulated.Seconds(), o.cpu.Seconds())
			if len(o.Violations) > 0 {
				t.Logf("seed %d has shrunk %v", seed, o.Thresholds)
				t.Errorf("seed %d:\n%s\ntimeline and logs: %s\nrepeat: make %s FIRST=%[1]d SEEDS=1", seed, strings.Join(o.Violations, "\n"), o.dir, target)
			}
			return nil
		})
	}
	require.NoError(t, runs.Wait())
	printCounts(&total)
	return all
}

func printCounts(total *outcome) {
	for _, name := range actNames() {
		total.Counts[name] += 0
	}
	acts := 0
	for _, name := range slices.Sorted(maps.Keys(total.Counts)) {
		fmt.Printf("%8d  %s\n", total.Counts[name], name)
		if !strings.HasPrefix(name, "checked ") {
			acts += total.Counts[name]
		}
	}
	fmt.Printf("%d faults, operations and recoveries in %.0f simulated s and %.0f s of CPU time: %.0f in a core-hour\n",
		acts, total.Simulated.Seconds(), total.cpu.Seconds(), float64(acts)/cmp.Or(total.cpu.Hours(), 1))
}

// TestFindsDisksThatLie proves that a power cut loses unsynced data, and that the checks notice it.
func TestFindsDisksThatLie(t *testing.T) {
	for _, lie := range []string{nodesLie, coordinatorsLie} {
		o, err := simulate(t, 1, (*world).cutAllPower, "-defect="+lie)
		require.NoError(t, errors.Join(err, os.RemoveAll(o.dir)))
		require.NotEmpty(t, o.Violations, lie)
		require.NotZero(t, o.Counts["recovery blackout"], "%s: %v", lie, o.Violations)
	}
	o, err := simulate(t, 1, (*world).cutAllPower)
	require.NoError(t, err)
	require.Empty(t, o.Violations)
}

func TestCannotOpenARealSocket(t *testing.T) {
	o, err := simulate(t, 1, func(w *world) {
		_, err := net.Listen("tcp", "127.0.0.1:0")
		w.say("listened: %v", err)
	})
	require.NoError(t, errors.Join(err, os.RemoveAll(o.dir)))
	require.Len(t, o.Violations, 1)
	require.Contains(t, o.Violations[0], "SIGSYS")
}
