package e2e

import (
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"math"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
)

// This file has the sources of imports, and a comparison that shares no code with kring import.

// source is a running redis-server. The tests take the one in PATH, so they also run with newer releases and with Valkey.
type source struct {
	*redis.Client
	address, dir string
	args         []string
	kill         func()
}

func needRedisServer(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("redis-server"); err != nil {
		require.NotEqual(t, "required", os.Getenv("KRING_TEST_REDIS"), err)
		t.Skip("needs redis-server 7.0 or later")
	}
}

func startSource(t *testing.T, args ...string) *source {
	t.Helper()
	s := &source{address: loopbackAddress(t), dir: t.TempDir()}
	s.args = append([]string{"--bind", "127.0.0.1", "--port", portOf(t, s.address), "--dir", s.dir, "--save", ""}, args...)
	s.Client = redisClient(t, s.address, 2, 0)
	s.start(t)
	return s
}

func portOf(t *testing.T, address string) string {
	t.Helper()
	_, port, err := net.SplitHostPort(address)
	require.NoError(t, err)
	return port
}

func (s *source) start(t *testing.T) {
	t.Helper()
	_, s.kill = serveProgram(t, s.address, "redis-server", s.args...)
	await.Until(t, "redis-server to answer", func() bool { return s.Ping(t.Context()).Err() == nil })
}

func (s *source) url() string { return "redis://" + s.address }

// relay returns another address of the source. It calls before ahead of all bytes that a client sends there.
func (s *source) relay(t *testing.T, before func(sent []byte)) string {
	t.Helper()
	return s.relayThrough(t, before, func(server net.Conn) net.Conn { return server })
}

// relayThrough is relay, but it reads the answers from the result of wrap.
func (s *source) relayThrough(t *testing.T, before func(sent []byte), wrap func(server net.Conn) net.Conn) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, listener.Close()) })
	serve := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", s.address)
		if err != nil {
			return // the client sees it
		}
		defer server.Close()
		go func() { _, _ = io.Copy(client, wrap(server)) }() // ends with the connections
		for buffer := make([]byte, 1<<16); err == nil; {
			var n int
			if n, err = client.Read(buffer); err == nil {
				before(buffer[:n])
				_, err = server.Write(buffer[:n])
			}
		}
	}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go serve(client)
		}
	}()
	return listener.Addr().String()
}

// send runs commands whose arguments have no spaces.
func send(t *testing.T, c redis.Cmdable, commands ...string) {
	t.Helper()
	p := c.Pipeline()
	for _, command := range commands {
		var args []any
		for word := range strings.SplitSeq(command, " ") {
			args = append(args, word)
		}
		p.Do(t.Context(), args...)
	}
	_, err := p.Exec(t.Context())
	require.NoError(t, err)
}

// sendEach runs n commands.
func sendEach(t *testing.T, c redis.Cmdable, n int, command func(i int) string) {
	t.Helper()
	const batch = 5000
	for first := 0; first < n; first += batch {
		var commands []string
		for i := first; i < min(first+batch, n); i++ {
			commands = append(commands, command(i))
		}
		send(t, c, commands...)
	}
}

// fillStrings stores n strings of 128 bytes. Each tenth has a TTL, and each hundredth a binary key.
func fillStrings(t *testing.T, c redis.Cmdable, n int) {
	t.Helper()
	sendEach(t, c, n, func(i int) string {
		switch {
		case i%100 == 1:
			return fmt.Sprintf("set s:\xff\x00%d \xfe%0127d", i, i)
		case i%10 == 0:
			return fmt.Sprintf("set s:%d %0128d px %d", i, i, 86_400_000+i)
		}
		return fmt.Sprintf("set s:%d %0128d", i, i)
	})
}

// fillCollections stores a hash of so many fields, and one collection of each other type with so many elements.
func fillCollections(t *testing.T, c redis.Cmdable, prefix string, fields, elements int) {
	t.Helper()
	sendEach(t, c, fields, func(i int) string { return fmt.Sprintf("hset %shash f\xff%d %0100d", prefix, i, i) })
	sendEach(t, c, elements, func(i int) string { return fmt.Sprintf("sadd %sset %020d", prefix, i) })
	sendEach(t, c, elements, func(i int) string { return fmt.Sprintf("zadd %szset %v m%020d", prefix, float64(i%1000-500)/3, i) })
	sendEach(t, c, elements, func(i int) string { return fmt.Sprintf("rpush %slist %020d", prefix, i%7) })
	sendEach(t, c, elements, func(i int) string { return fmt.Sprintf("xadd %sstream %d-%d n %d z \xff", prefix, 1+i/2, i%2, i) })
	stream := prefix + "stream"
	send(t, c,
		"xgroup create "+stream+" workers 0", "xgroup create "+stream+" idle $", "xgroup createconsumer "+stream+" idle nobody",
		fmt.Sprintf("xreadgroup group workers ann count %d streams %s >", elements/2, stream),
		"xreadgroup group workers bob count 2 streams "+stream+" >", "xack "+stream+" workers 1-0",
		"xclaim "+stream+" workers bob 0 1-1 retrycount 7", "xdel "+stream+" 1-0",
		"pexpire "+prefix+"zset 86400000", "pexpire "+stream+" 86400001")
}

// fillOddities stores the values that a copy most easily changes.
func fillOddities(t *testing.T, c redis.Cmdable) {
	t.Helper()
	send(t, c, "set empty ", "set number 12", "set \x00\xff\r\n \"\\\x00\xc3", "setbit bits 70000 1", "pfadd visitors a b c",
		`set json {"content_type":"application/vnd.kring.part"}`, "set largest "+strings.Repeat("\x01", 1<<20),
		"hset record  empty name  photo "+strings.Repeat("p", 100_000), "rpush wide "+strings.Repeat("a", 1<<20)+" "+strings.Repeat("b", 1<<20),
		"zadd scores -inf low inf high 0.1 tenth 1e300 huge 5e-324 tiny 9007199254740993 exact 0 ", "sadd numbers 3 1 2",
		"geoadd places 13.361389 38.115556 Palermo", "xgroup create unused readers $ mkstream",
		"xadd drained 5-5 a 1", "xdel drained 5-5")
}

// contents describes each key of a database, by asking Redis's commands.
func contents(t *testing.T, c *redis.Client) map[string]string {
	t.Helper()
	ctx, all := t.Context(), map[string]string{}
	for cursor, begun := uint64(0), false; cursor != 0 || !begun; begun = true {
		keys, next, err := c.Scan(ctx, cursor, "", 1000).Result()
		require.NoError(t, err)
		p := c.Pipeline()
		for _, key := range keys {
			p.Get(ctx, key)
			p.Do(ctx, "pexpiretime", key)
		}
		answers, _ := p.Exec(ctx) // GET fails for a collection
		for i, key := range keys {
			value, err := answers[2*i].(*redis.StringCmd).Result()
			if redis.HasErrorPrefix(err, "WRONGTYPE") {
				value, err = collectionText(t, c, key), nil
			}
			require.NoError(t, err)
			expires, err := answers[2*i+1].(*redis.Cmd).Int64()
			require.NoError(t, err)
			all[key] = fmt.Sprintf("%.20q, %d bytes, %.8x, expires %d", value, len(value), sha256.Sum256([]byte(value)), expires)
		}
		cursor = next
	}
	return all
}

func collectionText(t *testing.T, c *redis.Client, key string) string {
	t.Helper()
	const piece = 1000
	ctx, kind := t.Context(), c.Type(t.Context(), key).Val()
	var texts []string
	switch kind {
	case "hash", "set":
		scan := map[string]*redis.ScanCmd{"hash": c.HScan(ctx, key, 0, "", piece), "set": c.SScan(ctx, key, 0, "", piece)}[kind].Iterator()
		words := map[string]int{"hash": 2, "set": 1}[kind]
		for element := range slices.Chunk(slices.Collect(scan.Vals(ctx)), words) {
			texts = append(texts, strings.Join(element, "="))
		}
		require.NoError(t, scan.Err())
		slices.Sort(texts)
	case "zset":
		for from := int64(0); from == int64(len(texts)); from += piece {
			members, err := c.ZRangeWithScores(ctx, key, from, from+piece-1).Result()
			require.NoError(t, err)
			for _, m := range members {
				texts = append(texts, fmt.Sprint(m.Member, "=", math.Float64bits(m.Score)))
			}
		}
	case "list":
		for from := int64(0); from == int64(len(texts)); from += piece {
			elements, err := c.LRange(ctx, key, from, from+piece-1).Result()
			require.NoError(t, err)
			texts = append(texts, elements...)
		}
	default:
		texts = streamTexts(t, c, key)
	}
	return kind + " " + strings.Join(texts, "\n")
}

func streamTexts(t *testing.T, c *redis.Client, key string) (texts []string) {
	t.Helper()
	list := func(args ...any) []any {
		answer, err := c.Do(t.Context(), args...).Slice()
		require.NoError(t, err)
		return answer
	}
	add := func(pairs any, names ...any) {
		for pair := range slices.Chunk(pairs.([]any), 2) {
			if slices.Contains(names, pair[0]) {
				texts = append(texts, fmt.Sprint(pair))
			}
		}
	}
	add(list("xinfo", "stream", key), "length", "last-generated-id", "max-deleted-entry-id", "entries-added")
	for entries := list("xrange", key, "-", "+", "count", 1000); len(entries) > 0; {
		texts = append(texts, fmt.Sprint(entries))
		entries = list("xrange", key, fmt.Sprint("(", entries[len(entries)-1].([]any)[0]), "+", "count", 1000)
	}
	for _, group := range list("xinfo", "groups", key) {
		add(group, "name", "consumers", "pending", "last-delivered-id", "entries-read")
		name := group.([]any)[1]
		for _, consumer := range list("xinfo", "consumers", key, name) {
			add(consumer, "name", "pending")
		}
		for _, pending := range list("xpending", key, name, "-", "+", 1_000_000) {
			texts = append(texts, fmt.Sprint(slices.Delete(pending.([]any), 2, 3))) // without the idle time
		}
	}
	return texts
}

// requireSame names the first key that differs. A difference of whole maps would take minutes.
func requireSame(t *testing.T, want, got map[string]string) {
	t.Helper()
	require.NotEmpty(t, want)
	for _, key := range slices.Sorted(maps.Keys(want)) {
		if want[key] != got[key] {
			require.Equal(t, want[key], got[key], "key %q", key)
		}
	}
	require.Equal(t, len(want), len(got), "keys")
}

// requireIdle checks that a pending entry has kept the time of its delivery.
func requireIdle(t *testing.T, c *redis.Client, stream string, least time.Duration) {
	t.Helper()
	pending, err := c.XPendingExt(t.Context(), &redis.XPendingExtArgs{Stream: stream, Group: "workers", Idle: least, Start: "-", End: "+", Count: 2}).Result()
	require.NoError(t, err)
	require.Len(t, pending, 1)
}
