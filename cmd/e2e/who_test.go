package e2e

import (
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring/client"
)

// applications are three clients of one secure cluster, each with its own token and protocol.
type applications struct {
	root, web *devRun
	worker    *redis.Client
	direct    *client.Client
}

// TestWhoIsDoingThis asks who has changed a key, and who causes the load.
func TestWhoIsDoingThis(t *testing.T) {
	slowtest.Mark(t)
	ports, err := freeport.Find(1)
	require.NoError(t, err)
	port := net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[0]))
	d, token := startSecure(t, "--processes", "--nodes", "2", "--gateways", "2", "--redis", port, "--redis-flush", "--audit-writes", "users/*")
	a := &applications{root: d.with(token)}
	create := func(name string) string {
		return strings.TrimSpace(a.root.ok(t, "token", "create", name, "--write-all"))
	}
	a.web, a.worker = d.with(create("web")), redis.NewClient(&redis.Options{Addr: port, Password: create("worker")})
	defer a.worker.Close()
	for _, set := range exported.FindAllStringSubmatch(d.text.String(), -1) {
		t.Setenv(set[1], set[2])
	}
	t.Setenv("KRING_TOKEN", create("direct"))
	a.direct, err = client.Open(t.Context(), client.FromEnvironment())
	require.NoError(t, err)
	defer a.direct.Close()

	_, code := d.kring(t, nil, "put", "users/stranger", "secret")
	require.Equal(t, exit.Failed, code)
	want := a.writeInEveryWay(t)
	a.findTheLoad(t)
	d.stop(t)

	logs, err := filepath.Glob(filepath.Join(d.cmd.Args[slices.Index(d.cmd.Args, "--data")+1], "logs", "*.log"))
	require.NoError(t, err)
	var logged []string
	for _, path := range logs {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		require.NotContains(t, string(text), "secret")
		for _, m := range regexp.MustCompile(`sent a write.* by=(\S+) from=127.0.0.1:\d+ operation=(.*)`).FindAllStringSubmatch(string(text), -1) {
			if !strings.Contains(m[2], "outcome=not_primary") && !strings.Contains(m[2], "outcome=unavailable") { // the client has tried again
				logged = append(logged, m[1]+" "+m[2])
			}
		}
	}
	require.ElementsMatch(t, want, logged)
}

// writeInEveryWay returns the lines that the audit must log.
func (a *applications) writeInEveryWay(t *testing.T) []string {
	ctx := t.Context()
	a.web.ok(t, "put", "users/1", "secret")
	a.web.ok(t, "put", "other/1", "secret")
	a.web.ok(t, "get", "users/1")
	_, code := a.web.kring(t, nil, "put", "users/1", "secret", "--if-absent")
	require.NotEqual(t, exit.OK, code)
	_, code = a.web.kring(t, []byte(`{"key":"users/2","value":"secret"}`+"\n"), "import", "-")
	require.Equal(t, exit.OK, code)
	_, code = a.web.kring(t, []byte(`{"op":"check","key":"users/none","if_absent":true}`+"\n"+`{"op":"delete","key":"users/2"}`+"\n"), "txn", "--file", "-")
	require.Equal(t, exit.OK, code)
	backups := t.TempDir()
	a.root.ok(t, "backup", backups)
	a.web.ok(t, "del", "--prefix", "use")
	a.root.ok(t, "restore", backups, "--prefix", "users/")

	require.NoError(t, a.worker.MSet(ctx, "users/3\n", "secret", "other/3", "secret").Err())
	require.Error(t, a.worker.LPush(ctx, "users/3\n", "secret").Err())
	_, err := a.worker.TxPipelined(ctx, func(p redis.Pipeliner) error {
		p.Get(ctx, "users/1")
		return p.HSet(ctx, "users/4", "name", "secret").Err()
	})
	require.NoError(t, err)
	require.NoError(t, a.worker.Eval(ctx, "return redis.call('DEL', 'users/4')", []string{"users/declared"}).Err())
	require.NoError(t, a.worker.FlushDB(ctx).Err())

	_, err = a.direct.Put(ctx, []byte("users/5"), []byte("secret"))
	require.NoError(t, err)
	_, err = a.direct.Atomic(ctx, []client.Op{{Kind: client.OpDelete, Key: []byte("users/5")}, {Key: []byte("other/5"), Value: []byte("secret")}})
	require.NoError(t, err)
	return []string{
		"web PUT key=users/1 outcome=ok", "web PUT key=users/1 outcome=precondition_failed", "web put key=users/2 outcome=ok",
		"web delete key=users/2 outcome=ok", "web DELETE prefix=use outcome=ok", "dev restore key=users/1 outcome=ok",
		`worker mset key="users/3\n" outcome=ok`, `worker lpush key="users/3\n" outcome=wrongtype`, "worker hset key=users/4 outcome=ok",
		`worker "eval del" key=users/4 outcome=ok`, `worker flushdb prefix="" outcome=ok`,
		"direct put key=users/5 outcome=ok", "direct delete key=users/5 outcome=ok",
	}
}

// findTheLoad sends 50 Redis commands, which the gateway merges, for each request of the Go client.
func (a *applications) findTheLoad(t *testing.T) {
	ctx := t.Context()
	var v api.Busy
	await.Until(t, "kring busy shows the load", func() bool {
		for range 20 {
			_, err := a.worker.Pipelined(ctx, func(p redis.Pipeliner) error {
				for range 50 {
					p.Incr(ctx, "jobs:done")
				}
				return nil
			})
			require.NoError(t, err)
			_, err = a.direct.Put(ctx, []byte("video/1"), make([]byte, 100_000))
			require.NoError(t, err)
		}
		v = api.Busy{}
		require.NoError(t, json.Unmarshal([]byte(a.root.ok(t, "busy", "-o", "json")), &v))
		return len(v.Clients) >= 2 && len(v.Prefixes) >= 2 && len(v.Keys) > 0 &&
			v.Clients[0].Client == "token worker" && v.Clients[1].Client == "token direct" &&
			v.Clients[0].WritesPerSecond > 25*v.Clients[1].WritesPerSecond && v.Clients[1].BytesPerSecond > v.Clients[0].BytesPerSecond &&
			v.Prefixes[0].Prefix == "jobs:" && v.Prefixes[1].Prefix == "video/" && v.Keys[0].Key == "jobs:done"
	})
	require.InEpsilon(t, v.Clients[0].WritesPerSecond, v.Keys[0].WritesPerSecond, 0.1, "nodes do not count the merged commands again")
	require.Regexp(t, `(?s)CLIENT.*token worker.*PREFIX.*jobs:`, a.root.ok(t, "busy"))
	_, code := a.web.kring(t, nil, "busy")
	require.Equal(t, exit.Failed, code, "only administrators see names")
}
