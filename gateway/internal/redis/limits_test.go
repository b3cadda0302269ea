package redis

import (
	"bufio"
	"context"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/internal/testkit/virtual"
	"github.com/kringdb/kring/ring/client"
)

func TestLimitsOfKeysAndValues(t *testing.T) {
	d := open(t, newMemory(), func(c *core.Config, _ *Config) { c.MaxValueBytes = 100 })
	p, long, tooLong := d.dial(), strings.Repeat("x", 60), strings.Repeat("x", 101)
	p.requireAnswer("-LIMIT the key is empty…", p.do("set", "", "v"))
	p.requireAnswer("-LIMIT the key has 4097 bytes…", p.do("get", strings.Repeat("k", 4097)))
	p.expect("get .redis/1/k => -LIMIT keys that begin with .redis/ are reserved…",
		"hset h a "+long+" => :1", "hset h b "+tooLong+" => -LIMIT an element has…", "hkeys h => *[$a]",
		"setrange s 100 x => -LIMIT string exceeds maximum allowed size…",
		"publish c "+long+" => -LIMIT the message has…", "srandmember h -9999999999 => -WRONGTYPE…", "hrandfield h -9999999999 => -LIMIT value is out of range…")
	p.expect("multi => +OK", "set first 1 => +QUEUED", "publish c "+long+" => +QUEUED",
		"exec => -LIMIT the message has…", "exists first => :0")

	const script = "redis.call('set', 'first', 1) return redis.CALL('publish', 'c', ARGV[1]) and 'went on'"
	p.requireAnswer("-LIMIT the message has…", p.do("eval", strings.Replace(script, "CALL", "call", 1), "0", long))
	p.expect("exists first => :0")
	require.Equal(t, "$went on", p.do("eval", strings.Replace(script, "CALL", "pcall", 1), "0", long))
	p.expect("exists first => :1")
}

func TestLimitsOfATransaction(t *testing.T) {
	slowtest.Mark(t)
	newest := open(t, newMemory(), func(c *core.Config, _ *Config) { c.MaxValueBytes = 100 }).dial()
	require.Equal(t, "+OK", newest.do(numbered("mset", client.MaxAtomicOps, "k#", "v")...))
	newest.requireAnswer("-LIMIT a command, MULTI or script may use at most 10000 keys…", newest.do(numbered("mset", 10_001, "k#", "v")...))
	newest.requireAnswer("-LIMIT an element has 101 bytes…", newest.do("rpush", "l", strings.Repeat("x", 101)))

	d := open(t, newMemory())
	p, large := d.dial(), strings.Repeat("x", 1<<20)
	p.requireAnswer("-LIMIT a command, MULTI or script may use at most 100000 keys…",
		p.do("eval", "for i = 1, 100001 do redis.call('set', i, i) end", "0"))
	p.requireAnswer("-LIMIT a command, MULTI or script may use at most 10000 keys…",
		p.do(numbered("watch", 10_001, "k#")...))
	p.requireAnswer("-LIMIT a command, MULTI or script may write at most 16 MiB…", p.do(numbered("mset", 17, "k#", large)...))
	p.expect("dbsize => :0")

	// These run in pieces, and a pipeline of any size runs in several attempts.
	var sets [][]string
	for key := range slices.Chunk(numbered("", 12_000, "k#", "#"), 2) {
		sets = append(sets, []string{"set", key[0], key[1]})
	}
	for _, key := range numbered("", 70, "large#") {
		sets = append(sets, []string{"set", key, large})
	}
	p.send(sets...)
	for range sets {
		require.Equal(t, "+OK", p.read().String())
	}
	require.Equal(t, "*["+strings.Join(numbered("", 12_000, "$#"), " ")+"]", p.do(numbered("mget", 12_000, "k#")...))
	require.Len(t, p.do(numbered("mget", 20, "large#")...), len("*[]")+20*len("$"+large)+19)
	p.requireAnswer("-LIMIT the answer would have more than 64 MiB…", p.do(numbered("mget", 70, "large#")...))
	p.requireAnswer("-LIMIT the answer would have more than 64 MiB…", p.do(numbered("mget", 70, "large0")...))
	require.Equal(t, ":12000", p.do(numbered("del", 13_000, "k#")...))
	require.EqualValues(t, 3, testutil.ToFloat64(d.metrics.splitCommands))
}

func TestLimitsOfAConnection(t *testing.T) {
	d := open(t, newMemory(), func(c *core.Config, _ *Config) { c.MaxBodyBytes = 4 << 20 })
	p, large := d.dial(), strings.Repeat("x", 1<<20)
	p.requireAnswer("-LIMIT the command has more than 4 MiB…", p.do(numbered("mset", 5, "k#", large)...))
	p.expect("multi => +OK")
	for range 3 {
		require.Equal(t, "+QUEUED", p.do("set", "k", large))
	}
	other := d.dial()
	var sending sync.WaitGroup
	sending.Go(func() { other.send([]string{"mset", "i", large, "j", large}) })
	await.Until(t, "the command to wait for memory", func() bool { return d.BodyMemory.Stats().Waiting == 1 })
	p.requireAnswer("-LIMIT the MULTI has more than 4 MiB…", p.do("set", "k", large))
	sending.Wait()
	require.Equal(t, "+OK", other.read().String(), "the refused MULTI has returned its memory")
	p.expect("exec => -EXECABORT…", "exists k => :0")

	for input, want := range map[string]string{
		"*1\r\n$999999999999\r\n":        "-ERR Protocol error: invalid bulk length\r\n",
		strings.Repeat("x", 100<<10):     "-ERR Protocol error: too big inline request\r\n",
		"POST / HTTP/1.1\r\nset k v\r\n": "",
	} {
		p := d.dial()
		_, err := io.WriteString(p, input)
		require.NoError(t, err)
		got, err := io.ReadAll(p)
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	}
	p.expect("exists k => :0")
}

// TestClientThatReadsLate sends more than the sockets hold in both directions before it reads, as redis-py's pipelines do.
func TestClientThatReadsLate(t *testing.T) {
	p, text := open(t, newMemory()).dial(), strings.Repeat("x", 16<<10)
	const count = 2000
	p.send(slices.Repeat([][]string{{"echo", text}}, count)...)
	for range count {
		require.Len(t, p.read().text, len(text))
	}
}

func TestIncompleteCommandHoldsNoOtherBack(t *testing.T) {
	p := open(t, newMemory()).dial()
	for _, step := range [][2]string{{"PING\r\n*2\r\n$4\r\nECHO\r\n$5\r\nhe", "+PONG"}, {"llo\r\n", "$hello"}} {
		_, err := io.WriteString(p, step[0])
		require.NoError(t, err)
		require.Equal(t, step[1], p.read().String())
	}
}

func TestStoppedScriptWritesNothing(t *testing.T) {
	p := open(t, newMemory()).dial()
	p.send([]string{"set", "before", "1"}, []string{"eval", "redis.call('set', 'k', 1) pcall(string.rep, 'x', 1e9)", "0"}, []string{"mget", "before", "k"})
	for _, want := range []string{"+OK", "-LIMIT the script allocated more than 64 MiB…", "*[$1 $nil]"} {
		p.requireAnswer(want, p.read().String())
	}
}

func TestConnectionsLeaveSlotsForREST(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		d := open(t, newMemory(), func(c *core.Config, own *Config) { c.MaxConnections, own.commandTimeout = 8, 50*time.Millisecond })
		var last *peer
		for range 7 {
			last = d.dial()
			last.expect("ping => +PONG")
		}
		surplus := d.dial()
		surplus.expect("ping => -ERR max number of clients reached")
		surplus.requireClosed()
		require.Equal(t, "1", last.info("stats")["rejected_connections"])
	})
}

// TestRefusalsOfKringBeginWithLimit has the refusals that no other test reaches. phpredis hides an error that begins with ERR.
func TestRefusalsOfKringBeginWithLimit(t *testing.T) {
	p, long := open(t, newMemory()).dial(), strings.Repeat("x", 300<<10)
	for _, args := range [][]string{
		{"eval", "--" + long, "0"}, {"script", "load", "--" + long}, {"keys", long}, {"subscribe", long}, {"publish", long, "m"},
		{"eval", "redis.call('set', 'k', 1) redis.call('dbsize')", "0"}, {"eval", "redis.call('set', 'k', 1) redis.call('set', ARGV[1], 1)", "0", long},
		{"eval", "redis.call('setrange', 'k', 1e8, 'x')", "0"}, {"eval", "while true do end", "0"}, {"client", "setname", long},
	} {
		p.requireAnswer("-LIMIT …", p.do(args...), args[0])
	}
	p.expect("dbsize => :0")
}

func TestTimeThatWentIntoWaitingIsNoLimit(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		d := open(t, newMemory(), func(_ *core.Config, c *Config) { c.commandTimeout = 50 * time.Millisecond })
		d.store.intercept(func(ctx context.Context, _ []client.Op) error {
			<-ctx.Done()
			<-time.After(time.Millisecond) // the read succeeds just after the deadline
			return nil
		})
		p := d.dial()
		p.requireAnswer("-UNAVAILABLE…", p.do("eval", "return redis.call('incr', KEYS[1])", "1", "k"))
		d.dial().expect("append k x => -UNAVAILABLE…")
	})
}

// TestNewBytesCountAsMemory has commands that build more than the gateway's 4 MiB from a few bytes.
func TestNewBytesCountAsMemory(t *testing.T) {
	p := open(t, newMemory(), func(c *core.Config, _ *Config) { c.MaxAnswerBytes = 4 << 20 }).dial()
	p.expect("setbit big 8000000 1 => :0")
	for _, call := range []string{
		"'setbit', i, 8000000, 1", "'setrange', i, 1000000, 'x'", "'bitfield', i, 'set', 'u8', 8000000, 1", "'bitop', 'not', i, 'big'",
		"'append', i, ARGV[1]", "'rpush', 'l', ARGV[1]", "'xadd', 's', '*', 'f', ARGV[1]",
	} {
		p.requireAnswer("-LIMIT the command needs more than the 4 MiB…",
			p.do("eval", "for i = 1, 12 do redis.call("+call+") end", "0", strings.Repeat("x", 500_000)), call)
	}
	p.do(numbered("pfadd dense", 12_000, "#")...)
	p.requireAnswer("-LIMIT the command needs more than the 4 MiB…", p.do("eval", "for i = 1, 400 do redis.call('pfmerge', i, 'dense') end", "0"))
	p.expect("dbsize => :2")
	require.Equal(t, "$nil", p.do("eval", "for i = 1, 50 do redis.call('setbit', 'big', i, 1) end", "0"), "a value that replaces another")
}

// TestScriptsShareMemory has a client whose scripts want all memory while they wait for the cluster.
func TestScriptsShareMemory(t *testing.T) {
	const scripts, script = 12, "local s = string.rep('x', 800000) redis.call('get', ARGV[1]) return #s"
	d := open(t, newMemory(), func(c *core.Config, own *Config) { c.MaxAnswerBytes, own.commandTimeout = 4<<20, time.Minute })
	release := make(chan struct{})
	var running atomic.Int64
	d.store.intercept(func(_ context.Context, ops []client.Op) error {
		if string(ops[0].Key) == "held" {
			running.Add(1)
			<-release
		}
		return nil
	})
	var flood []*peer
	for i := range scripts {
		flood = append(flood, d.dial())
		flood[i].send([]string{"eval", script, "0", "held"})
		await.Until(t, "the script to run or to wait", func() bool { return int(running.Load())+d.AnswerMemory.Stats().Waiting == i+1 })
	}
	require.Positive(t, d.AnswerMemory.Stats().Waiting)
	conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}).Dial("tcp", d.address)
	if err == nil { // macOS has only one loopback address
		defer conn.Close()
		assert.Equal(t, ":800000", (&peer{conn, t, bufio.NewReader(conn)}).do("eval", script, "0", "other"))
	}
	close(release)
	for _, p := range flood {
		p.requireNext(":800000")
	}
}

// A try can find memory for its values, but not for its answer. That answer must be gone when the next try waits.
func TestTaskWaitsForMemoryWithoutItsEarlierAnswer(t *testing.T) {
	d := open(t, newMemory())
	waiting := &task{
		steps: make([]step, 1), answer: resp.Array(resp.Int(1)),
		memory: &core.MemoryCharge{Memory: d.ReadAheadMemory}, // so the try ends where it would wait
	}
	limit := d.newTimeLimit([]*task{waiting}, time.Now().Add(time.Minute))
	defer limit.release()
	err := d.runAttempt(limit, []*task{waiting}, &retryHints{neededMemory: 1 << 20})
	require.ErrorIs(t, err, errNoReadAheadMemory)
	require.Zero(t, waiting.answer)
}

// TestAnswersBeyondTheBudget has commands that run together, and whose answers need several times the memory.
func TestAnswersBeyondTheBudget(t *testing.T) {
	const count = 24
	value := strings.Repeat("x", 300_000)
	d := open(t, newMemory(), func(c *core.Config, own *Config) {
		c.MaxAnswerBytes, own.KeyOrder, own.commandTimeout = 1<<20, true, time.Minute
	})
	var gets [][]string
	for i := range count {
		d.store.set(t, strconv.Itoa(i), value)
		gets = append(gets, []string{"get", strconv.Itoa(i)})
	}
	p := d.dial()
	p.send(gets...)
	for range count {
		require.Len(t, p.read().text, len(value))
	}

	turn := d.scheduler.awaitRound(&job{keys: []string{"0"}})
	var scripts sync.WaitGroup
	for range count {
		p := d.dial()
		scripts.Go(func() {
			assert.Equal(t, 1+len(value), len(p.do("eval", "return redis.call('get', KEYS[1])", "1", "0")))
		})
	}
	await.Until(t, "all scripts to be in one round", func() bool {
		d.scheduler.mu.Lock()
		defer d.scheduler.mu.Unlock()
		return len(d.scheduler.roundsByKey["0"]) == 2 && len(d.scheduler.roundsByKey["0"][1].jobs) == count
	})
	d.scheduler.finishRound(turn)
	scripts.Wait()
}
