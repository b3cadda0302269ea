package e2e

import (
	"net/http"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring/client"
)

func TestDefaultTTLs(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 4})
	must := func(args ...string) string {
		code, out := f.kring(t, args...)
		require.Equal(t, exit.OK, code, out)
		return out
	}
	c, err := client.Open(t.Context(), client.Config{Seeds: client.StaticSeeds(f.bases[0])})
	require.NoError(t, err)
	defer c.Close()
	expect := func(hours map[string]int) {
		for key, want := range hours {
			v, err := c.Head(t.Context(), []byte(key))
			require.NoError(t, err, key)
			require.Equal(t, time.Duration(want)*time.Hour, v.TTL.Round(time.Hour), key)
		}
	}
	must("put", "c/before", "v")
	must("put", "c/restored", "v")
	backups := filepath.Join(t.TempDir(), "backups")
	must("backup", backups)
	must("del", "c/restored")

	must("default-ttl", "set", "c/keep/", "none")
	require.Equal(t, "PREFIX   TTL\nc/       5h0m0s\nc/keep/  none\n", must("default-ttl", "set", "c/", "5h"))
	for _, key := range []string{"c/put", "c/keep/1", "other"} {
		must("put", key, "v")
	}
	must("put", "c/own", "v", "--ttl", "9h")
	must("incr", "c/counter")
	must("restore", backups, "--merge")
	_, err = c.Atomic(t.Context(), []client.Op{
		{Kind: client.OpPut, Key: []byte("c/{t}1")}, {Kind: client.OpPut, Key: []byte("c/{t}2"), Options: []client.Option{client.NoDefaultTTL()}},
	})
	require.NoError(t, err)
	a, err := f.rest[0].Do(t.Context(), rest.Request{Method: http.MethodPut, Path: "/v1/kv/c/none", Query: url.Values{"ttl": {"none"}}})
	require.NoError(t, err)
	require.NoError(t, a.Body.Close())
	expect(map[string]int{
		"c/put": 5, "c/counter": 5, "c/{t}1": 5, "c/own": 9, "c/before": 0, "c/restored": 0, "c/keep/1": 0, "other": 0, "c/{t}2": 0, "c/none": 0,
	})

	for _, act := range []func(string) error{f.Kill, f.Start} {
		for _, id := range []string{"c1", "n1"} {
			require.NoError(t, act(id))
		}
	}
	f.waitHealthy(t)
	must("put", "c/restarted", "v")
	must("default-ttl", "remove", "c/")
	must("put", "c/put", "v")
	expect(map[string]int{"c/restarted": 5, "c/put": 0})
}
