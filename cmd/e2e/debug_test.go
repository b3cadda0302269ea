package e2e

import (
	"archive/zip"
	"context"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/pprof/profile"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// debug runs kring debug, checks the files of these members, and returns all files by name.
func (d *devRun) debug(t *testing.T, members ...string) map[string]string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "debug.zip")
	short := &devRun{env: append([]string{"KRING_PROFILE=100ms"}, d.env...)}
	_, code := short.kring(t, nil, "debug", path, "--timeout", "1m")
	require.Equal(t, exit.OK, code)
	archive, err := zip.OpenReader(path)
	require.NoError(t, err)
	defer archive.Close()
	files := map[string]string{}
	for _, f := range archive.File {
		content, err := fs.ReadFile(archive, f.Name)
		require.NoError(t, err)
		files[strings.TrimPrefix(f.Name, "kring-debug/")] = string(content)
	}
	require.Contains(t, files["status.json"], `"health"`)
	require.Contains(t, files["events.json"], "formed")
	for _, m := range members {
		require.Contains(t, files[m+"/metrics.txt"], "kring_"+filepath.Dir(m)+"_", files["missing.txt"])
		require.Contains(t, files[m+"/settings.yaml"], "log-level: ")
		require.Contains(t, files[m+"/goroutines.txt"], "main.main")
		for _, name := range []string{"/cpu.pprof", "/heap.pprof"} {
			_, err := profile.ParseData([]byte(files[m+name]))
			require.NoError(t, err, m+name)
		}
	}
	return files
}

func TestDebugWithANodeDown(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 2, Partitions: 16, Replicas: 3, MinInSync: 2})
	d := &devRun{env: append(os.Environ(), "KRING_ADDR="+f.bases[0])}
	f.until(t, "the gateway knows all members", func(context.Context) bool {
		return d.debug(t)["missing.txt"] == ""
	})
	require.NoError(t, f.Kill("n3"))
	d.env = append(d.env, "KRING_PROFILE=5100ms") // longer than other calls of coordinators may take
	files := d.debug(t, "coordinator/c1", "node/n1", "node/n2", "gateway/g1", "gateway/g2")
	require.Regexp(t, `^node/n3: .*\n$`, files["missing.txt"])
	require.Contains(t, files["gateway/g2/log.txt"], "msg=started member=g2")
	require.Contains(t, files["node/n2/settings.yaml"], `id: "n2"`)
}

func TestDebugInASecureCluster(t *testing.T) {
	slowtest.Mark(t)
	t.Setenv("DATABASE_PASSWORD", "in the environment")
	d, token := startSecure(t)
	root := d.with(token)
	_, code := root.kring(t, nil, "put", "confidential-key", "confidential-value")
	require.Equal(t, exit.OK, code)
	reader, code := root.kring(t, nil, "token", "create", "reader", "--read", "shop/")
	require.Equal(t, exit.OK, code)
	reader = strings.TrimSpace(reader)

	for secret, want := range map[string]int{"": http.StatusUnauthorized, reader: http.StatusForbidden, token: http.StatusOK} {
		for _, path := range []string{"/debug/pprof/heap", "/debug/members", "/debug/report?member=gateway/g1&profile=0s"} {
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, d.addr+path, http.NoBody)
			require.NoError(t, err)
			request.Header.Set("Authorization", "Bearer "+secret)
			answer, err := http.DefaultClient.Do(request)
			require.NoError(t, err)
			require.NoError(t, answer.Body.Close())
			require.Equal(t, want, answer.StatusCode, path)
		}
	}
	files := root.debug(t, "coordinator/c1", "node/n1", "node/n2", "node/n3", "gateway/g1")
	require.Empty(t, files["missing.txt"])
	for name, content := range files {
		for _, secret := range []string{token, reader, "-----BEGIN", "confidential", "in the environment"} {
			require.NotContains(t, content, secret, name)
		}
	}
	d.stop(t)
}
