package script

import (
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// host answers each command with its arguments. It refuses memory above its limit, and records the largest heap.
type host struct {
	deadline     time.Time // zero: none
	taken, limit int
	heap         uint64
	nextSample   int
}

var errMemory = errors.New("no memory")

func (h *host) Call(args []string) (resp.Value, error) { return resp.Bulks(args), nil }

func (h *host) ChargeSteps(int) error {
	if !h.deadline.IsZero() && time.Now().After(h.deadline) {
		return ErrOutOfTime
	}
	return nil
}

func (h *host) ChargeMemory(bytes int) error {
	h.taken += bytes
	if h.taken > h.limit {
		return errMemory
	}
	if h.nextSample > 0 && h.taken >= h.nextSample {
		h.heap, h.nextSample = heap(), 0
	}
	return nil
}

func heap() uint64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc + stats.StackInuse
}

func evaluate(t *testing.T, h *host, text string) (resp.Value, error) {
	t.Helper()
	s, err := Compile(text)
	require.NoError(t, err)
	return s.Run(h, nil, nil)
}

// TestEveryAllocationIsCounted runs scripts that grow without end. When the host has given 6 MiB, the heap must have grown
// by no more than that and a margin.
func TestEveryAllocationIsCounted(t *testing.T) {
	slowtest.Mark(t)
	for _, step := range []string{
		"x = tostring(x) .. tostring(x)", "x = {x}", "x = {next = x}", "x = {x, a = 1, [true] = 1}", "t[i] = i + 0.5", "t[i + 0.5] = i", "t['k' .. i] = i",
		"t[i], x = {}, 1", "local y = x x = function() return y end", "local y = x local function f() return y end x = f",
		"x = {[200000] = x}", "t[i] = type(t)", "t[i] = long:sub(2)",
		"t[i] = (function(...) return arg end)(i, i)", "table.insert(t, 'x')", "rawset(t, -i, i)", "t[i] = ('x'):rep(1000)",
		"t[i] = long:upper()", "t[i] = long:gsub('x', '%0yyyyyyy')", "t[i] = string.format('%99s%q', '', long)", "t[i] = table.concat({long, long})",
		"t[i] = {long:byte(1, -1)}", "t[i] = cjson.encode({long})", "t[i] = cjson.decode('[[],{\"a\":1}]')", "t[i] = redis.call('a', 'b')",
		"t[i] = long:gmatch('x')", "t[i] = select(2, pcall(error, long))", "x = {x, x} if i == 40 then return x end",
	} {
		const limit, sample = 8 << 20, 6 << 20
		h, before := &host{limit: limit, nextSample: sample}, heap()
		_, err := evaluate(t, h, "local t, long, x = {}, ('x'):rep(1000) for i = 1, 1e9 do "+step+" end")
		require.ErrorIs(t, err, errMemory, step)
		require.Less(t, h.heap, before+limit+2<<20, step)
	}
}

func TestLimitsCannotBeCaught(t *testing.T) {
	slowtest.Mark(t)
	for text, want := range map[string]string{
		"while true do pcall(function() while true do end end) end":                "steps",
		"pcall(string.find, ('a'):rep(100), ('a-'):rep(20) .. 'b')":                "steps",
		"pcall(string.rep, 'x', 2^30)":                                             "allocated more than 64 MiB",
		"local t = {} xpcall(function() for i = 1, 1e7 do t[i] = i end end, type)": "allocated more than 64 MiB",
		"local t = {} for i = 1, 1e5 do t[2^52 + i * (2^32 - 1)] = i end":          "steps",
		"local a, b = ('x'):rep(1e7), ('x'):rep(1e7) while a == b do end":          "steps",
		"table.insert({}, -2^31, 1)":                                               "steps",
	} {
		_, err := evaluate(t, &host{limit: 2 * MaxBytes}, text)
		require.ErrorAs(t, err, new(LimitError), text)
		require.ErrorContains(t, err, want)
	}
	s, err := Compile("return 1")
	require.NoError(t, err)
	_, err = s.Run(&host{deadline: time.Now().Add(-time.Second)}, nil, nil)
	require.ErrorContains(t, err, "out of time")
}

func TestDepthIsBounded(t *testing.T) {
	for _, text := range []string{
		"local function f() return 1 + f() end f()", "local function f() assert(pcall(f)) end f()",
		"local function f() ('x'):gsub('x', f) end f()", "cjson.decode(('['):rep(5000))", "unpack({}, 1, 1e6)",
		"local t = setmetatable({}, {__index = function(t) return t.x end}) return t.x",
	} {
		answer, err := evaluate(t, &host{limit: MaxBytes}, text)
		require.NoError(t, err, text)
		require.True(t, answer.IsError(), text)
	}
	for _, text := range []string{"return " + strings.Repeat("{", 10_000) + strings.Repeat("}", 10_000), strings.Repeat(" ", MaxTextBytes+1)} {
		_, err := Compile(text)
		require.Error(t, err)
	}
}

// TestStackIsCounted recurses through each kind of node, until the host has given 8 MiB.
func TestStackIsCounted(t *testing.T) {
	nested := func(before, after string) string {
		return strings.Repeat(before, 40) + "f()" + strings.Repeat(after, 40)
	}
	for _, body := range []string{
		"f()", "local x = f()" + strings.Repeat(" + 1", 500), "local x = f()" + strings.Repeat(".a", 500), "f()" + strings.Repeat("()", 500),
		"local x = " + nested("{", "}"), "local x = " + nested("f(1, 2, ", ")"), "local x = " + nested("'a' .. -(", ")"),
		nested("for _ in next, {1} do ", " end"), nested("for i = 1, 2 do ", " end"), nested("if f then ", " end"), "f.a, f.b = 1, f()",
		"f(unpack({}, 1, 5000))", "string.find(('a'):rep(1e5), ('a?'):rep(1e5))",
	} {
		const sample = 8 << 20
		h, before := &host{limit: 2 * sample, nextSample: sample}, heap()
		done := make(chan error)
		go func() { // with a new stack
			_, err := evaluate(t, h, "local function f(...) "+body+" end f()")
			done <- err
		}()
		require.NotErrorIs(t, <-done, ErrOutOfTime)
		require.Less(t, h.heap, before+sample*5/4, "%.60s", body)
		require.NotZero(t, h.heap, "%.60s", body)
	}
}

// TestScriptsShareNothing walks through everything that a script can reach. Only its own KEYS and ARGV may be writable.
func TestScriptsShareNothing(t *testing.T) {
	answer, err := evaluate(t, &host{limit: MaxBytes}, `
		local seen, names, writable = {[KEYS] = true, [ARGV] = true}, {}, {}
		local function visit(name, v)
			names[name] = true
			if type(v) == 'table' and not seen[v] then
				seen[v] = true
				for _, change in ipairs{
					function() v.x = 1 end, function() rawset(v, 'x', 1) end, function() setmetatable(v, nil) end,
					function() table.insert(v, 1) end, function() local y y, v.x = 1, 1 end, function() function v:x() end end,
				} do
					if pcall(change) then writable[#writable + 1] = name end
				end
				for k, field in pairs(v) do visit(k, field) end
			end
			if getmetatable(v) and not seen[getmetatable(v)] then visit('metatable of ' .. name, getmetatable(v)) end
		end
		visit('_G', _G)
		visit('a string', '')
		for _, name in ipairs{'load', 'loadstring', 'dofile', 'require', 'os', 'io', 'debug', 'coroutine', 'setfenv', 'dump', 'print'} do
			if names[name] then writable[#writable + 1] = name end
		end
		return {writable, names.sha1hex}`)
	require.NoError(t, err)
	require.Equal(t, "*2\r\n*0\r\n:1\r\n", string(answer.Append(nil, 2)))
}

// FuzzScript checks that no text crashes the compiler, and that no pattern or JSON text makes the libraries panic.
func FuzzScript(f *testing.F) {
	f.Add("return {1, 'a' .. 2}", "(%a+)%b()[^x-z]-%f[%w]%1$")
	f.Add(`{"a": [1, "\u00e9"]}`, "%5.2s%q%d")
	library, err := Compile(`
		local a, b, out = ARGV[1], ARGV[2], {}
		for _, call in ipairs{{string.find, a, b}, {string.gsub, a, b, a}, {string.format, b, a, a, 1}, {cjson.decode, a}} do
			local ok, e = pcall(unpack(call))
			if not ok and type(e) ~= 'string' then out[#out + 1] = type(e) end
		end
		return out`)
	require.NoError(f, err)
	f.Fuzz(func(t *testing.T, text, pattern string) {
		deadline := time.Now().Add(50 * time.Millisecond)
		answer, _ := library.Run(&host{limit: 1 << 20, deadline: deadline}, nil, []string{text, pattern})
		require.Empty(t, answer.Items)
		if s, err := Compile(text); err == nil {
			answer, _ := s.Run(&host{limit: 1 << 20, deadline: deadline}, nil, nil)
			require.LessOrEqual(t, len(answer.Append(nil, 3)), answer.Size())
		}
	})
}
