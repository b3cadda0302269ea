package lab

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/exit"
)

// shortRun returns the words of a short run against a server with this handler.
func shortRun(t *testing.T, handler http.HandlerFunc, flags string) []string {
	t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return strings.Fields("bench run --workload put --no-load --duration 100ms --quiet --addr " + server.URL + " " + flags)
}

// accept answers as a server that takes every write, and lists no keys.
func accept(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/v1/kv" {
		_, _ = io.WriteString(w, `{"keys":[]}`)
	}
}

func TestSweepWritesToPipesAndLogs(t *testing.T) {
	from, pipe, err := os.Pipe()
	require.NoError(t, err)
	defer from.Close()
	piped := make(chan []byte)
	go func() {
		text, err := io.ReadAll(from)
		assert.NoError(t, err)
		piped <- text
	}()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer log.Close()
	_, err = log.WriteString("an earlier line\n")
	require.NoError(t, err)

	code, out, errs := kring(shortRun(t, accept, fmt.Sprintf("--sweep --rate 50 --p99-limit 1us --json /dev/fd/%d --hlog /dev/fd/%d --csv -", pipe.Fd(), log.Fd()))...)
	require.NoError(t, pipe.Close())
	require.Equal(t, exit.OK, code, errs)
	var result bench.SweepResult
	require.NoError(t, json.Unmarshal(<-piped, &result))
	assert.Len(t, result.Steps, 1)
	logged, err := os.ReadFile(log.Name())
	require.NoError(t, err)
	assert.Regexp(t, `(?s)^an earlier line\n.*Tag=put,`, string(logged))
	rows, err := csv.NewReader(strings.NewReader(out)).ReadAll()
	require.NoError(t, err, "the text is on standard error")
	assert.Equal(t, []string{"rate", "50"}, []string{rows[0][len(rows[0])-3], rows[1][len(rows[1])-3]})
}

func TestBadOutputsCostNoRun(t *testing.T) {
	var requests atomic.Int64
	path := filepath.Join(t.TempDir(), "result")
	for _, flags := range []string{"--json " + path + " --csv " + path, "--html " + filepath.Join(path, "below")} {
		code, _, errs := kring(shortRun(t, func(http.ResponseWriter, *http.Request) { requests.Add(1) }, flags)...)
		assert.Equal(t, exit.Usage, code, errs)
	}
	assert.Zero(t, requests.Load())
}

func TestConnectionsAndSeedOfARun(t *testing.T) {
	seeds := map[uint64]bool{}
	for flags, want := range map[string]int{"--closed 70": 70, "--rate 50 --outstanding 300": 300, "--closed 8 --connections 2 --seed 1": 2} {
		_, out, errs := kring(shortRun(t, accept, flags+" --json -")...)
		var r bench.Result
		require.NoError(t, json.Unmarshal([]byte(out), &r), errs)
		assert.Equal(t, want, r.Settings.Connections, flags)
		seeds[r.Settings.Seed] = true
	}
	assert.Len(t, seeds, 3)
	assert.Contains(t, seeds, uint64(1))
}

func TestReleasedResultIsCompared(t *testing.T) {
	code, out, errs := kring("bench", "diff", saved("run.json"), saved("run.json"))
	require.Equal(t, exit.OK, code, errs)
	assert.Contains(t, out, "no change seen")
	code, _, errs = kring("bench", "diff", saved("scenario.json"), saved("scenario.json"))
	assert.Equal(t, exit.OK, code, errs)
	code, _, errs = kring("bench", "diff", saved("sweep.json"), saved("sweep.json"))
	assert.Equal(t, exit.OK, code, errs)
	code, _, errs = kring("bench", "diff", saved("sweep.json"), saved("run.json"))
	assert.Equal(t, exit.Usage, code)
	assert.Contains(t, errs, "compare sweeps with sweeps")
}
