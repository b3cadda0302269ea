package main

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring/access"
)

func TestTokenFollowsTheOrderOfSettings(t *testing.T) {
	address, last := clitest.Gateway(t, func(http.ResponseWriter, *http.Request) {})
	file := clitest.File(t, "token", "file")
	settings := clitest.File(t, "kring.yaml", "token-file: "+file)
	for _, test := range []struct{ token, tokenFile, flags, want string }{
		{"variable", "", "--token-file " + file, "file"},
		{"variable", file, "", "variable"},
		{"variable", "", "--config " + settings, "variable"},
		{"", file, "", "file"},
		{"", "", "--config " + settings, "file"},
	} {
		t.Setenv("KRING_TOKEN", test.token)
		t.Setenv("KRING_TOKEN_FILE", test.tokenFile)
		kring(strings.Fields("get a --addr " + address + " " + test.flags)...)
		require.Equal(t, "Bearer "+test.want, last.Header.Get("Authorization"), "%+v", test)
	}
	secret, _, err := access.NewSecret()
	require.NoError(t, err)
	code, _, errs := kring("get", "a", "--token-file", secret)
	require.Equal(t, exit.Usage, code)
	require.NotContains(t, errs, secret)
}

func TestMessagesHideThePasswordOfAnAddress(t *testing.T) {
	refusing, _ := clitest.Gateway(t, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
	})
	host := strings.TrimPrefix(refusing, "http://")
	for _, address := range []string{"http://ci:s3cret@" + host, "s3cret@" + host, "http://ci:s3cret/%@" + host} {
		for _, command := range []string{
			"get a --addr ", "status --addr ", "top --count 1 --timeout 1s --addr ", "probe ",
			"bench load --keys 1 --addr ",
			"bench run --target redis --addr ", "bench run --target client --timeout 100ms --coordinators ",
		} {
			_, out, errs := kring(strings.Fields(command + address)...)
			require.NotContains(t, errs, "unknown flag")
			require.NotContains(t, out+errs, "s3cret", command)
		}
	}
}

func TestBenchKeepsSecretsAndTheKeysOfApplications(t *testing.T) {
	slowtest.Mark(t)
	dir := t.TempDir()
	t.Setenv("XDG_RUNTIME_DIR", dir)
	t.Setenv("KRING_ADDR", strings.Replace(startCluster(t, 1, 4), "//", "//ci:s3cret@", 1))
	must := func(want int, line string) string {
		t.Helper()
		code, out, errs := kring(strings.Fields(line)...)
		require.Equal(t, want, code, "%s: %s", line, errs)
		return out + errs
	}
	theirs := []string{"user000000000007", "usercounter000000000007", "audit000000000007"}
	for _, key := range theirs {
		must(exit.OK, "put "+key+" 42")
	}
	const run = "run --duration 200ms --closed 2 "
	writers := []string{
		"load", "audit write --acks " + filepath.Join(dir, "acks"), run + "--workload put --no-load", run + "--load",
		run + "--workload get --load", run + "--workload incr --clean", run + "--workload incr --no-load",
	}
	for _, command := range writers {
		require.Contains(t, must(exit.Usage, "bench "+command+" --keys 10"), "did not write")
	}
	must(exit.OK, "bench clean")
	must(exit.OK, "bench clean --counters")
	require.Equal(t, "3\n", must(exit.OK, "ls --count"))

	// Below the application's keys, each command accepts what the earlier ones have left.
	for _, command := range writers {
		require.NotContains(t, must(exit.OK, "bench "+command+" --keys 7"), "s3cret")
	}
	require.Contains(t, must(exit.OK, "bench clean --counters"), "kept 1 key")
	files := []string{filepath.Join(dir, "run.json"), filepath.Join(dir, "run.html")}
	must(exit.OK, "bench "+run+"--keys 7 --clean --json "+files[0]+" --html "+files[1])
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		require.NotContains(t, string(text), "s3cret")
	}
	for _, key := range theirs {
		require.Equal(t, "42", must(exit.OK, "get "+key))
	}
}

// stopWhenStarted is the log of a member that runs only until it has started.
type stopWhenStarted struct {
	strings.Builder
	stop func()
}

func (l *stopWhenStarted) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "msg=started") {
		l.stop()
	}
	return l.Builder.Write(line)
}

// TestDataIsPrivate opens each member in a directory that everyone can enter, first new and then as an older release
// left it.
func TestDataIsPrivate(t *testing.T) {
	defer slog.SetDefault(slog.Default())
	defer syscall.Umask(syscall.Umask(0))
	for _, command := range []string{"node", "coordinator --raft 127.0.0.1:0"} {
		dir := t.TempDir()
		open := func() {
			syscall.Umask(0)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			root, log := newRoot(), &stopWhenStarted{stop: stop}
			root.SetContext(ctx)
			flags := " --id m1 --join= --listen 127.0.0.1:0 --gossip 127.0.0.1:0 --metrics= --data " + dir
			code := cli.Execute(root, strings.Fields(command+flags), nil, io.Discard, log)
			require.Equal(t, exit.OK, code, log.String())
			require.DirExists(t, filepath.Join(dir, "log"))
		}
		open()
		require.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			if err == nil && path != dir {
				require.Zero(t, info.Mode()&0o077, path)
			}
			return errors.Join(err, os.Chmod(path, 0o755))
		}))
		open()
		entries, err := os.ReadDir(dir)
		require.NoError(t, err)
		for _, entry := range entries {
			info, err := entry.Info()
			require.NoError(t, err)
			require.Zero(t, info.Mode()&0o077, entry.Name())
		}
	}
}

func TestIdentitiesArePrivateInAnyFolder(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Chmod(dir, 0o755))
	code, _, errs := kring("certs", "new", "prod", "--dir", dir)
	require.Equal(t, exit.OK, code, errs)
	for _, role := range []string{"admin", "coordinator", "gateway", "node"} {
		info, err := os.Stat(filepath.Join(dir, role+".pem"))
		require.NoError(t, err)
		require.Zero(t, info.Mode()&0o077, role)
	}
}

// TestNewClusterSpreadsCopiesOverHosts has three nodes at one address, and two at addresses of their own.
func TestNewClusterSpreadsCopiesOverHosts(t *testing.T) {
	slowtest.Mark(t)
	spec := local.TopologySpec{Dir: t.TempDir(), Coordinators: 1, Nodes: 5, Gateways: 1, Partitions: 16}
	layout, err := local.NewTopology(spec)
	require.NoError(t, err)
	for i := range layout.Members {
		if m := &layout.Members[i]; m.ID == "n4" || m.ID == "n5" {
			m.Listen = strings.Replace(m.Listen, "127.0.0.1", "127.0.0."+m.ID[1:], 1)
		}
	}
	c := local.New(layout, local.InProcess{Logger: slog.New(slog.DiscardHandler), Version: "test"})
	require.NoError(t, c.StartAll())
	defer func() { require.NoError(t, c.Close()) }()
	address := layout.FirstWithRole(local.Gateway).Endpoint()
	code, _, errs := kring("wait", "--addr", address)
	require.Equal(t, exit.OK, code, errs)
	await.Until(t, "the gateway has the partition map", func() bool {
		_, out, _ := kring("members", "--addr", address)
		return len(regexp.MustCompile(`(?m)^n[45] .* up +16 `).FindAllString(out, -1)) == 2
	})
	_, events, _ := kring("events", "--addr", address)
	require.NotContains(t, events, "other zones or machines", "the first partition map needs no moves")
}
