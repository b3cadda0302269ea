package script

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

func (m *machine) stringLibrary() library {
	return library{
		"len": func(vm *lua.LState) int { return results(vm, lua.LNumber(len(stringAt(vm, 1)))) },
		"sub": func(vm *lua.LState) int {
			m.charge(vm, stringBytes) // the bytes are shared
			return results(vm, lua.LString(substring(stringAt(vm, 1), m.integer(vm, 2), m.integerOr(vm, 3, -1))))
		},
		"lower":   m.transform(shiftLetters('A', 'a')),
		"upper":   m.transform(shiftLetters('a', 'A')),
		"reverse": m.transform(slices.Reverse[[]byte]),
		"rep": func(vm *lua.LState) int {
			s, n := stringAt(vm, 1), max(m.integer(vm, 2), 0)
			m.charge(vm, stringBytes+len(s)*n)
			return results(vm, lua.LString(strings.Repeat(s, n)))
		},
		"byte": m.bytesOf, "char": m.char, "format": m.format,
		"find": m.search(true), "match": m.search(false), "gmatch": m.gmatch, "gfind": m.gmatch, "gsub": m.gsub,
	}
}

// substring takes Lua's positions: they begin at 1, are inclusive, and count from the end if they are negative.
func substring(s string, first, last int) string {
	if first < 0 {
		first += len(s) + 1
	}
	if last < 0 {
		last += len(s) + 1
	}
	first, last = max(first, 1), min(last, len(s))
	if first > last {
		return ""
	}
	return s[first-1 : last]
}

// transform returns a function that changes a copy of its argument.
func (m *machine) transform(change func([]byte)) lua.LGFunction {
	return func(vm *lua.LState) int {
		s := stringAt(vm, 1)
		m.charge(vm, stringBytes+len(s))
		b := []byte(s)
		change(b)
		return results(vm, lua.LString(resp.Text(b)))
	}
}

// shiftLetters changes the case of ASCII letters, and leaves all other bytes.
func shiftLetters(from, to byte) func([]byte) {
	return func(b []byte) {
		for i, c := range b {
			if c-from < 26 {
				b[i] = c - from + to
			}
		}
	}
}

func (m *machine) bytesOf(vm *lua.LState) int {
	first := m.integerOr(vm, 2, 1)
	s := substring(stringAt(vm, 1), first, m.integerOr(vm, 3, first))
	if len(s) > maxResults {
		vm.RaiseError("string slice too long")
	}
	m.step(vm, len(s))
	for i := range len(s) {
		vm.Push(lua.LNumber(s[i]))
	}
	return len(s)
}

func (m *machine) char(vm *lua.LState) int {
	b := make([]byte, vm.GetTop())
	for i := range b {
		c := m.integer(vm, i+1)
		if c < 0 || c > math.MaxUint8 {
			vm.ArgError(i+1, "invalid value")
		}
		b[i] = byte(c)
	}
	return results(vm, m.text(vm, resp.Text(b)))
}

// builder builds a string, and counts each part before it grows.
type builder struct {
	m  *machine
	vm *lua.LState
	b  []byte
}

func (b *builder) add(s string) {
	b.m.charge(b.vm, 2*len(s)) // with the spare capacity
	b.b = append(b.b, s...)
}

func (b *builder) value() lua.LValue {
	b.m.charge(b.vm, stringBytes)
	return lua.LString(resp.Text(b.b))
}

// directive matches what follows a percent sign: flags, width, precision and verb.
var directive = regexp.MustCompile(`^([-+ #0]{0,5})(\d{0,2})(\.\d{0,2})?([cdiouxXeEfgGqs])`)

func (m *machine) format(vm *lua.LState) int {
	out, rest := builder{m: m, vm: vm}, stringAt(vm, 1)
	for argument := 2; ; {
		m.step(vm, 10)
		text, after, found := strings.Cut(rest, "%")
		out.add(text)
		if !found {
			return results(vm, out.value())
		}
		if rest, found = strings.CutPrefix(after, "%"); found {
			out.add("%")
			continue
		}
		d := directive.FindStringSubmatch(after[:min(len(after), 16)])
		if d == nil {
			vm.RaiseError("invalid option '%%%.1s' to 'format'", after)
		}
		m.formatOne(&out, argument, d[1], d[2], d[3], d[4])
		argument, rest = argument+1, after[len(d[0]):]
	}
}

var quoter = strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`)

func (m *machine) formatOne(out *builder, argument int, flags, width, precision, verb string) {
	vm, spec := out.vm, "%"+flags+width+precision
	switch verb {
	case "d", "i":
		out.add(fmt.Sprintf(spec+"d", int64(m.number(vm, argument))))
	case "o", "u", "x", "X":
		out.add(fmt.Sprintf(spec+strings.Replace(verb, "u", "d", 1), uint64(int64(m.number(vm, argument)))))
	case "c":
		pad(out, string([]byte{byte(m.integer(vm, argument))}), flags, width)
	case "q":
		s := stringAt(vm, argument)
		m.charge(vm, 4*len(s))
		out.add(`"` + quoter.Replace(s) + `"`)
	case "s":
		s := stringAt(vm, argument)
		if precision != "" {
			s = s[:min(len(s), decimal(precision[1:]))]
		}
		pad(out, s, flags, width)
	default:
		f := m.number(vm, argument)
		switch {
		case math.IsInf(f, 0) || math.IsNaN(f):
			pad(out, formatNumber(f, 1), flags, width)
		case precision == "":
			out.add(fmt.Sprintf(spec+".6"+verb, f))
		default:
			out.add(fmt.Sprintf(spec+verb, f))
		}
	}
}

// pad adds s with spaces. Unlike package fmt, it counts bytes and not characters.
func pad(out *builder, s, flags, width string) {
	spaces := strings.Repeat(" ", max(decimal(width)-len(s), 0))
	if strings.Contains(flags, "-") {
		out.add(s)
		out.add(spaces)
		return
	}
	out.add(spaces)
	out.add(s)
}

func decimal(digits string) (n int) {
	for _, c := range digits {
		n = 10*n + int(c-'0')
	}
	return n
}
