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

func (m *machine) redisModule(L *lua.LState) *lua.LTable {
	nothing := func(*lua.LState) int { return 0 }
	module := m.module(L, library{
		"call": func(L *lua.LState) int {
			answer := m.call(L)
			if answer.Failed() {
				L.Error(m.toLua(L, answer), 0)
			}
			return results(L, m.toLua(L, answer))
		},
		"pcall": func(L *lua.LState) int { return results(L, m.toLua(L, m.call(L))) },
		"error_reply": func(L *lua.LState) int {
			text := strings.TrimPrefix(stringAt(L, 1), "-")
			if !strings.Contains(text, " ") {
				text = "ERR " + text
			}
			return results(L, m.field(L, "err", m.text(L, text)))
		},
		"status_reply": func(L *lua.LState) int { return results(L, m.field(L, "ok", lua.LString(stringAt(L, 1)))) },
		"sha1hex": func(L *lua.LState) int {
			if L.GetTop() != 1 {
				L.RaiseError("wrong number of arguments")
			}
			m.step(L, len(stringAt(L, 1))/32)
			return results(L, m.text(L, SHA(stringAt(L, 1))))
		},
		"setresp": func(L *lua.LState) int {
			protocol := m.integer(L, 1)
			if protocol != 2 && protocol != 3 {
				L.RaiseError("RESP version must be 2 or 3.")
			}
			m.protocol = protocol
			return 0
		},
		// Kring always replicates a script's writes, and a script may run several times: its log lines would mislead.
		"replicate_commands": func(L *lua.LState) int { return results(L, lua.LTrue) },
		"log":                nothing,
	})
	for level, name := range []string{"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"} {
		module.RawSetString(name, lua.LNumber(level))
	}
	module.RawSetString("REDIS_VERSION", lua.LString(RedisVersion))
	module.RawSetString("REDIS_VERSION_NUM", lua.LNumber(redisVersionNumber))
	return module
}

// call runs the command in the arguments.
func (m *machine) call(L *lua.LState) resp.Value {
	const commandSteps = 20
	if L.GetTop() == 0 {
		return resp.Error("ERR Please specify at least one argument for this redis lib call")
	}
	args := make([]string, L.GetTop())
	for i := range args {
		switch v := L.Get(i + 1).(type) {
		case lua.LString:
			args[i] = string(v)
		case lua.LNumber:
			args[i] = formatNumber(float64(v), 17)
		default:
			return resp.Error("ERR Lua redis lib command arguments must be strings or integers")
		}
	}
	m.nextCheck = 0 // a command can take long, so look at the clock
	m.step(L, commandSteps+len(args))
	answer, err := m.host.Call(args)
	if err != nil {
		m.stop(L, err)
	}
	return answer
}

// field returns a table with one field, such as {ok = "OK"}.
func (m *machine) field(L *lua.LState, name string, value lua.LValue) *lua.LTable {
	t := m.newTable(L)
	m.rawSet(L, t, lua.LString(name), value)
	return t
}

// toLua converts the answer of a command.
func (m *machine) toLua(L *lua.LState, v resp.Value) lua.LValue {
	m.step(L, 1)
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
		return m.field(L, "ok", lua.LString(v.Text))
	case resp.KindError:
		return m.field(L, "err", m.text(L, v.Text))
	case resp.KindInt:
		return lua.LNumber(v.Int)
	case resp.KindDouble:
		return m.field(L, "double", lua.LNumber(v.Float()))
	case resp.KindArray, resp.KindSet, resp.KindMap, resp.KindPairs:
		return m.itemsToLua(L, v)
	}
	return m.text(L, v.Text)
}

func (m *machine) itemsToLua(L *lua.LState, v resp.Value) lua.LValue {
	t := m.newTable(L)
	for i := range v.Items {
		switch {
		case v.Kind == resp.KindArray:
			m.rawSet(L, t, lua.LNumber(i+1), m.toLua(L, v.Items[i]))
		case v.Kind == resp.KindSet:
			m.rawSet(L, t, m.toLua(L, v.Items[i]), lua.LTrue)
		case i%2 == 1:
		case v.Kind == resp.KindMap:
			m.rawSet(L, t, m.toLua(L, v.Items[i]), m.toLua(L, v.Items[i+1]))
		default:
			m.rawSet(L, t, lua.LNumber(i/2+1), m.toLua(L, resp.Array(v.Items[i:i+2]...)))
		}
	}
	switch v.Kind {
	case resp.KindSet:
		return m.field(L, "set", t)
	case resp.KindMap:
		return m.field(L, "map", t)
	}
	return t
}

// toRESP converts the result of a script.
func (m *machine) toRESP(L *lua.LState, value lua.LValue, depth int) resp.Value {
	m.step(L, 1)
	m.charge(L, 2*resp.ItemBytes) // with the spare capacity of its array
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
		return m.tableToRESP(L, v, depth+1)
	}
	return resp.Null
}

func (m *machine) tableToRESP(L *lua.LState, t *lua.LTable, depth int) resp.Value {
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
			out.Items = append(out.Items, m.toRESP(L, k, depth), m.toRESP(L, v, depth))
		}
		return resp.Map(out.Items...)
	}
	if members, ok := t.RawGetString("set").(*lua.LTable); ok {
		for k, _ := members.Next(lua.LNil); k != lua.LNil; k, _ = members.Next(k) {
			out.Items = append(out.Items, m.toRESP(L, k, depth))
		}
		return resp.Value{Kind: resp.KindSet, Items: out.Items}
	}
	for i := 1; t.RawGetInt(i) != lua.LNil; i++ {
		out.Items = append(out.Items, m.toRESP(L, t.RawGetInt(i), depth))
	}
	return out
}
