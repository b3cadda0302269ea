package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// The limits of waits. They are generous, because a loaded machine is slow. Only a failing test reaches them.
const (
	healthyWithin = 3 * time.Minute
	auditWithin   = 2 * time.Minute
)

// binary builds kring once for all tests. breakableBinary builds it with the tag faults.
var (
	binary          = sync.OnceValues(func() (string, error) { return build("kring", "kring") })
	breakableBinary = sync.OnceValues(func() (string, error) {
		return build("kring-faults", "kring", "-tags", "faults")
	})
)

// withoutDWARF shortens the link. Stack traces and profiles do not need that data.
const withoutDWARF = "-ldflags=-w"

func build(name, command string, flags ...string) (string, error) {
	path := filepath.Join(scratch, name)
	arguments := append([]string{"build", withoutDWARF, "-o", path}, flags...)
	output, err := exec.Command("go", append(arguments, "../"+command)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, output)
	}
	return path, nil
}

// scratch is a directory that exists while the test binary runs.
var scratch string

func TestMain(m *testing.M) {
	os.Exit(func() int {
		dir, err := os.MkdirTemp("", "kring-e2e-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		scratch = dir
		code := m.Run()
		if err := os.RemoveAll(dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
		return code
	}())
}

// keyCount returns the number of keys that a test writes.
func keyCount(t *testing.T) int {
	t.Helper()
	text := os.Getenv("KRING_E2E_KEYS")
	if text == "" {
		return 3000
	}
	n, err := strconv.Atoi(text)
	require.NoError(t, err, "KRING_E2E_KEYS")
	return n
}

// loadTime returns the duration of a test's load.
func loadTime(t *testing.T) time.Duration {
	t.Helper()
	text := os.Getenv("KRING_E2E_LOAD")
	if text == "" {
		return 3 * time.Second
	}
	d, err := time.ParseDuration(text)
	require.NoError(t, err, "KRING_E2E_LOAD")
	return d
}

// fixture is a running cluster.
type fixture struct {
	*local.Cluster
	logs  string         // the directory with the logs of members that are processes
	bases []string       // addresses of the gateways: http://IP:PORT
	rest  []*rest.Client // one for each gateway
	store *faults.REST   // uses all gateways
	redis []string       // IP:PORT of each gateway, if Request.Redis is set
	// With startEncrypted, the last gateway has further ports for TLS.
	https, redisTLS string
	certificate     string // its file
}

// start creates a cluster, starts it and waits until it is healthy. The cluster stops cleanly at the end of the test.
func start(t *testing.T, request local.TopologySpec, runner func(dir string, t *local.Topology) local.Runner) *fixture {
	t.Helper()
	dir := t.TempDir()
	request.Dir = dir
	layout, err := local.NewTopology(request)
	require.NoError(t, err)
	return startLaidOut(t, dir, layout, runner(dir, layout))
}

// startLaidOut is start for an existing layout. The logs are below dir. The members in later do not start yet.
func startLaidOut(t *testing.T, dir string, layout *local.Topology, runner local.Runner, later ...string) *fixture {
	t.Helper()
	f := &fixture{Cluster: local.New(layout, runner), logs: filepath.Join(dir, "logs")}
	for _, m := range layout.MembersWithRole(local.Gateway) {
		base := "http://" + m.HTTP
		c, err := rest.New([]string{base})
		require.NoError(t, err)
		t.Cleanup(c.Close)
		f.bases, f.rest = append(f.bases, base), append(f.rest, c)
		if m.Redis != "" {
			f.redis = append(f.redis, m.Redis)
		}
	}
	f.store = restStore(t, "", f.bases...)
	t.Cleanup(func() {
		if err := f.Close(); err != nil {
			t.Errorf("the cluster did not stop cleanly: %v", err)
		}
		if t.Failed() {
			showLogs(t, f.logs)
		}
	})
	for _, m := range layout.Members {
		if !slices.Contains(later, m.ID) {
			require.NoError(t, f.Start(m.ID))
		}
	}
	f.waitHealthy(t)
	return f
}

func startInProcess(t *testing.T, request local.TopologySpec) *fixture {
	t.Helper()
	return start(t, request, func(string, *local.Topology) local.Runner {
		logger := slog.New(slog.NewTextHandler(newTestLog(t), &slog.HandlerOptions{Level: slog.LevelInfo}))
		return local.InProcess{Logger: logger, Version: "test"}
	})
}

func startProcesses(t *testing.T, request local.TopologySpec) *fixture {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	return start(t, request, func(dir string, layout *local.Topology) local.Runner {
		return local.Processes{Binary: kring, LogDir: filepath.Join(dir, "logs"), Env: resources.SharedMachineEnv(len(layout.Members))}
	})
}

func (f *fixture) waitHealthy(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), healthyWithin)
	defer cancel()
	require.NoError(t, f.WaitHealthy(ctx))
	// WaitHealthy asks only the first gateway. The others must also have the partition map.
	for _, base := range f.bases {
		require.NoError(t, local.AwaitReady(ctx, base+"/readyz"))
	}
}

// logTail is the number of bytes at the end of a member's log that a failed test shows.
const logTail = 4 << 10

func showLogs(t *testing.T, dir string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.log"))
	if err != nil || len(files) == 0 {
		return
	}
	for _, path := range files {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Log(err)
			continue
		}
		t.Logf("%s, the end of it:\n%s", filepath.Base(path), text[max(0, len(text)-logTail):])
	}
}

// requireNoErrorLogged is for a cluster in which nothing has failed. An error in its logs is a false alarm.
func (f *fixture) requireNoErrorLogged(t *testing.T) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(f.logs, "*.log"))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, path := range files {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		for line := range strings.Lines(string(text)) {
			require.NotContains(t, line, " level=ERROR ")
		}
	}
}

// audit waits until every partition has all its copies, equal byte for byte, and the cluster holds the given number of
// keys.
func (f *fixture) audit(t *testing.T, keys int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), auditWithin)
	defer cancel()
	var last api.Copies
	err := f.rest[0].Wait(ctx, func(ctx context.Context) (bool, string, error) {
		last = api.Copies{}
		if err := f.rest[0].JSON(ctx, api.CopiesPath, nil, &last); err != nil {
			return false, "", err
		}
		return last.Complete && last.Keys == uint64(keys) && last.KeyCopies == uint64(keys)*uint64(last.Replicas),
			fmt.Sprintf("%d keys, %d copies of keys, %d partitions incomplete, silent %v", last.Keys, last.KeyCopies, last.Incomplete, last.Silent),
			nil
	})
	require.NoError(t, err, "each of %d keys on exactly %d nodes", keys, f.Topology().Replicas)
	for _, p := range last.Partitions {
		require.Len(t, p.Copies, int(f.Topology().Replicas), "partition %d", p.Partition)
	}
}
