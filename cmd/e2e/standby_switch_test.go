package e2e

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestClientsFollowASwitch checks what clients and balancers learn during a planned switch. If HAProxy is installed, they go through
// the configuration of docs/reference/standby.md.
func TestClientsFollowASwitch(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	request := local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 2, Partitions: 4, Redis: true}
	p, ctx := startStandbyPair(t, startInProcess(t, request), startInProcess(t, request)), t.Context()
	p.source.fill(t, 500)
	p.sync(t)
	requireScanEndsAcrossGateways(t, p.standby.redis, 500)
	requireWritable(t, p.source.fixture, true)
	requireWritable(t, p.standby.fixture, false)
	web, port := balance(t, p)

	pay := func(base, key string) (int, string) {
		return answerOf(t, http.MethodPost, base+"/v1/kv/paid?incr=10", key)
	}
	await.Until(t, "the balancer has found the source", func() bool { status, _ := pay(web, "order-1"); return status == http.StatusOK })
	await.Until(t, "the same for Redis's port", func() bool { return port.Set(ctx, "at", "source", 0).Err() == nil })
	await.Until(t, "the source watches its continuous backup", func() bool { return strings.Contains(p.source.ok(t, "status"), "saved up to") })
	p.source.ok(t, "readonly", "on")
	requireWritable(t, p.source.fixture, false)
	status, sum := pay(p.source.bases[0], "order-1")
	require.Equal(t, []any{http.StatusOK, "10"}, []any{status, sum}, "the repeat of an applied write")
	status, _ = pay(p.source.bases[0], "order-2")
	require.Equal(t, http.StatusConflict, status)

	require.Contains(t, p.standby.ok(t, "restore", p.target, "--promote", "--fail-on-gap"), "no write is lost")
	requireWritable(t, p.standby.fixture, true)
	if web == p.source.bases[0] {
		web, port = p.standby.bases[0], redisOf(t, p.standby.fixture)
	}
	await.Until(t, "the balancer has found the standby", func() bool { _, sum := pay(web, "order-2"); return sum == "20" })
	await.Until(t, "the same for Redis's port", func() bool { return port.Set(ctx, "at", "standby", 0).Err() == nil })
	require.Equal(t, "standby", redisOf(t, p.standby.fixture).Get(ctx, "at").Val())
}

// answerOf returns the status and the body of an answer; 0: there was none.
func answerOf(t *testing.T, method, url, idempotencyKey string) (int, string) {
	req, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	require.NoError(t, err)
	if idempotencyKey != "" {
		req.Header.Set("Idempotency-Key", idempotencyKey)
	}
	resp, err := allCallsHTTP.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, strings.TrimSpace(string(body))
}

func requireWritable(t *testing.T, f *fixture, want bool) {
	t.Helper()
	c := redisOf(t, f)
	await.Until(t, "the gateway names its role", func() bool {
		status, _ := answerOf(t, http.MethodGet, f.bases[0]+"/writablez", "")
		return (status == http.StatusOK) == want && strings.Contains(c.Info(t.Context(), "replication").Val(), "role:master") == want
	})
}

func requireScanEndsAcrossGateways(t *testing.T, addresses []string, want int) {
	seen := map[string]bool{}
	for cursor, calls := uint64(0), 0; calls == 0 || cursor != 0; calls++ {
		require.Less(t, calls, want, "the scan does not end")
		c := redis.NewClient(&redis.Options{Addr: addresses[calls%len(addresses)], ReadTimeout: callWithin})
		keys, next, err := c.Scan(t.Context(), cursor, "users/*", 100).Result()
		require.NoError(t, err)
		require.NoError(t, c.Close())
		for _, key := range keys {
			seen[key] = true
		}
		cursor = next
	}
	require.Len(t, seen, want)
}

// balance starts HAProxy in front of both clusters. Without that program, it returns the source.
func balance(t *testing.T, p *standbyPair) (base string, _ *redis.Client) {
	if _, err := exec.LookPath("haproxy"); err != nil {
		t.Log("haproxy is not in PATH, so the test changes the address itself")
		return p.source.bases[0], redisOf(t, p.source.fixture)
	}
	web, port, file := loopbackAddress(t), loopbackAddress(t), filepath.Join(t.TempDir(), "haproxy.cfg")
	host := func(o *operated) string { return strings.TrimPrefix(o.bases[0], "http://") }
	config := strings.NewReplacer(
		"eu.example.com:8080", host(p.source), "us.example.com:8080", host(p.standby), "bind :8080", "bind "+web,
		"eu.example.com:6379", p.source.redis[0], "us.example.com:6379", p.standby.redis[0], "bind :6379", "bind "+port,
	).Replace(blocks(t, "docs/reference/standby.md", "haproxy")[0])
	require.NotContains(t, config, "example.com")
	require.NotContains(t, config, "bind :")
	require.NoError(t, os.WriteFile(file, []byte(config), 0o600))
	serveProgram(t, web, "haproxy", "-db", "-f", file)
	return "http://" + web, redisOf(t, &fixture{redis: []string{port}})
}
