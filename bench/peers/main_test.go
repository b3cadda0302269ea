package main

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/proto/kverr"
)

// binariesVariable names the directory of kring. The servers of the peers are in its subdirectory peers. The make
// target bench-peers-test sets the variable.
const binariesVariable = "KRINGTEST_BINARIES"

// binaries returns the directory in binariesVariable. It skips the test if the variable is not set.
func binaries(t *testing.T) string {
	dir := os.Getenv(binariesVariable)
	if dir == "" {
		t.Skip("this test needs the peers' servers: `make bench-peers-test` builds and names them")
	}
	return dir
}

func TestPresentSaysHowToGetWhatIsMissing(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	err := checkInstalled(t.TempDir(), experiment.Peers())
	for _, want := range []string{"etcd is not in", "nats-server is not in", "make bench-peers", "redis-server is not in PATH", "apt-get install redis-server"} {
		require.ErrorContains(t, err, want)
	}
	require.ErrorContains(t, err, "consul is not in PATH")
	require.ErrorContains(t, checkInstalled("", []string{"oracle"}), "oracle")
}

func TestPeersAreStores(t *testing.T) {
	dir := filepath.Join(binaries(t), "peers")
	require.NoError(t, checkInstalled(dir, experiment.Peers()))
	for _, system := range []string{
		experiment.Etcd, experiment.EtcdREST, experiment.Consul,
		experiment.Redis, experiment.RedisDefaults, experiment.NATS, experiment.NATSDefaults,
	} {
		t.Run(system, func(t *testing.T) {
			running, err := openPeer(t.Context(), experiment.Setup{System: system, Dir: t.TempDir(), Binaries: dir})
			require.NoError(t, err)
			defer func() {
				require.NoError(t, running.Target.Close())
				require.NoError(t, running.Close())
			}()
			_, err = running.Target.Get(t.Context(), []byte("absent"), nil)
			require.Equal(t, kverr.NotFound, kverr.CodeOf(err))
			for _, value := range []string{"one", "two", ""} {
				_, err = running.Target.Put(t.Context(), []byte("key"), []byte(value))
				require.NoError(t, err)
				read, err := running.Target.Get(t.Context(), []byte("key"), nil)
				require.NoError(t, err)
				require.Equal(t, value, string(read.Value))
			}
			assert.GreaterOrEqual(t, len(running.Processes), running.Info.Guarantee.Copies)
			assert.NotEmpty(t, running.Info.Version)
			_, err = experiment.Differences(experiment.Side{Guarantee: running.Info.Guarantee}, experiment.Side{Guarantee: running.Info.Guarantee}, experiment.Writing)
			assert.NoError(t, err, "it states its guarantee")
		})
	}
}

// TestCompare runs the whole command with all peers, for a short time each.
func TestCompare(t *testing.T) {
	dir := binaries(t)
	file, page := filepath.Join(t.TempDir(), "compare.json"), filepath.Join(t.TempDir(), "page.md")
	require.NoError(t, os.WriteFile(page, []byte("# Before\n"+experiment.ComparePlace.Begin()+"\n"+experiment.ComparePlace.End()+"\nafter\n"), 0o600))
	cmd := exec.CommandContext(t.Context(), filepath.Join(dir, "kring-measure"), "compare",
		"--rounds", "2", "--duration", "300ms",
		"--warm-up", "100ms", "--keys", "500", "--markdown", page, "--json", file)
	cmd.WaitDelay = time.Minute
	var errs bytes.Buffer
	cmd.Stderr = &errs
	require.NoError(t, cmd.Run(), "%s", &errs)
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	var r experiment.Compare
	require.NoError(t, json.Unmarshal(text, &r))
	systems, err := experiment.Select(experiment.Peers(), nil)
	require.NoError(t, err)
	require.Len(t, r.Systems, len(systems))
	for _, s := range r.Systems {
		for _, step := range s.Steps {
			require.Len(t, step.Figures, 2, "%s %s", s.Name, step.Name)
			for _, f := range step.Figures {
				assert.Zero(t, f.Failed, "%s %s", s.Name, step.Name)
				// Check p99 instead of the throughput: if the disk syncs slowly, no operation may end within such a
				// short step.
				assert.Positive(t, f.P99, "%s %s", s.Name, step.Name)
			}
		}
	}
	for _, c := range r.Comparisons {
		if c.Against == experiment.Redis && c.Of == experiment.Kring {
			assert.NotEmpty(t, c.Unequal, "%s: two copies against three", c.Title)
		}
	}
	text, err = os.ReadFile(page)
	require.NoError(t, err)
	assert.Contains(t, string(text), "# Before\n")
	assert.Contains(t, string(text), "Unequal guarantees: copies: kring 3, redis 2")
	assert.Contains(t, string(text), "\nafter\n")
}
