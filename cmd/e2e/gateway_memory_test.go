package e2e

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// memoryLimit returns the variable that gives a gateway the sizes of a container with so many MiB.
func memoryLimit(mib int) string { return fmt.Sprintf("GOMEMLIMIT=%dMiB", mib*9/10) }

// peakMiB returns the most memory that the gateway has had. It returns 0 on a system without /proc.
func (f *fixture) peakMiB(t *testing.T) int {
	t.Helper()
	process, err := procfs.NewProc(f.Handle("g1").Pid())
	if err != nil {
		return 0
	}
	status, err := process.NewStatus()
	require.NoError(t, err)
	return int(status.VmHWM >> 20)
}

func encodeCommand(args ...string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "*%d\r\n", len(args))
	for _, arg := range args {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return b.String()
}

// skipAnswer reads one answer of Redis's port, and returns its first line.
func (w *wire) skipAnswer() string {
	line := w.line()
	n, err := strconv.Atoi(line[1:])
	switch {
	case err != nil || n < 0:
	case line[0] == '$':
		_, err = io.CopyN(io.Discard, w.in, int64(n+2))
		require.NoError(w.t, err)
	case line[0] == '*':
		for range n {
			w.skipAnswer()
		}
	}
	return line
}

// growers are scripts that make far more bytes than they receive, with each kind of command and function that can. s is a
// string of 500 kB, t has it 1,000 times, and k is a key of the client. The other keys have about 1 MB each.
var growers = []string{
	"each('setbit', 8e6, 1)", "each('setrange', 1e6, 'x')", "each('bitfield', 'set', 'u8', 8e6, 1)", "each('append', s)", "each('set', s)",
	"for i = 1, 1000 do call('bitop', 'not', k .. i, 'text') end",
	"each('sunionstore', 'set')", "each('zunionstore', 1, 'zset')", "each('zrangestore', 'zset', 0, -1)",
	"k = k .. 'pf' for i = 1, 3000 do t[i] = i end call('pfadd', k, unpack(t)) each('pfmerge', k)",
	"call('rpush', k, unpack(t))", "call('sadd', k, unpack(t))", "call('hset', k, unpack(t))", "call('xadd', k, '*', unpack(t))",
	"each('rpush', s)", "each('zadd', 1, s)", "each('xadd', '*', 'f', s)", "for i = 1, 1000 do call('publish', k, s) end",
	"return call('srandmember', 'set', -1e5)", "return call('hrandfield', 'hash', -1e5, 'withvalues')", "return call('zrandmember', 'zset', -1e5)",
	"return call('mget', unpack(times('text')))", "return call('hmget', 'hash', unpack(times('f')))", "return call('sunion', unpack(times('set')))",
	"return call('xread', 'streams', unpack(times('stream', 500, times('0', 500), true)))",
	"return t", "return table.concat(t)", "return cjson.encode(t)", "return cmsgpack.pack(t)", "return struct.pack(string.rep('s', 1000), unpack(t))",
	"return string.format(string.rep('%s', 1000), unpack(t))", "return string.rep(s, 1000)", "return string.gsub(string.rep('x', 1000), 'x', s)",
	"while true do s = s .. s end", "for i = 1, 1000 do t[i] = call('get', 'text') .. i end",
}

const growerPrelude = `local call, k, s = redis.call, ARGV[1], string.rep('x', 5e5)
local function times(v, n, t, front) t = t or {} for i = 1, n or 1000 do if front then table.insert(t, 1, v) else t[#t + 1] = v end end return t end
local function each(name, ...) for i = 1, 1000 do call(name, k .. i, ...) end end
local t = times(s) `

// TestGatewayStaysWithinItsMemory sends each grower from many clients at once.
func TestGatewayStaysWithinItsMemory(t *testing.T) {
	slowtest.Mark(t)
	const mib, clients = 256, 20
	f := startEncrypted(t, local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 4, Redis: true}, memoryLimit(mib))
	large := strings.Repeat("x", 1e6)
	for _, args := range [][]string{
		{"set", "text", large}, {"hset", "hash", "f", large}, {"sadd", "set", large}, {"zadd", "zset", "1", large}, {"xadd", "stream", "*", "f", large},
	} {
		require.NotEqual(t, byte('-'), openWire(t, f.redis[0], false, encodeCommand(args...)).line()[0], args[0])
	}
	send := func(name string, commands func(key string) string, answers int) {
		var all sync.WaitGroup
		for i := range clients {
			w := openWire(t, f.redis[0], false, commands(fmt.Sprint("client", i, "/")))
			all.Go(func() {
				defer w.Close()
				for range answers {
					assert.NotRegexp(t, "^-(ERR|WRONGTYPE)", w.skipAnswer(), name)
				}
			})
		}
		all.Wait()
		require.Less(t, f.peakMiB(t), mib, name)
	}
	for _, script := range growers {
		send(script, func(key string) string { return encodeCommand("eval", growerPrelude+script, "0", key) }, 1)
	}
	send("answers keep replaced values", func(key string) string {
		return "MULTI\r\nSETBIT " + key + " 8000000 1\r\n" + strings.Repeat("APPEND "+key+" x\r\nGET "+key+"\r\n", 100) + "EXEC\r\n"
	}, 203)
	t.Logf("the gateway has taken %d MiB", f.peakMiB(t))
}

// TestConnectionsHoldOnlyTheirBudget opens many connections that each make the gateway keep something.
func TestConnectionsHoldOnlyTheirBudget(t *testing.T) {
	slowtest.Mark(t)
	const mib = 256
	large := strings.Repeat("x", 1e6)
	keys := func(connection, count int) (names []string) {
		for i := range count {
			names = append(names, fmt.Sprint(connection, "/", i))
		}
		return names
	}
	for name, c := range map[string]struct {
		connections int
		command     func(connection int) []string
	}{
		"awaited keys": {200, func(i int) []string {
			return slices.Concat([]string{"blpop"}, keys(i, 100), []string{"3"})
		}},
		"library name": {400, func(int) []string { return []string{"client", "setinfo", "lib-name", large} }},
		"password":     {400, func(int) []string { return []string{"auth", large} }},
	} {
		t.Run(name, func(t *testing.T) {
			spec := local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 4, Redis: true}
			f := startEncrypted(t, spec, memoryLimit(mib))
			var wires []*wire
			for i := range c.connections {
				wires = append(wires, openWire(t, f.redis[0], false, encodeCommand(c.command(i)...)))
			}
			served := 0
			for _, w := range wires {
				if w.skipAnswer()[0] != '-' {
					served++
				}
			}
			require.Greater(t, served, c.connections/5)
			require.Less(t, f.peakMiB(t), mib)
		})
	}
}
