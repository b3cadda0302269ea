package script

import (
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// The version of Redis whose behaviour Kring has.
const (
	RedisVersion       = "7.0.15"
	redisVersionNumber = 0x07000f
)

func (m *machine) redisModule(vm *lua.LState) *lua.LTable {
	nothing := func(*lua.LState) int { return 0 }
	module := m.module(vm, library{
		"call": func(vm *lua.LState) int {
			answer := m.call(vm)
			if answer.Failed() {
				vm.Error(m.toLua(vm, answer), 0)
			}
			return results(vm, m.toLua(vm, answer))
		},
		"pcall": func(vm *lua.LState) int { return results(vm, m.toLua(vm, m.call(vm))) },
		"error_reply": func(vm *lua.LState) int {
			text := strings.TrimPrefix(stringAt(vm, 1), "-")
			if !strings.Contains(text, " ") {
				text = "ERR " + text
			}
			return results(vm, m.field(vm, "err", m.text(vm, text)))
		},
		"status_reply": func(vm *lua.LState) int { return results(vm, m.field(vm, "ok", lua.LString(stringAt(vm, 1)))) },
		"sha1hex": func(vm *lua.LState) int {
			if vm.GetTop() != 1 {
				vm.RaiseError("wrong number of arguments")
			}
			m.step(vm, len(stringAt(vm, 1))/32)
			return results(vm, m.text(vm, SHA(stringAt(vm, 1))))
		},
		"setresp": func(vm *lua.LState) int {
			protocol := m.integer(vm, 1)
			if protocol != 2 && protocol != 3 {
				vm.RaiseError("RESP version must be 2 or 3.")
			}
			m.protocol = protocol
			return 0
		},
		// Kring always replicates a script's writes, and a script may run several times: its log lines would mislead.
		"replicate_commands": func(vm *lua.LState) int { return results(vm, lua.LTrue) },
		"set_repl":           nothing,
		"log":                nothing,
	})
	for level, name := range []string{"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"} {
		module.RawSetString(name, lua.LNumber(level))
	}
	for name, n := range map[string]int{"REPL_NONE": 0, "REPL_AOF": 1, "REPL_SLAVE": 2, "REPL_REPLICA": 2, "REPL_ALL": 3} {
		module.RawSetString(name, lua.LNumber(n))
	}
	module.RawSetString("REDIS_VERSION", lua.LString(RedisVersion))
	module.RawSetString("REDIS_VERSION_NUM", lua.LNumber(redisVersionNumber))
	return module
}

// call runs the command in the arguments.
func (m *machine) call(vm *lua.LState) resp.Value {
	const commandSteps = 20
	if vm.GetTop() == 0 {
		return resp.Error("ERR Please specify at least one argument for this redis lib call")
	}
	args := make([]string, vm.GetTop())
	for i := range args {
		switch v := vm.Get(i + 1).(type) {
		case lua.LString:
			args[i] = string(v)
		case lua.LNumber:
			args[i] = formatNumber(float64(v), 17)
		default:
			return resp.Error("ERR Lua redis lib command arguments must be strings or integers")
		}
	}
	m.nextCheck = 0 // a command can take long, so look at the clock
	m.step(vm, commandSteps+len(args))
	answer, err := m.host.Call(args)
	if err != nil {
		m.stop(vm, err)
	}
	return answer
}

// field returns a table with one field, such as {ok = "OK"}.
func (m *machine) field(vm *lua.LState, name string, value lua.LValue) *lua.LTable {
	t := m.newTable(vm)
	m.rawSet(vm, t, lua.LString(name), value)
	return t
}

// toLua converts the answer of a command.
func (m *machine) toLua(vm *lua.LState, v resp.Value) lua.LValue {
	m.step(vm, 1)
	if m.protocol == 2 {
		v = v.InRESP2()
	}
	switch v.Kind {
	case resp.KindNull, resp.KindNullArray:
		if m.protocol == 2 {
			return lua.LFalse
		}
		return lua.LNil
	case resp.KindStatus:
		return m.field(vm, "ok", lua.LString(v.Text))
	case resp.KindError:
		return m.field(vm, "err", m.text(vm, v.Text))
	case resp.KindInt:
		return lua.LNumber(v.Int)
	case resp.KindDouble:
		return m.field(vm, "double", lua.LNumber(v.Float()))
	case resp.KindArray, resp.KindSet, resp.KindMap, resp.KindPairs:
		return m.itemsToLua(vm, v)
	}
	return m.text(vm, v.Text)
}

func (m *machine) itemsToLua(vm *lua.LState, v resp.Value) lua.LValue {
	t := m.newTable(vm)
	for i := range v.Items {
		switch {
		case v.Kind == resp.KindArray:
			m.rawSet(vm, t, lua.LNumber(i+1), m.toLua(vm, v.Items[i]))
		case v.Kind == resp.KindSet:
			m.rawSet(vm, t, m.toLua(vm, v.Items[i]), lua.LTrue)
		case i%2 == 1:
		case v.Kind == resp.KindMap:
			m.rawSet(vm, t, m.toLua(vm, v.Items[i]), m.toLua(vm, v.Items[i+1]))
		default:
			m.rawSet(vm, t, lua.LNumber(i/2+1), m.toLua(vm, resp.Array(v.Items[i:i+2]...)))
		}
	}
	switch v.Kind {
	case resp.KindSet:
		return m.field(vm, "set", t)
	case resp.KindMap:
		return m.field(vm, "map", t)
	}
	return t
}

// toRESP converts the result of a script.
func (m *machine) toRESP(vm *lua.LState, value lua.LValue, depth int) resp.Value {
	m.step(vm, 1)
	m.charge(vm, 2*resp.ItemBytes) // with the spare capacity of its array
	switch v := value.(type) {
	case lua.LString:
		return resp.Bulk(string(v))
	case lua.LNumber:
		if f := float64(v); f > math.MinInt64 && f < math.MaxInt64 {
			return resp.Int(int64(f))
		}
		return resp.Int(int64(math.MinInt64)) // as C converts it on x86
	case lua.LBool:
		answer := resp.Flag(bool(v))
		if m.protocol == 3 {
			answer.Kind = resp.KindBool
		} else if !v {
			return resp.Null
		}
		return answer
	case *lua.LTable:
		const maxDepth = 100
		if depth == maxDepth {
			return resp.Error("ERR reached lua stack limit")
		}
		return m.tableToRESP(vm, v, depth+1)
	}
	return resp.Null
}

func (m *machine) tableToRESP(vm *lua.LState, t *lua.LTable, depth int) resp.Value {
	for _, form := range [...]struct {
		field string
		kind  resp.Kind
	}{{"err", resp.KindError}, {"ok", resp.KindStatus}, {"big_number", resp.KindBigNumber}} {
		if text, ok := t.RawGetString(form.field).(lua.LString); ok {
			return resp.Value{Kind: form.kind, Text: string(text)}
		}
	}
	if n, ok := t.RawGetString("double").(lua.LNumber); ok {
		return resp.Double(float64(n))
	}
	out := resp.Array()
	if fields, ok := t.RawGetString("map").(*lua.LTable); ok {
		for k, v := fields.Next(lua.LNil); k != lua.LNil; k, v = fields.Next(k) {
			out.Items = append(out.Items, m.toRESP(vm, k, depth), m.toRESP(vm, v, depth))
		}
		return resp.Map(out.Items...)
	}
	if members, ok := t.RawGetString("set").(*lua.LTable); ok {
		for k, _ := members.Next(lua.LNil); k != lua.LNil; k, _ = members.Next(k) {
			out.Items = append(out.Items, m.toRESP(vm, k, depth))
		}
		return resp.Value{Kind: resp.KindSet, Items: out.Items}
	}
	for i := 1; t.RawGetInt(i) != lua.LNil; i++ {
		out.Items = append(out.Items, m.toRESP(vm, t.RawGetInt(i), depth))
	}
	return out
}
