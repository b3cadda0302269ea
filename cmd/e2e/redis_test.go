package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// redisClient returns a go-redis client that sends no command twice.
func redisClient(t *testing.T, address string, protocol, db int) *redis.Client {
	t.Helper()
	c := redis.NewClient(&redis.Options{Addr: address, Protocol: protocol, DB: db, MaxRetries: -1, ReadTimeout: time.Minute})
	t.Cleanup(func() { c.Close() })
	return c
}

// TestRedisClients uses two gateways with go-redis and redis-py, and then reads the same keys over REST and from a backup.
func TestRedisClients(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 2, Partitions: 16, Redis: true, RedisFlush: true})
	ctx, first, second := t.Context(), redisClient(t, f.redis[0], 3, 0), redisClient(t, f.redis[1], 2, 0)
	page := strings.Repeat("0123456789abcdef", 1024)

	runManual(t, redisClient(t, f.redis[0], 2, 5))
	messages := second.Subscribe(ctx, "news")
	defer messages.Close()
	_, err := messages.Receive(ctx)
	require.NoError(t, err)
	_, err = first.TxPipelined(ctx, func(p redis.Pipeliner) error {
		p.Set(ctx, "page", page, time.Hour)
		p.HSet(ctx, "user", "name", "Ada")
		p.SAdd(ctx, "tags", "a")
		p.ZAdd(ctx, "scores", redis.Z{Score: 1.5, Member: "a"})
		p.RPush(ctx, "queue", "a", "b")
		p.Publish(ctx, "news", "stored")
		return nil
	})
	require.NoError(t, err)
	message, err := messages.ReceiveMessage(ctx)
	require.NoError(t, err)
	require.Equal(t, "stored", message.Payload)

	sha := first.ScriptLoad(ctx, "return redis.call('strlen', KEYS[1])").Val()
	require.EqualValues(t, len(page), second.EvalSha(ctx, sha, []string{"page"}).Val())
	require.ErrorIs(t, first.Watch(ctx, func(tx *redis.Tx) error {
		require.NoError(t, second.Set(ctx, "absent", 1, 0).Err())
		require.NoError(t, second.Del(ctx, "absent").Err())
		_, err := tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Del(ctx, "page").Err() })
		return err
	}, "absent"), redis.TxFailedErr)

	// Each expiry counts once, although three replicas apply it.
	require.NoError(t, first.Set(ctx, "brief", 1, time.Millisecond).Err())
	await.Until(t, "INFO to count the expiry", func() bool { return second.InfoMap(ctx, "stats").Item("Stats", "expired_keys") != "0" })
	require.Equal(t, "1", second.InfoMap(ctx, "stats").Item("Stats", "expired_keys"))

	t.Run("redis-py", func(t *testing.T) { runRedisPy(t, f.redis) })

	answer, err := http.Get(f.bases[1] + "/v1/kv/user")
	require.NoError(t, err)
	body, err := io.ReadAll(answer.Body)
	require.NoError(t, err)
	require.Equal(t, "application/vnd.kring.hash *2\r\n$4\r\nname\r\n$3\r\nAda\r\n", answer.Header.Get("Content-Type")+" "+string(body))

	backup, export := t.TempDir(), filepath.Join(t.TempDir(), "keys.ndjson")
	for _, way := range [][2][]string{{{"backup", backup}, {"restore", backup, "--overwrite"}}, {{"export", "--file", export}, {"import", export}}} {
		code, out := f.kring(t, way[0]...)
		require.Zero(t, code, out)
		require.NoError(t, first.FlushAll(ctx).Err())
		require.NoError(t, first.ScriptFlush(ctx).Err())
		require.Zero(t, second.Exists(ctx, "user").Val())
		code, out = f.kring(t, way[1]...)
		require.Zero(t, code, out)
		requireRedisKeys(ctx, t, second, page)
	}
}

// runManual runs the example of a queue from the manual.
func runManual(t *testing.T, c *redis.Client) {
	t.Helper()
	example := blocks(t, "docs/redis.md", "console")[1]
	require.Contains(t, example, "blmove")
	for step := range strings.SplitSeq(strings.TrimPrefix(example, "$ redis-cli "), "$ redis-cli ") {
		command, want, _ := strings.Cut(strings.TrimSpace(step), "\n")
		var args []any
		for word := range strings.FieldsSeq(command) {
			args = append(args, strings.Trim(word, "'"))
		}
		got, err := c.Do(t.Context(), args...).Result()
		require.NoError(t, err)
		require.Equal(t, strings.Trim(strings.TrimPrefix(want, "(integer) "), `"`), fmt.Sprint(got), command)
	}
}

func requireRedisKeys(ctx context.Context, t *testing.T, c *redis.Client, page string) {
	t.Helper()
	require.Equal(t, page, c.Get(ctx, "page").Val())
	require.Positive(t, c.TTL(ctx, "page").Val())
	require.Equal(t, map[string]string{"name": "Ada"}, c.HGetAll(ctx, "user").Val())
	require.Equal(t, []string{"a"}, c.SMembers(ctx, "tags").Val())
	require.Equal(t, 1.5, c.ZScore(ctx, "scores", "a").Val())
	require.Equal(t, []string{"a", "b"}, c.LRange(ctx, "queue", 0, -1).Val())
}

func runRedisPy(t *testing.T, addresses []string) {
	out, err := exec.CommandContext(t.Context(), pythonWithRedis(t), append([]string{"testdata/redis_py.py"}, addresses...)...).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func pythonWithRedis(t *testing.T) string {
	for _, python := range []string{"python3", "/usr/bin/python3"} { // Debian's python3-redis serves only the second
		if exec.Command(python, "-c", "import redis").Run() == nil {
			return python
		}
	}
	require.NotEqual(t, "required", os.Getenv("KRING_TEST_REDIS"), "Python has no package redis")
	t.Skip("needs Python with the package redis")
	return ""
}
