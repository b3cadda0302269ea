package redis

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// luaPrelude runs programs, and returns a trace of each. Programs call T to add values to their trace, F to use up their fuel,
// C to shorten a string, K to get a key whose hash is no address, and G to get a function for a loop. If a loop cannot call its
// function, Redis's error can name an unrelated variable.
//
// A collection of garbage changes where Redis puts a key that was deleted before. So Redis gets an argument that stops them.
const luaPrelude = `if ARGV[1] then collectgarbage('stop') end
local trace, fuel, traces = nil, nil, {}
local function show(v, depth)
  local kind = type(v)
  if kind == 'number' then return v ~= v and 'nan' or string.format('%.17g', v) end
  if kind == 'string' then return '"' .. v .. '"' end
  if kind ~= 'table' or depth == 0 then return kind == 'boolean' and tostring(v) or kind end
  local parts = {#v}
  for k, field in next, v do parts[#parts + 1] = show(k, 0) .. '=' .. show(field, depth - 1) end
  return '{' .. table.concat(parts, ' ') .. '}'
end
local function T(...)
  for i = 1, select('#', ...) do trace[#trace + 1] = show((select(i, ...)), 2) end
  trace[#trace + 1] = '\n'
  return ...
end
local function F() fuel = fuel - 1 if fuel < 0 then error('no fuel', 0) end end
local function C(v) if type(v) == 'string' then return v:sub(1, 60) end return v end
local function K(v) if type(v) == 'table' or type(v) == 'function' or type(v) == 'userdata' then return type(v) end return v end
local function G(v) if type(v) == 'function' then return v end return next end
local function run(program)
  trace, fuel = {}, 40
  T(pcall(program, 7, 'v', nil))
  traces[#traces + 1] = table.concat(trace, ' ')
end
`

// TestRandomPrograms runs random programs in Kring and in redis-server. Their values, their errors and the order of their effects
// must be the same. A script has many programs, so that a million take some minutes.
func TestRandomPrograms(t *testing.T) {
	slowtest.Mark(t)
	const batch = 20
	longTimeout := func(_ *core.Config, c *Config) { c.commandTimeout = time.Minute } // for a busy machine
	theirs, ours, failures := startRedis(t), open(t, newMemory(), longTimeout).dial(), 0
	from, count := seeded.Range(0, 4000)
	for first, end := from, from+count; first < end; first += batch {
		var programs []string
		for seed := first; seed < min(first+batch, end); seed++ {
			programs = append(programs, "run(function(...)\n"+randomProgram(seed)+"end)\n")
		}
		text := luaPrelude + strings.Join(programs, "") + "return traces"
		theirs.send([]string{"eval", text, "0", "stop"}, []string{"script", "flush"})
		ours.send([]string{"eval", text, "0"})
		want, got := theirs.read(), ours.read()
		require.Equal(t, "+OK", theirs.read().String())
		require.Len(t, want.items, len(programs), "Redis, from seed %d: %.300s", first, want)
		require.Len(t, got.items, len(programs), "Kring, from seed %d: %.300s", first, got)
		for i := range programs {
			if want.items[i].text != got.items[i].text {
				failures++
				t.Errorf("%s%s\n%s", programs[i], firstDifference(want.items[i].text, got.items[i].text), seeded.ReproCommand(t, first+uint64(i)))
			}
		}
		require.Less(t, failures, 10)
		theirs.extend()
		ours.extend()
	}
}

func firstDifference(want, got string) string {
	theirs, ours := strings.Split(want, "\n"), strings.Split(got, "\n")
	i := 0
	for i+1 < min(len(theirs), len(ours)) && theirs[i] == ours[i] {
		i++
	}
	return fmt.Sprintf("line %d of the trace\nRedis: %q\nKring: %q", i+1, theirs[i], ours[i])
}

// TestRandomSyntax damages random programs. Kring and redis-server must accept the same ones, and refuse the others with the same error.
func TestRandomSyntax(t *testing.T) {
	pieces := strings.Split("end|do|(|)|[|]|{|}|[[|]]|[==[|[=|--|--[[|'|\"|\\|\\300|\n|\r\n|=|,|;|.|..|...|:|~|1e|0x|3..2|break|return|local|"+
		"function|until|x|\x01|\xe9| ", "|")
	theirs, ours := startRedis(t), open(t, newMemory()).dial()
	for seed := range seeded.Each(t, 0, 1000) {
		random, text := rand.New(rand.NewPCG(seed, 3)), "\n"+randomProgram(seed)
		at := 1 + random.IntN(len(text)-1)
		text = text[:at] + pieces[random.IntN(len(pieces))] + text[min(at+random.IntN(4), len(text)):]
		theirs.send([]string{"script", "load", text})
		require.Equal(t, theirs.read().String(), ours.do("script", "load", text), "seed %d:%s", seed, text)
		if seed%1000 == 0 {
			for _, p := range []*peer{theirs, ours} {
				p.extend()
				p.expect("script flush => +OK")
			}
		}
	}
}
