package script

import (
	"math"
	"math/rand/v2"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

type library = map[string]lua.LGFunction

// openLibraries builds the globals. Scripts see them through an empty table, so that every assignment fails.
func (m *machine) openLibraries(L *lua.LState) {
	for _, open := range []lua.LGFunction{lua.OpenBase, lua.OpenMath} {
		callOne(L, L.NewFunction(open))
	}
	builtin := L.G.Global
	m.globals = m.module(L, m.baseLibrary())
	for _, name := range []string{"assert", "getmetatable", "ipairs", "next", "pairs", "rawequal", "rawget", "select", "type", "_VERSION"} {
		m.globals.RawSetString(name, builtin.RawGetString(name))
	}
	texts := m.module(L, m.stringLibrary())
	for name, module := range map[string]*lua.LTable{
		"string": texts, "table": m.module(L, m.tableLibrary()), "math": m.mathModule(L, builtin.RawGetString("math").(*lua.LTable)),
		"bit": m.module(L, m.bitLibrary()), "cjson": m.jsonModule(L), "redis": m.redisModule(L),
	} {
		m.globals.RawSetString(name, module)
	}
	m.globals.Metatable = m.module(L, library{"__index": func(L *lua.LState) int {
		L.RaiseError("Script attempted to access nonexistent global variable '%.128s'", toString(L.Get(2)))
		return 0
	}})

	environment := m.module(L, m.hooks())
	guard := m.module(L, library{"__newindex": func(L *lua.LState) int {
		m.requireWritable(L, environment)
		return 0
	}})
	guard.RawSetString("__index", m.globals)
	environment.Metatable = guard
	m.globals.RawSetString("_G", environment)
	L.G.Global, L.Env = environment, environment

	methods := m.module(L, nil)
	methods.RawSetString("__index", texts)
	L.SetMetatable(lua.LString(""), methods)
}

// module returns a read-only table of functions.
func (m *machine) module(L *lua.LState, functions library) *lua.LTable {
	t := L.SetFuncs(L.CreateTable(0, len(functions)+1), functions)
	m.readOnly[t] = true
	return t
}

func (m *machine) baseLibrary() library {
	return library{
		"error": func(L *lua.LState) int {
			if level := m.integerOr(L, 2, 1); lua.LVCanConvToString(L.Get(1)) && level > 0 {
				L.Error(m.join(L, []string{L.Where(level), toString(L.Get(1))}, " "), 0)
			}
			L.Error(L.Get(1), 0)
			return 0
		},
		"pcall": func(L *lua.LState) int {
			L.CheckAny(1)
			values, failure := m.protect(L, arguments(L, 1))
			if failure == nil {
				return results(L, lua.LTrue) + results(L, values...)
			}
			if text, ok := errorField(failure); ok {
				failure = lua.LString(text)
			}
			return results(L, lua.LFalse, failure)
		},
		"xpcall": func(L *lua.LState) int {
			handler := L.CheckFunction(2)
			values, failure := m.protect(L, []lua.LValue{L.Get(1)})
			if failure == nil {
				return results(L, lua.LTrue) + results(L, values...)
			}
			return results(L, lua.LFalse, callOne(L, handler, failure))
		},
		"rawset": func(L *lua.LState) int {
			m.rawSet(L, L.CheckTable(1), L.CheckAny(2), L.CheckAny(3))
			return results(L, L.Get(1))
		},
		"setmetatable": func(L *lua.LState) int {
			t := L.CheckTable(1)
			L.CheckTypes(2, lua.LTNil, lua.LTTable)
			m.requireWritable(L, t)
			if L.GetMetaField(t, "__metatable") != lua.LNil {
				L.RaiseError("cannot change a protected metatable")
			}
			t.Metatable = L.Get(2)
			return results(L, t)
		},
		"tostring": func(L *lua.LState) int {
			if method := L.GetMetaField(L.CheckAny(1), "__tostring"); method != lua.LNil {
				return results(L, callOne(L, method, L.Get(1)))
			}
			if L.Get(1).Type() == lua.LTString {
				return results(L, L.Get(1))
			}
			return results(L, m.text(L, toString(L.Get(1))))
		},
		"tonumber": m.luaToNumber,
		"unpack":   m.unpack,
	}
}

func (m *machine) luaToNumber(L *lua.LState) int {
	base := m.integerOr(L, 2, 10)
	if base == 10 {
		if n, ok := m.toNumber(L, L.CheckAny(1)); ok {
			return results(L, lua.LNumber(n))
		}
		return results(L, lua.LNil)
	}
	if base < 2 || base > 36 {
		L.ArgError(2, "base out of range")
	}
	digits := stringAt(L, 1)
	m.step(L, len(digits)/8)
	digits = strings.ToLower(strings.TrimSpace(digits))
	if base == 16 {
		digits = strings.TrimPrefix(digits, "0x")
	}
	if n, err := strconv.ParseUint(digits, base, 64); err == nil {
		return results(L, lua.LNumber(n))
	}
	return results(L, lua.LNil)
}

// maxResults bounds the values that one call returns, as in Lua 5.1.
const maxResults = 8000

func (m *machine) unpack(L *lua.LState) int {
	t := L.CheckTable(1)
	first, last := m.integerOr(L, 2, 1), m.integerOr(L, 3, t.Len())
	if last-first >= maxResults {
		L.RaiseError("too many results to unpack")
	}
	for i := first; i <= last; i++ {
		m.step(L, 1)
		L.Push(t.RawGet(lua.LNumber(i)))
	}
	return max(last-first+1, 0)
}

// mathModule wraps gopher-lua's functions, so that they get their arguments as numbers.
func (m *machine) mathModule(L *lua.LState, builtin *lua.LTable) *lua.LTable {
	functions := library{}
	builtin.ForEach(func(name, value lua.LValue) {
		if f, ok := value.(*lua.LFunction); ok {
			functions[name.String()] = func(L *lua.LState) int {
				for i := 1; i <= L.GetTop(); i++ {
					L.Replace(i, lua.LNumber(m.number(L, i)))
				}
				return f.GFunction(L)
			}
		}
	})
	functions["random"] = m.luaRandom
	functions["randomseed"] = func(L *lua.LState) int {
		m.random = rand.New(rand.NewPCG(uint64(int64(m.number(L, 1))), 0))
		return 0
	}
	module := m.module(L, functions)
	module.RawSetString("pi", lua.LNumber(math.Pi))
	module.RawSetString("huge", lua.LNumber(math.Inf(1)))
	return module
}

func (m *machine) luaRandom(L *lua.LState) int {
	if m.random == nil {
		m.random = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	low, high := 1, 0
	switch L.GetTop() {
	case 0:
		return results(L, lua.LNumber(m.random.Float64()))
	case 1:
		high = m.integer(L, 1)
	default:
		low, high = m.integer(L, 1), m.integer(L, 2)
	}
	if low > high {
		L.ArgError(L.GetTop(), "interval is empty")
	}
	return results(L, lua.LNumber(low+m.random.IntN(high-low+1)))
}
