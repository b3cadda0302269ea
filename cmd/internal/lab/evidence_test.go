package lab

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/testkit/virtual"
)

func kringf(format string, args ...any) (code int, stdout, stderr string) {
	return kring(strings.Fields(fmt.Sprintf(format, args...))...)
}

func TestAuditNeedsAnAcknowledgedWrite(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		acks := filepath.Join(t.TempDir(), "acks")
		address := clitest.Serve(t, func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"code":"not_found"}`, http.StatusNotFound)
		})
		for _, command := range []string{"write --keys 20", "verify"} {
			code, _, errs := kringf("bench audit %s --acks %s --addr %s", command, acks, address)
			require.Equal(t, exit.Failed, code, command)
			require.Contains(t, errs, "none of 20 writes was acknowledged")
		}
	})
	partial := bench.AuditReport{Keys: 20, Acknowledged: 5, Verified: 5}
	require.NoError(t, partial.Err())
	require.Contains(t, partial.Verdict(), "the other 15 keys")
	partial.Verified = 2
	require.Equal(t, "only 2 of 5 acknowledged writes were found", partial.Verdict())
}

func TestRunReportsOnlyWhatItMeasured(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
		address := clitest.Serve(t, func(w http.ResponseWriter, r *http.Request) {
			acceptAfterDelay(w, r)
			if r.URL.Path != "/v1/kv" {
				_, _ = io.WriteString(w, "eleven byte")
			}
		})
		for _, test := range []struct {
			flags string
			code  int
			text  string
		}{
			{"--workload put --rate 0.1 --warm-up 1s", exit.Failed, "\nnothing was measured\n"},
			{"--workload page --closed 1", exit.Failed, "not_found="},
			{"--workload get --closed 1 --no-verify", exit.OK, "values of 128 bytes asked for, 11 read on average"},
			{"--workload get --closed 1 --no-verify --value-size 11", exit.OK, "values of 11 bytes, seed"},
		} {
			code, out, errs := kringf("bench run --no-load --duration 1s --addr %s %s", address, test.flags)
			require.Equal(t, test.code, code, "%s: %s", test.flags, errs)
			require.Contains(t, out, test.text)
		}
	})
}

func TestPartOfARunProvesNothing(t *testing.T) {
	runs, _, err := readResults(saved("run.json"))
	require.NoError(t, err)
	runs[0].Interrupted = true
	require.Contains(t, runs[0].Verdict(), "; interrupted after")
	text, err := json.Marshal(runs[0])
	require.NoError(t, err)
	code, _, errs := kring("bench", "diff", saved("run.json"), clitest.File(t, "part.json", string(text)))
	require.Equal(t, exit.Usage, code)
	require.Contains(t, errs, "was interrupted")
}

// closedPipe fails as a pipe without a reader does.
type closedPipe struct{}

func (closedPipe) Write([]byte) (int, error) { return 0, syscall.EPIPE }

func TestRunEndsAndCleansWhenItsReaderLeaves(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
		var listings atomic.Int64
		address := clitest.Serve(t, func(w http.ResponseWriter, r *http.Request) {
			acceptAfterDelay(w, r)
			if r.URL.Path == "/v1/kv" {
				listings.Add(1)
			}
		})
		cmd := NewCommand()
		cmd.SetOut(closedPipe{})
		cmd.SetErr(io.Discard)
		cmd.SetArgs(strings.Fields("run --workload put --no-load --rate 5 --duration 0 --clean --addr " + address))
		require.ErrorIs(t, cmd.Execute(), syscall.EPIPE)
		require.EqualValues(t, 3, listings.Load(), "the sample, the check and the clean-up have listed the keys")
	})
}

// TestRunLeavesAGatewayThatStops restarts one of two servers as a gateway restarts.
func TestRunLeavesAGatewayThatStops(t *testing.T) {
	for announces, wantFailures := range map[bool]bool{true: false, false: true} {
		virtual.Run(t, func(t *testing.T) {
			t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
			began := time.Now()
			var writes, writesAfterRestart atomic.Int64
			steady := clitest.Serve(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPut {
					writes.Add(1)
				}
				acceptAfterDelay(w, r)
			})
			restarting := clitest.Serve(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPut {
					writes.Add(1)
				}
				switch second := time.Since(began) / time.Second; {
				case second == 1 && announces:
					w.Header().Set("Connection", "close")
					if r.URL.Path == "/readyz" {
						w.WriteHeader(http.StatusServiceUnavailable)
					}
				case second == 2:
					panic(http.ErrAbortHandler)
				case second > 2 && r.Method == http.MethodPut:
					writesAfterRestart.Add(1)
				}
				acceptAfterDelay(w, r)
			})
			path := filepath.Join(t.TempDir(), "run.json")
			code, out, errs := kringf(
				"bench run --workload put --no-load --rate 20 --duration 5s --json %s --addr %s,%s",
				path, steady, restarting)
			require.Equal(t, exit.OK, code, errs)
			text, err := os.ReadFile(path)
			require.NoError(t, err)
			var r bench.Result
			require.NoError(t, json.Unmarshal(text, &r))
			require.Equal(t, wantFailures, r.Failed > 0, out)
			require.Equal(t, announces, strings.Contains(out, " stops: "), out)
			require.EqualValues(t, 100, writes.Load(), "no write is repeated")
			require.Greater(t, writesAfterRestart.Load(), int64(15))
		})
	}
}

// Earlier releases ignored --coordinators beside --target redis, so scripts may name some that do not run.
func TestRedisRunNeedsNoCoordinator(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		noCoordinator := strings.TrimPrefix(clitest.Serve(t, acceptAfterDelay), "http://")
		flags := targetFlags{kind: targetRedis, coordinators: []string{noCoordinator}, timeout: time.Second}
		source, err := flags.openEventSource(t.Context(), bench.NewMemory())
		require.NoError(t, err)
		_, err = source.(bench.EventSource).Events(t.Context(), 0)
		require.ErrorContains(t, err, "no coordinator", "a note of the run says why it has no events")
		require.NoError(t, source.Close())
	})
}
