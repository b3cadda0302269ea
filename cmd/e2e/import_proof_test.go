package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/testkit/await"
)

// This file has the parts of TestImportFromRedis in which the source is stale, has a wrong clock, or changes.

// interfere returns the URL of a relay that runs a write ahead of a command of the import, at most so many times.
func (s *source) interfere(t *testing.T, command string, times int32, write ...any) string {
	t.Helper()
	var seen atomic.Int32
	return "redis://" + s.relay(t, func(sent []byte) {
		if bytes.Contains(sent, []byte("\n"+command+"\r")) && seen.Add(1) <= times {
			if err := s.Do(t.Context(), write...).Err(); !errors.Is(err, redis.Nil) {
				assert.NoError(t, err)
			}
		}
	})
}

func (s *source) awaitInfo(t *testing.T, text string) {
	t.Helper()
	await.Until(t, "INFO to have "+text, func() bool { return strings.Contains(s.Info(t.Context()).Val(), text) })
}

func importFromUnknownEndpoints(t *testing.T, i *importing) {
	s := startSource(t, "--cluster-enabled", "yes", "--cluster-port", portOf(t, loopbackAddress(t)), "--cluster-require-full-coverage", "no")
	send(t, s, "cluster addslotsrange 0 16383")
	await.Until(t, "the Redis Cluster", func() bool { return s.Set(t.Context(), "a", 1, 0).Err() == nil })
	for _, preferred := range []string{"unknown-endpoint", "hostname", "ip"} {
		send(t, s, "config set cluster-preferred-endpoint-type "+preferred, "set a "+preferred)
		i.expect(t, exit.OK, s.url())
		i.requireStrings(t, map[string]string{"a": preferred})
	}
	send(t, s, "cluster delslots 0 1")
	requireContains(t, i.expect(t, exit.Failed, s.url(), "--compare"), "2 slots of the Redis Cluster")
}

func importFromReplicas(t *testing.T, i *importing) {
	primary := startSource(t, "--repl-diskless-sync-delay", "0")
	send(t, primary, "set a 1")
	follow := func(s *source) *source {
		replica := startSource(t, "--repl-diskless-sync-delay", "0", "--replicaof", "127.0.0.1", portOf(t, s.address))
		replica.awaitInfo(t, "master_link_status:up")
		return replica
	}
	middle := follow(primary)
	last := follow(middle)
	i.expect(t, exit.OK, last.url())
	requireContains(t, i.expect(t, exit.OK, last.url(), "--compare"), "are equal: 1 key")

	t.Log("a replica does not notice that the server above it is frozen")
	pid, err := strconv.Atoi(middle.InfoMap(t.Context(), "server").Item("Server", "process_id"))
	require.NoError(t, err)
	pauseProcess(t, pid)
	out := i.expect(t, exit.Failed, last.url(), "--compare", "--timeout", "1s")
	require.NoError(t, syscall.Kill(pid, syscall.SIGCONT))
	requireContains(t, out, "does not confirm")

	t.Log("the last replica keeps its link when the middle one loses its own")
	send(t, primary, "config set requirepass new", "client kill type replica", "set a 2")
	middle.awaitInfo(t, "master_link_status:down")
	for _, args := range [][]string{{middle.url()}, {middle.url(), "--dry-run"}, {middle.url(), "--compare"}, {last.url(), "--compare"}} {
		requireContains(t, i.expect(t, exit.Failed, args...), "without a link to its primary "+primary.address)
	}
	send(t, middle, "replicaof no one")
	i.expect(t, exit.OK, middle.url(), "--compare")
}

func importFromSentinel(t *testing.T, i *importing) {
	s, address, config := startSource(t), loopbackAddress(t), filepath.Join(t.TempDir(), "sentinel.conf")
	text := fmt.Sprintf("bind 127.0.0.1\nport %s\nsentinel monitor shop 127.0.0.1 %s 1\n", portOf(t, address), portOf(t, s.address))
	require.NoError(t, os.WriteFile(config, []byte(text), 0o600))
	serveProgram(t, address, "redis-server", config, "--sentinel")
	send(t, s, "set a 1")
	requireContains(t, i.expect(t, exit.Failed, "redis://"+address+"/2"), "it is a Sentinel", s.address+` for "shop"`)
	i.expect(t, exit.OK, s.url())
	i.expect(t, exit.OK, s.url(), "--compare")
}

// shiftedConn moves the times in the answers of a server. Each answer must arrive in one piece.
type shiftedConn struct {
	net.Conn
	by time.Duration
}

var unixTimes = regexp.MustCompile(`:\d{13}(\d{3})?\r`) // milliseconds or microseconds

func (c shiftedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	copy(p, unixTimes.ReplaceAllFunc(p[:n], func(text []byte) []byte {
		digits, by := string(text[1:len(text)-1]), c.by.Milliseconds()
		if len(digits) > 13 {
			by = c.by.Microseconds()
		}
		number, _ := strconv.ParseInt(digits, 10, 64) // it has only digits
		return fmt.Appendf(nil, ":%d\r", number+by)
	}))
	return n, err
}

func importWithWrongClock(t *testing.T, i *importing) {
	s := startSource(t)
	send(t, s, "set session 1 ex 3000", "xadd stream 1-1 a 1", "expire stream 3000")
	for by, text := range map[time.Duration]string{-time.Hour: "1h0m0s behind", time.Hour: "1h0m0s ahead of"} {
		url := "redis://" + s.relayThrough(t, func([]byte) {}, func(server net.Conn) net.Conn { return shiftedConn{server, by} })
		requireContains(t, i.expect(t, exit.OK, url), text)
		for _, key := range []string{"session", "stream"} {
			require.InDelta(t, s.PExpireTime(t.Context(), key).Val().Seconds(), i.database(t, 0).PExpireTime(t.Context(), key).Val().Seconds(), 60)
		}
		send(t, i.database(t, 0), "del session")
		requireContains(t, i.expect(t, exit.Failed, url, "--compare"), `only in the source: key "session"`)
	}
}

// importNoTornKey changes a key between two commands that read it. After a few changes, the copy has its last state. If the changes
// never end, the import names the key.
func importNoTornKey(t *testing.T, i *importing) {
	s := startSource(t)
	fillCollections(t, s, "", 1100, 1100)
	sendEach(t, s, 6, func(n int) string { return fmt.Sprint("rpush list ", n, strings.Repeat("x", 100_000)) }) // a try that fails has sent parts
	send(t, s, "acl setuser reader on >secret ~* +@read +@connection +info +function|list")
	for _, test := range []struct {
		key, command string
		write        []any
	}{
		{"list", "lrange", []any{"lmove", "list", "list", "left", "right"}},
		{"hash", "hscan", []any{"eval", "for i = 0, 1099 do redis.call('hset', 'hash', 'f\xff' .. i, redis.call('time')[2]) end", 0}},
		{"zset", "zscan", []any{"zincrby", "zset", 1, "m00000000000000000002"}},
		{"stream", "xrange", []any{"xclaim", "stream", "workers", "ann", 0, "2-0"}}, // WATCH misses it
	} {
		for _, user := range []string{"", "reader:secret@"} { // the reader may not use transactions
			run := func(code int, times int32) string {
				send(t, i.database(t, 0), "flushall")
				url := strings.Replace(s.interfere(t, test.command, times, test.write...), "//", "//"+user, 1)
				return i.expect(t, code, url, "--skip-unfit")
			}
			requireContains(t, run(exit.Failed, 3), "the source has changed")
			requireSame(t, contents(t, s.Client), contents(t, i.database(t, 0)))
			requireContains(t, run(exit.Failed, 1000), fmt.Sprintf("cannot be read: key %q", test.key), "the copy lacks 1 key")
			require.Zero(t, i.database(t, 0).Exists(t.Context(), test.key).Val())
			require.EqualValues(t, 1100, i.database(t, 0).SCard(t.Context(), "set").Val())
		}
	}
	rotate := []any{"lmove", "list", "list", "left", "right"}
	requireContains(t, i.expect(t, exit.Failed, s.interfere(t, "lrange", 1, rotate...), "--compare"), "has changed during the comparison")
}

// importFromFullSource: a server without free memory refuses the commands of a transaction.
func importFromFullSource(t *testing.T, i *importing) {
	s := startSource(t)
	fillStrings(t, s, 20)
	fillCollections(t, s, "", 1100, 8)
	send(t, s, "config set maxmemory 1")
	i.expect(t, exit.OK, s.url())
	i.expect(t, exit.OK, s.url(), "--compare")
	requireSame(t, contents(t, s.Client), contents(t, i.database(t, 0)))
}

// compareBesideWriter writes a key of database 0 while the comparison reads database 1.
func compareBesideWriter(t *testing.T, i *importing) {
	s := startSource(t)
	send(t, s, "set balance 100")
	send(t, redisClient(t, s.address, 2, 1), "sadd later 1")
	i.expect(t, exit.OK, s.url())
	during := func(commands ...string) string {
		var done atomic.Bool
		return "redis://" + s.relay(t, func(sent []byte) {
			if bytes.Contains(sent, []byte("smembers")) && !done.Swap(true) {
				send(t, s, commands...)
			}
		})
	}
	requireContains(t, i.expect(t, exit.OK, during("save"), "--compare"), "source again", "are equal: 2 keys")
	requireContains(t, i.expect(t, exit.Failed, during("set balance 100"), "--compare"), "has changed during the comparison")
	out := i.expect(t, exit.Failed, during("set balance 250", "save"), "--compare")
	requireContains(t, out, `changed in the source: key "balance"`)
	require.NotContains(t, out, "are equal")
}

func importMatching(t *testing.T, i *importing) {
	s := startSource(t, "--databases", "17")
	send(t, s, "mset shop:1 a shop:2 b cart:1 c blog:1 d", "set blog:video "+strings.Repeat("x", 1<<20+1), "sadd shop:set 1")
	send(t, redisClient(t, s.address, 2, 16), "set blog:2 e")
	send(t, i.database(t, 0), "set other 1")
	requireContains(t, i.follow(t, "--match", "10.0.0.5:6379", s.address), "are equal: 4 keys")
	require.Equal(t, []string{"cart:1", "other", "shop:1", "shop:2", "shop:set"}, slices.Sorted(maps.Keys(contents(t, i.database(t, 0)))))

	t.Log("only the writes of the selected application count")
	i.expect(t, exit.OK, s.interfere(t, "scan", 1000, "incr", "blog:views"), "--match", "s*", "--match", "shop:?", "--compare")
	requireContains(t, i.expect(t, exit.Failed, s.interfere(t, "scan", 1000, "append", "shop:1", "x"), "--match", "shop:*", "--compare"),
		`changed in the source: key "shop:1"`)
	requireContains(t, i.expect(t, exit.Failed, s.url(), "--match", "blog:?"), `key "blog:2" in database 16`)
	for _, flag := range []string{"--skip-unfit", "--dry-run", "--compare"} {
		requireContains(t, i.expect(t, exit.Failed, s.url(), "--match", "shop", flag), "no key of the source matches")
	}
}
