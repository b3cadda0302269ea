package script

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
)

// cjson passes all bytes of a string through. Package encoding/json would replace those that are not UTF-8.

const maxJSONDepth = 1000

func (m *machine) jsonModule(vm *lua.LState) *lua.LTable {
	module := m.module(vm, library{
		"encode": func(vm *lua.LState) int {
			out := builder{m: m, vm: vm}
			m.encodeJSON(&out, vm.CheckAny(1), 0)
			return results(vm, out.value())
		},
		"decode": func(vm *lua.LState) int {
			d := jsonDecoder{m: m, vm: vm, text: stringAt(vm, 1)}
			m.step(vm, len(d.text)/8)
			v := d.value(0)
			d.expect(d.peek() == 0 && d.at == len(d.text), "the end")
			return results(vm, v)
		},
	})
	module.RawSetString("null", m.null)
	return module
}

func (m *machine) encodeJSON(out *builder, value lua.LValue, depth int) {
	m.step(out.vm, 1)
	switch v := value.(type) {
	case *lua.LNilType, *lua.LUserData:
		out.add("null")
	case lua.LBool:
		out.add(v.String())
	case lua.LNumber:
		if math.IsInf(float64(v), 0) || math.IsNaN(float64(v)) {
			out.vm.RaiseError("Cannot serialise number: must not be NaN or Inf")
		}
		out.add(toString(v))
	case lua.LString:
		encodeJSONString(out, string(v))
	case *lua.LTable:
		if depth == maxJSONDepth {
			out.vm.RaiseError("Cannot serialise, excessive nesting (%d)", depth+1)
		}
		m.encodeJSONTable(out, v, depth+1)
	default:
		out.vm.RaiseError("Cannot serialise %s: type not supported", value.Type())
	}
}

func (m *machine) encodeJSONTable(out *builder, t *lua.LTable, depth int) {
	if n := m.arrayLength(out.vm, t); n > 0 {
		for i, separator := 1, "["; i <= n; i, separator = i+1, "," {
			out.add(separator)
			m.encodeJSON(out, t.RawGet(lua.LNumber(i)), depth)
		}
		out.add("]")
		return
	}
	out.add("{")
	separator := ""
	for k, v := t.Next(lua.LNil); k != lua.LNil; k, v = t.Next(k) {
		if !lua.LVCanConvToString(k) {
			out.vm.RaiseError("Cannot serialise %s: table key must be a number or string", k.Type())
		}
		out.add(separator)
		encodeJSONString(out, toString(k))
		out.add(":")
		m.encodeJSON(out, v, depth)
		separator = ","
	}
	out.add("}")
}

// arrayLength returns the highest key if all keys are positive integers, and otherwise 0.
func (m *machine) arrayLength(vm *lua.LState, t *lua.LTable) (highest int) {
	count := 0
	for k, _ := t.Next(lua.LNil); k != lua.LNil; k, _ = t.Next(k) {
		m.step(vm, 1)
		i, ok := sequenceIndex(k)
		if !ok {
			return 0
		}
		highest, count = max(highest, i), count+1
	}
	if highest > 10 && highest > 2*count {
		vm.RaiseError("Cannot serialise table: excessively sparse array")
	}
	return highest
}

// The bytes that have a short escape in JSON, and the letters of those escapes.
const (
	escapedBytes  = "\"\\/\b\f\n\r\t"
	escapeLetters = `"\/bfnrt`
)

func encodeJSONString(out *builder, s string) {
	out.add(`"`)
	plain := 0
	for i := range len(s) {
		c := s[i]
		if c >= ' ' && c != 0x7f && c != '"' && c != '\\' && c != '/' {
			continue
		}
		out.m.step(out.vm, 1)
		out.add(s[plain:i])
		plain = i + 1
		if k := strings.IndexByte(escapedBytes, c); k >= 0 {
			out.add(`\` + escapeLetters[k:k+1])
		} else {
			out.add(fmt.Sprintf(`\u%04x`, c))
		}
	}
	out.add(s[plain:])
	out.add(`"`)
}

type jsonDecoder struct {
	m    *machine
	vm   *lua.LState
	text string
	at   int
}

func (d *jsonDecoder) expect(ok bool, what string) {
	if !ok {
		d.vm.RaiseError("Expected %s but found invalid token at character %d", what, d.at+1)
	}
}

// peek skips spaces, and returns the next byte. At the end, it returns 0.
func (d *jsonDecoder) peek() byte {
	rest := strings.TrimLeft(d.text[d.at:], " \t\r\n")
	d.at = len(d.text) - len(rest)
	if rest == "" {
		return 0
	}
	return rest[0]
}

// take skips a token if it comes next.
func (d *jsonDecoder) take(token string) bool {
	if d.peek() != token[0] || !strings.HasPrefix(d.text[d.at:], token) {
		return false
	}
	d.at += len(token)
	return true
}

func (d *jsonDecoder) value(depth int) lua.LValue {
	d.m.step(d.vm, 1)
	if depth > maxJSONDepth {
		d.vm.RaiseError("Found too many nested data structures (%d) at character %d", depth, d.at)
	}
	switch {
	case d.peek() == '"':
		return d.string()
	case d.take("{"):
		return d.table("}", depth+1)
	case d.take("["):
		return d.table("]", depth+1)
	case d.take("true"):
		return lua.LTrue
	case d.take("false"):
		return lua.LFalse
	case d.take("null"):
		return d.m.null
	}
	rest := d.text[d.at:]
	length := len(rest) - len(strings.TrimLeft(rest, "+-.0123456789eE"))
	n, ok := parseNumber(rest[:length])
	d.expect(ok, "value")
	d.at += length
	return lua.LNumber(n)
}

func (d *jsonDecoder) table(closing string, depth int) lua.LValue {
	t := d.m.newTable(d.vm)
	for i := 1; !d.take(closing); i++ {
		d.expect(i == 1 || d.take(","), "comma or "+closing)
		var key lua.LValue = lua.LNumber(i)
		if closing == "}" {
			d.expect(d.peek() == '"', "object key string")
			key = d.string()
			d.expect(d.take(":"), "colon")
		}
		d.m.rawSet(d.vm, t, key, d.value(depth))
	}
	return t
}

func (d *jsonDecoder) string() lua.LValue {
	out := builder{m: d.m, vm: d.vm}
	for d.at++; ; {
		rest := d.text[d.at:]
		n := strings.IndexAny(rest, `"\`)
		d.expect(n >= 0, "the end of the string")
		out.add(rest[:n])
		d.at += n
		if rest[n] == '"' {
			d.at++
			return out.value()
		}
		d.expect(n+1 < len(rest), "an escape")
		if k := strings.IndexByte(escapeLetters, rest[n+1]); k >= 0 {
			out.add(escapedBytes[k : k+1])
			d.at += 2
			continue
		}
		r := d.codeUnit()
		if utf16.IsSurrogate(r) {
			r = utf16.DecodeRune(r, d.codeUnit())
			d.expect(r != utf8.RuneError, "a surrogate pair")
		}
		out.add(string(r))
	}
}

// codeUnit reads an escape such as \u00e9.
func (d *jsonDecoder) codeUnit() rune {
	digits, ok := strings.CutPrefix(d.text[d.at:], `\u`)
	d.expect(ok && len(digits) >= 4, "an escape")
	n, err := strconv.ParseUint(digits[:4], 16, 16)
	d.expect(err == nil, "an escape")
	d.at += len(`\u0000`)
	return rune(n)
}
