package script

import (
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/gateway/internal/redis/script/lua"
)

// The version of Redis whose behaviour Kring has.
const (
	RedisVersion       = "7.0.15"
	redisVersionNumber = 0x07000f
)

func redisLibrary() *lua.Table {
	nothing := func(*lua.Call) []lua.Value { return nil }
	return lua.Library{
		"call": func(c *lua.Call) []lua.Value {
			answer := executionOf(c).callCommand(c.Args)
			if answer.IsError() {
				c.Raise(executionOf(c).toLua(answer))
			}
			return lua.Values(executionOf(c).toLua(answer))
		},
		"pcall": func(c *lua.Call) []lua.Value {
			return lua.Values(executionOf(c).toLua(executionOf(c).callCommand(c.Args)))
		},
		"error_reply": func(c *lua.Call) []lua.Value {
			text := strings.TrimPrefix(c.StringArg(1), "-")
			if !strings.Contains(text, " ") {
				text = "ERR " + text
			}
			return lua.Values(executionOf(c).singleFieldTable("err", c.NewString(text)))
		},
		"status_reply": func(c *lua.Call) []lua.Value {
			return lua.Values(executionOf(c).singleFieldTable("ok", c.NewString(c.StringArg(1))))
		},
		"sha1hex": func(c *lua.Call) []lua.Value {
			if len(c.Args) != 1 {
				c.Raise(executionOf(c).singleFieldTable("err", "ERR wrong number of arguments"))
			}
			text, _ := lua.AsString(c.Arg(1)) // Redis takes any other value as the empty string
			c.CountSteps(len(text) / 32)
			return lua.Values(c.NewString(SHA(text)))
		},
		"setresp": func(c *lua.Call) []lua.Value {
			protocol := c.IntArg(1)
			if protocol != 2 && protocol != 3 {
				c.Raise(executionOf(c).singleFieldTable("err", "ERR RESP version must be 2 or 3."))
			}
			executionOf(c).protocol = protocol
			return nil
		},
		// Kring always replicates a script's writes, and a script may run several times: its log lines would mislead.
		"replicate_commands": func(*lua.Call) []lua.Value { return lua.Values(true) }, "set_repl": nothing, "log": nothing,

		"LOG_DEBUG": 0.0, "LOG_VERBOSE": 1.0, "LOG_NOTICE": 2.0, "LOG_WARNING": 3.0,
		"REPL_NONE": 0.0, "REPL_AOF": 1.0, "REPL_SLAVE": 2.0, "REPL_REPLICA": 2.0, "REPL_ALL": 3.0,
		"REDIS_VERSION": RedisVersion, "REDIS_VERSION_NUM": float64(redisVersionNumber),
	}.Table()
}

func (e *execution) callCommand(values []lua.Value) resp.Value {
	const commandSteps = 20
	if len(values) == 0 {
		return resp.Error("ERR Please specify at least one argument for this redis lib call")
	}
	args := make([]string, len(values))
	for i, v := range values {
		switch v := v.(type) {
		case string:
			args[i] = v
		case float64:
			args[i] = lua.FormatNumber(v, 17)
		default:
			return resp.Error("ERR Lua redis lib command arguments must be strings or integers")
		}
	}
	e.CountSteps(commandSteps + len(args))
	e.CheckBudget() // a command can take long, so look at the clock
	answer, err := e.host.Call(args)
	if err != nil {
		e.Stop(err)
	}
	return answer
}

// singleFieldTable returns a table with one field, such as {ok = "OK"}.
func (e *execution) singleFieldTable(name, value lua.Value) *lua.Table {
	t := e.NewTable()
	e.Set(t, name, value)
	return t
}

// toLua converts the answer of a command.
func (e *execution) toLua(v resp.Value) lua.Value {
	e.CountSteps(1)
	if e.protocol == 2 {
		v = v.InRESP2()
	}
	switch v.Kind {
	case resp.KindNull, resp.KindNullArray:
		if e.protocol == 2 {
			return false
		}
		return nil
	case resp.KindStatus:
		return e.singleFieldTable("ok", e.NewString(v.Text))
	case resp.KindError:
		return e.singleFieldTable("err", e.NewString(v.Text))
	case resp.KindInt:
		return float64(v.Int)
	case resp.KindDouble:
		return e.singleFieldTable("double", v.Float())
	case resp.KindTable:
		return e.itemsToLua(resp.Map(v.Items...))
	case resp.KindArray, resp.KindSet, resp.KindMap, resp.KindPairs:
		return e.itemsToLua(v)
	}
	return e.NewString(v.Text)
}

func (e *execution) itemsToLua(v resp.Value) lua.Value {
	t := e.NewTable()
	for i := range v.Items {
		switch {
		case v.Kind == resp.KindArray:
			e.SetElement(t, i+1, e.toLua(v.Items[i]))
		case v.Kind == resp.KindSet:
			e.Set(t, e.toLua(v.Items[i]), true)
		case i%2 == 1:
		case v.Kind == resp.KindMap:
			e.Set(t, e.toLua(v.Items[i]), e.toLua(v.Items[i+1]))
		default:
			e.SetElement(t, i/2+1, e.toLua(resp.Array(v.Items[i:i+2]...)))
		}
	}
	switch v.Kind {
	case resp.KindSet:
		return e.singleFieldTable("set", t)
	case resp.KindMap:
		return e.singleFieldTable("map", t)
	}
	return t
}

// toRESP converts the result of a script.
func (e *execution) toRESP(value lua.Value, depth int) resp.Value {
	e.CountSteps(1)
	e.ChargeMemory(2 * resp.ItemOverheadBytes) // includes the spare capacity of its array
	switch v := value.(type) {
	case string:
		return resp.Bulk(v)
	case float64:
		return resp.Int(lua.ToInteger(v))
	case bool:
		answer := resp.BoolInt(v)
		if e.protocol == 3 {
			answer.Kind = resp.KindBool
		} else if !v {
			return resp.Null
		}
		return answer
	case *lua.Table:
		const maxDepth = 100
		if depth == maxDepth {
			return resp.Error("ERR reached lua stack limit")
		}
		return e.tableToRESP(v, depth+1)
	}
	return resp.Null
}

func (e *execution) tableToRESP(t *lua.Table, depth int) resp.Value {
	for _, form := range [...]struct {
		field string
		kind  resp.Kind
	}{{"err", resp.KindError}, {"ok", resp.KindStatus}, {"big_number", resp.KindBigNumber}} {
		if text, ok := e.Get(t, form.field).(string); ok {
			return resp.Value{Kind: form.kind, Text: text}
		}
	}
	if n, ok := e.Get(t, "double").(float64); ok {
		return resp.Double(n)
	}
	out := resp.Array()
	if fields, ok := e.Get(t, "map").(*lua.Table); ok {
		for k, v := range e.Fields(fields) {
			out.Items = append(out.Items, e.toRESP(k, depth), e.toRESP(v, depth))
		}
		return resp.Map(out.Items...)
	}
	if members, ok := e.Get(t, "set").(*lua.Table); ok {
		for k := range e.Fields(members) {
			out.Items = append(out.Items, e.toRESP(k, depth))
		}
		return resp.Value{Kind: resp.KindSet, Items: out.Items}
	}
	for i := 1; e.Element(t, i) != nil; i++ {
		out.Items = append(out.Items, e.toRESP(e.Element(t, i), depth))
	}
	return out
}
