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
func (m *machine) openLibraries(vm *lua.LState) {
	for _, open := range []lua.LGFunction{lua.OpenBase, lua.OpenMath} {
		callOne(vm, vm.NewFunction(open))
	}
	builtin := vm.G.Global
	m.globals = m.module(vm, m.baseLibrary())
	for _, name := range []string{"assert", "getmetatable", "ipairs", "next", "pairs", "rawequal", "rawget", "select", "type", "_VERSION"} {
		m.globals.RawSetString(name, builtin.RawGetString(name))
	}
	texts := m.module(vm, m.stringLibrary())
	for name, module := range map[string]*lua.LTable{
		"string": texts, "table": m.module(vm, m.tableLibrary()), "math": m.mathModule(vm, builtin.RawGetString("math").(*lua.LTable)),
		"bit": m.module(vm, m.bitLibrary()), "cjson": m.jsonModule(vm), "redis": m.redisModule(vm),
	} {
		m.globals.RawSetString(name, module)
	}
	m.globals.Metatable = m.module(vm, library{"__index": func(vm *lua.LState) int {
		vm.RaiseError("Script attempted to access nonexistent global variable '%.128s'", toString(vm.Get(2)))
		return 0
	}})

	environment := m.module(vm, m.hooks())
	guard := m.module(vm, library{"__newindex": func(vm *lua.LState) int {
		m.requireWritable(vm, environment)
		return 0
	}})
	guard.RawSetString("__index", m.globals)
	environment.Metatable = guard
	m.globals.RawSetString("_G", environment)
	vm.G.Global, vm.Env = environment, environment

	methods := m.module(vm, nil)
	methods.RawSetString("__index", texts)
	vm.SetMetatable(lua.LString(""), methods)
}

// module returns a read-only table of functions.
func (m *machine) module(vm *lua.LState, functions library) *lua.LTable {
	t := vm.SetFuncs(vm.CreateTable(0, len(functions)+1), functions)
	m.readOnly[t] = true
	return t
}

func (m *machine) baseLibrary() library {
	return library{
		"error": func(vm *lua.LState) int {
			if level := m.integerOr(vm, 2, 1); lua.LVCanConvToString(vm.Get(1)) && level > 0 {
				vm.Error(m.join(vm, []string{vm.Where(level), toString(vm.Get(1))}, " "), 0)
			}
			vm.Error(vm.Get(1), 0)
			return 0
		},
		"pcall": func(vm *lua.LState) int {
			vm.CheckAny(1)
			values, failure := m.protect(vm, arguments(vm, 1))
			if failure == nil {
				return results(vm, lua.LTrue) + results(vm, values...)
			}
			if text, ok := errorField(failure); ok {
				failure = lua.LString(text)
			}
			return results(vm, lua.LFalse, failure)
		},
		"xpcall": func(vm *lua.LState) int {
			handler := vm.CheckFunction(2)
			values, failure := m.protect(vm, []lua.LValue{vm.Get(1)})
			if failure == nil {
				return results(vm, lua.LTrue) + results(vm, values...)
			}
			return results(vm, lua.LFalse, callOne(vm, handler, failure))
		},
		"rawset": func(vm *lua.LState) int {
			m.rawSet(vm, vm.CheckTable(1), vm.CheckAny(2), vm.CheckAny(3))
			return results(vm, vm.Get(1))
		},
		"setmetatable": func(vm *lua.LState) int {
			t := vm.CheckTable(1)
			vm.CheckTypes(2, lua.LTNil, lua.LTTable)
			m.requireWritable(vm, t)
			if vm.GetMetaField(t, "__metatable") != lua.LNil {
				vm.RaiseError("cannot change a protected metatable")
			}
			t.Metatable = vm.Get(2)
			return results(vm, t)
		},
		"tostring": func(vm *lua.LState) int {
			if method := vm.GetMetaField(vm.CheckAny(1), "__tostring"); method != lua.LNil {
				return results(vm, callOne(vm, method, vm.Get(1)))
			}
			if vm.Get(1).Type() == lua.LTString {
				return results(vm, vm.Get(1))
			}
			return results(vm, m.text(vm, toString(vm.Get(1))))
		},
		"tonumber": m.luaToNumber,
		"unpack":   m.unpack,
	}
}

func (m *machine) luaToNumber(vm *lua.LState) int {
	base := m.integerOr(vm, 2, 10)
	if base == 10 {
		if n, ok := m.toNumber(vm, vm.CheckAny(1)); ok {
			return results(vm, lua.LNumber(n))
		}
		return results(vm, lua.LNil)
	}
	if base < 2 || base > 36 {
		vm.ArgError(2, "base out of range")
	}
	digits := stringAt(vm, 1)
	m.step(vm, len(digits)/8)
	digits = strings.ToLower(strings.TrimSpace(digits))
	if base == 16 {
		digits = strings.TrimPrefix(digits, "0x")
	}
	if n, err := strconv.ParseUint(digits, base, 64); err == nil {
		return results(vm, lua.LNumber(n))
	}
	return results(vm, lua.LNil)
}

// maxResults bounds the values that one call returns, as in Lua 5.1.
const maxResults = 8000

func (m *machine) unpack(vm *lua.LState) int {
	t := vm.CheckTable(1)
	first, last := m.integerOr(vm, 2, 1), m.integerOr(vm, 3, t.Len())
	if last-first >= maxResults {
		vm.RaiseError("too many results to unpack")
	}
	for i := first; i <= last; i++ {
		m.step(vm, 1)
		vm.Push(t.RawGet(lua.LNumber(i)))
	}
	return max(last-first+1, 0)
}

// mathModule wraps gopher-lua's functions, so that they get their arguments as numbers.
func (m *machine) mathModule(vm *lua.LState, builtin *lua.LTable) *lua.LTable {
	functions := library{}
	builtin.ForEach(func(name, value lua.LValue) {
		if f, ok := value.(*lua.LFunction); ok {
			functions[name.String()] = func(vm *lua.LState) int {
				for i := 1; i <= vm.GetTop(); i++ {
					vm.Replace(i, lua.LNumber(m.number(vm, i)))
				}
				return f.GFunction(vm)
			}
		}
	})
	functions["random"] = m.luaRandom
	functions["randomseed"] = func(vm *lua.LState) int {
		m.random = rand.New(rand.NewPCG(uint64(int64(m.number(vm, 1))), 0))
		return 0
	}
	module := m.module(vm, functions)
	module.RawSetString("pi", lua.LNumber(math.Pi))
	module.RawSetString("huge", lua.LNumber(math.Inf(1)))
	return module
}

func (m *machine) luaRandom(vm *lua.LState) int {
	if m.random == nil {
		m.random = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	var low, high int
	switch vm.GetTop() {
	case 0:
		return results(vm, lua.LNumber(m.random.Float64()))
	case 1:
		low, high = 1, m.integer(vm, 1)
	default:
		low, high = m.integer(vm, 1), m.integer(vm, 2)
	}
	if low > high {
		vm.ArgError(vm.GetTop(), "interval is empty")
	}
	return results(vm, lua.LNumber(low+m.random.IntN(high-low+1)))
}
