package lab

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/virtual"
)

// kring runs a command as the binary does.
func kring(args ...string) (code int, stdout, stderr string) {
	return clitest.Program(func() *cobra.Command { return cli.NewRoot(NewCommand()) }).Output(args...)
}

var lastVersion atomic.Uint64

// acceptAfterDelay takes time to answer. Otherwise, a closed loop would keep virtual time from passing.
func acceptAfterDelay(w http.ResponseWriter, r *http.Request) {
	<-time.After(10 * time.Millisecond)
	w.Header().Set("ETag", fmt.Sprintf(`"%d"`, lastVersion.Add(1)))
	accept(w, r)
}

// TestBenchRunWritesItsFiles checks that a run writes every requested file. Its server answers all requests alike.
func TestBenchRunWritesItsFiles(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		t.Setenv("XDG_RUNTIME_DIR", t.TempDir()) // hides a running kring dev from the run
		address := clitest.Serve(t, acceptAfterDelay)
		dir := t.TempDir()
		file := func(name string) string { return filepath.Join(dir, name) }
		for _, name := range []string{"r.json", "r.csv", "r.hlog"} {
			require.NoError(t, os.WriteFile(file(name), []byte(strings.Repeat("an older and longer result\n", 10_000)), 0o600))
		}
		args := []string{
			"bench", "run", "--addr", address, "--workload", "put", "--duration", "200ms", "--closed", "2",
			"--process", "self=" + strconv.Itoa(os.Getpid()), "--json", file("r.json"), "--csv", file("r.csv"), "--hlog", file("r.hlog"),
		}
		code, out, errs := kring(args...)
		require.Equal(t, exit.OK, code, errs)
		assert.Contains(t, out, "\nput ")
		for name, want := range map[string]string{"r.json": `"user_bytes_written"`, "r.csv": "p99_us", "r.hlog": "Tag=put,"} {
			text, err := os.ReadFile(file(name))
			require.NoError(t, err)
			assert.Contains(t, string(text), want)
			assert.NotContains(t, string(text), "older", "%s was not emptied", name)
		}

		// A run that fails before it starts leaves the files intact.
		before, err := os.ReadFile(file("r.json"))
		require.NoError(t, err)
		code, _, errs = kring(append(args, "--load", "--key-prefix", strings.Repeat("k", 5000), "--workload", "nonsense")...)
		assert.Equal(t, exit.Usage, code, errs)
		after, err := os.ReadFile(file("r.json"))
		require.NoError(t, err)
		assert.Equal(t, before, after)
	})
}

func TestBenchScenarioShowsItsFiles(t *testing.T) {
	code, out, _ := kring("bench", "scenario", "--list")
	require.Equal(t, exit.OK, code)
	for _, name := range []string{"failover", "grow", "no-coordinators", "rolling-restart", "shrink"} {
		assert.Contains(t, out, name)
	}
	code, out, _ = kring("bench", "scenario", "grow", "--print")
	require.Equal(t, exit.OK, code)
	path := filepath.Join(t.TempDir(), "mine.yaml")
	require.NoError(t, os.WriteFile(path, []byte(out), 0o600))
	code, again, _ := kring("bench", "scenario", path, "--print")
	require.Equal(t, exit.OK, code)
	assert.Equal(t, out, again)
}

func TestParseReceivedBytes(t *testing.T) {
	n, err := parseReceivedBytes(strings.NewReader(`# TYPE kring_node_transfer_bytes_total counter
kring_node_transfer_bytes_total{cause="move",direction="in",via="snapshot"} 1.5e+06
kring_node_transfer_bytes_total{cause="repair",direction="in",via="log"} 7
kring_node_transfer_bytes_total{cause="repair",direction="out",via="log"} 9000
`))
	require.NoError(t, err)
	assert.EqualValues(t, 1_500_007, n)
	_, err = parseReceivedBytes(strings.NewReader("x 1\n"))
	assert.Error(t, err, "a missing metric must not count as 0")
}

func TestOutOfPlace(t *testing.T) {
	none, one := 0, 1
	healthy := func() (*api.Cluster, *api.Rebalance) {
		c := &api.Cluster{}
		c.Partitions.UnderReplicated, c.Partitions.Leaderless, c.Partitions.Offline, c.Partitions.JoiningCopies = &none, &none, &none, &none
		return c, &api.Rebalance{}
	}
	c, moves := healthy()
	assert.Empty(t, unhealthyReason(c, moves))
	c.NodeProblems = []api.NodeProblem{{Node: "n4", Kind: "down"}}
	assert.Empty(t, unhealthyReason(c, moves), "it has no copy: they were re-replicated elsewhere")
	c.NodeProblems[0].Copies = 3
	assert.Contains(t, unhealthyReason(c, moves), "n4 is down")
	c, moves = healthy()
	c.Partitions.JoiningCopies = &one
	assert.Contains(t, unhealthyReason(c, moves), "brought up to date")
	c, moves = healthy()
	c.Partitions.Leaderless = &one
	assert.Contains(t, unhealthyReason(c, moves), "without a leader")
	c.Partitions.Leaderless = nil
	assert.Contains(t, unhealthyReason(c, moves), "is unknown")
	c, moves = healthy()
	moves.MovesLeft = 5
	assert.Contains(t, unhealthyReason(c, moves), "5 copies are still to move")
}

// TestBenchDiff checks that runs are no regression of themselves, but are one of runs that are twice as fast.
func TestBenchDiff(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
		address := clitest.Serve(t, acceptAfterDelay)
		dir := t.TempDir()
		a := filepath.Join(dir, "a.json")
		code, _, errs := kring("bench", "run", "--addr", address, "--workload", "put", "--duration", "100ms", "--closed", "2", "--quiet",
			"--repeat", "3", "--json", a)
		require.Equal(t, exit.OK, code, errs)
		runs, _, err := readResults(a)
		require.NoError(t, err)
		require.Len(t, runs, 3)

		code, out, errs := kring("bench", "diff", a, a)
		require.Equal(t, exit.OK, code, errs)
		assert.Contains(t, out, "1.000")
		assert.Contains(t, out, "no change seen")
		assert.Contains(t, out, "3, 3")
		assert.Regexp(t, `share that failed +0 +0 `, out)
		assert.Contains(t, out, "its p99 hides stalls")
		code, out, errs = kring("bench", "report", a)
		require.Equal(t, exit.OK, code, errs)
		assert.Equal(t, 3, strings.Count(out, `class="answer"`), "the page has each repeat")
		assert.Equal(t, 3, strings.Count(out, "its p99 hides stalls"))

		write := func(name string, factor float64) string {
			file, err := os.Create(filepath.Join(dir, name))
			require.NoError(t, err)
			r := *runs[0]
			r.Throughput *= factor
			require.NoError(t, r.WriteJSON(file))
			require.NoError(t, file.Close())
			return file.Name()
		}
		fast, slow := write("fast.json", 2)+","+write("fast2.json", 2), write("slow.json", 1)+","+write("slow2.json", 1.001)
		code, out, errs = kring("bench", "diff", fast, slow)
		assert.Equal(t, exit.Failed, code)
		assert.Contains(t, out, "WORSE")
		assert.Contains(t, errs, "worse by more than 5%: operations a second")
		code, _, _ = kring("bench", "diff", fast, slow, "--bound", "1.5")
		assert.Equal(t, exit.OK, code, "within the bound")
		code, out, _ = kring("bench", "diff", slow, fast, "--output", "json")
		assert.Equal(t, exit.OK, code)
		assert.Contains(t, out, `"regression": false`)
	})
}

// TestThresholdsSetTheExitCode uses a server that refuses every second write.
func TestThresholdsSetTheExitCode(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
		var writes atomic.Int64
		address := clitest.Serve(t, func(w http.ResponseWriter, r *http.Request) {
			acceptAfterDelay(w, r)
			if r.Method == http.MethodPut && writes.Add(1)%2 == 0 {
				w.WriteHeader(http.StatusInsufficientStorage)
			}
		})
		for flags, want := range map[string]int{
			"": exit.OK, "--max-failed 100% --max-p99 1h --min-rate 0.1": exit.OK,
			"--max-failed 0": exit.Failed, "--max-p99 1ns": exit.Failed, "--min-rate 9000000": exit.Failed,
			"--max-failed few": exit.Usage, "--rate 10 --min-rate 11": exit.Usage, "--sweep --max-p99 1s": exit.Usage,
		} {
			code, _, errs := kring(strings.Fields("bench run --workload put --duration 300ms --quiet --addr " + address + " " + flags)...)
			assert.Equal(t, want, code, "%s: %s", flags, errs)
			assert.Equal(t, want == exit.Failed, strings.Contains(errs, "thresholds missed"), "%s: %s", flags, errs)
		}
	})
}

func TestContradictoryFlagsAreErrors(t *testing.T) {
	for flags, why := range map[string]string{
		"run --workload a --workload b":             "write one mix",
		"run --rate 1 --rate 2":                     "--rate is given 2 times",
		"load --keys 1 --keys 2":                    "--keys is given 2 times",
		"audit verify --acks a --acks b":            "--acks is given 2 times",
		"run --stages 1s:5 --duration 1s":           "--stages and --duration",
		"run --stages 1s:5 --sweep":                 "--stages and --sweep",
		"run --compressible 2":                      "--compressible",
		"run --target redis --workload get=1,cas=1": "does not have the operation cas",
		"run --addr a --addr b --repeat 0":          "--repeat 0", // lists may be repeated
	} {
		code, _, errs := kring(strings.Fields("bench " + flags)...)
		assert.Equal(t, exit.Usage, code, flags)
		assert.Contains(t, errs, why, flags)
	}
}
