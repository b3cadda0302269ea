package script

import (
	"fmt"
	"math"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/script/lua"
)

// cjson passes all bytes of a string through. Package encoding/json would replace those that are not UTF-8.

const maxJSONDepth = 1000

func jsonLibrary() *lua.Table {
	return lua.Library{
		"encode": func(c *lua.Call) []lua.Value {
			if len(c.Args) != 1 {
				c.ArgError(1, "expected 1 argument")
			}
			out := lua.Builder{State: c.State}
			encodeJSON(&out, c.Arg(1), 0)
			return lua.Values(out.Value())
		},
		"decode": decodeJSON, "null": lua.Null{},
	}.Table()
}

func encodeJSON(out *lua.Builder, value lua.Value, depth int) {
	out.State.CountSteps(1)
	switch v := value.(type) {
	case nil, lua.Null:
		out.Add("null")
	case bool:
		out.Add(lua.ToString(v))
	case float64:
		encodeJSONNumber(out, v)
	case string:
		encodeJSONString(out, v)
	case *lua.Table:
		if depth == maxJSONDepth {
			out.State.Errorf("Cannot serialise, excessive nesting (%d)", depth+1)
		}
		out.State.ChargeRecursion(depth)
		encodeJSONTable(out, v, depth+1)
	default:
		out.State.Errorf("Cannot serialise %s: type not supported", lua.TypeOf(value))
	}
}

func encodeJSONNumber(out *lua.Builder, n float64) {
	if math.IsInf(n, 0) || math.IsNaN(n) {
		out.State.Errorf("Cannot serialise number: must not be NaN or Inf")
	}
	out.Add(lua.ToString(n))
}

func encodeJSONTable(out *lua.Builder, t *lua.Table, depth int) {
	if n := arrayLength(out.State, t); n > 0 {
		for i, separator := 1, "["; i <= n; i, separator = i+1, "," {
			out.Add(separator)
			encodeJSON(out, out.State.Element(t, i), depth)
		}
		out.Add("]")
		return
	}
	out.Add("{")
	separator := ""
	for k, v := range out.State.Fields(t) {
		out.Add(separator)
		switch k := k.(type) {
		case string:
			encodeJSONString(out, k)
		case float64:
			out.Add(`"`)
			encodeJSONNumber(out, k)
			out.Add(`"`)
		default:
			out.State.Errorf("Cannot serialise %s: table key must be a number or string", lua.TypeOf(k))
		}
		out.Add(":")
		encodeJSON(out, v, depth)
		separator = ","
	}
	out.Add("}")
}

// arrayLength returns the highest key if all keys are positive integers, and otherwise 0. As in cjson on x86-64, a key that
// exceeds an int32 resets the highest key, so that such a table can become an object.
func arrayLength(s *lua.State, t *lua.Table) int {
	highest, count := 0.0, 0.0
	for k := range s.Fields(t) {
		n, ok := k.(float64)
		if !ok || n < 1 || n != math.Floor(n) {
			return 0
		}
		highest, count = max(highest, n), count+1
		if highest > math.MaxInt32 {
			highest = math.MinInt32
		}
	}
	if highest > 10 && highest > 2*count {
		s.Errorf("Cannot serialise table: excessively sparse array")
	}
	return int(highest)
}

// The bytes that have a short escape in JSON, and the letters of those escapes.
const (
	escapedBytes  = "\"\\/\b\f\n\r\t"
	escapeLetters = `"\/bfnrt`
)

func encodeJSONString(out *lua.Builder, s string) {
	out.Add(`"`)
	plain := 0
	for i := range len(s) {
		c := s[i]
		if c >= ' ' && c != 0x7f && c != '"' && c != '\\' && c != '/' {
			continue
		}
		out.State.CountSteps(1)
		out.Add(s[plain:i])
		plain = i + 1
		if k := strings.IndexByte(escapedBytes, c); k >= 0 {
			out.Add(`\` + escapeLetters[k:k+1])
		} else {
			out.Add(fmt.Sprintf(`\u%04x`, c))
		}
	}
	out.Add(s[plain:])
	out.Add(`"`)
}
