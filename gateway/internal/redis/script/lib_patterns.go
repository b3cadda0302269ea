package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// search returns string.find or string.match.
func (m *machine) search(positions bool) lua.LGFunction {
	return func(vm *lua.LState) int {
		s, pattern, start := stringAt(vm, 1), stringAt(vm, 2), m.integerOr(vm, 3, 1)
		if start < 0 {
			start += len(s) + 1
		}
		start = min(max(start-1, 0), len(s))
		if positions && (lua.LVAsBool(vm.Get(4)) || !strings.ContainsAny(pattern, "^$*+?.([%-")) {
			m.step(vm, (len(s)-start)/256)
			if i := strings.Index(s[start:], pattern); i >= 0 {
				return results(vm, lua.LNumber(start+i+1), lua.LNumber(start+i+len(pattern)))
			}
			return results(vm, lua.LNil)
		}
		pattern, anchored := strings.CutPrefix(pattern, "^")
		p := matcher{m: m, vm: vm, s: s, pattern: pattern}
		from, to, ok := p.next(start, anchored)
		switch {
		case !ok:
			return results(vm, lua.LNil)
		case !positions:
			return results(vm, p.values(from, to)...)
		case len(p.captures) == 0:
			return results(vm, lua.LNumber(from+1), lua.LNumber(to))
		}
		return results(vm, lua.LNumber(from+1), lua.LNumber(to)) + results(vm, p.values(from, to)...)
	}
}

func (m *machine) gmatch(vm *lua.LState) int {
	s, pattern, start := stringAt(vm, 1), stringAt(vm, 2), 0
	m.charge(vm, 2*closureBytes)
	return results(vm, vm.NewFunction(func(vm *lua.LState) int {
		p := matcher{m: m, vm: vm, s: s, pattern: pattern}
		from, to, ok := p.next(start, false)
		if !ok {
			return 0
		}
		start = max(to, from+1)
		return results(vm, p.values(from, to)...)
	}))
}

func (m *machine) gsub(vm *lua.LState) int {
	s := stringAt(vm, 1)
	pattern, anchored := strings.CutPrefix(stringAt(vm, 2), "^")
	vm.CheckTypes(3, lua.LTString, lua.LTNumber, lua.LTTable, lua.LTFunction)
	p, out := matcher{m: m, vm: vm, s: s, pattern: pattern}, builder{m: m, vm: vm}
	copied, count := 0, 0
	for start, most := 0, m.integerOr(vm, 4, len(s)+1); count < most && (count == 0 || !anchored); count++ {
		from, to, ok := p.next(start, anchored)
		if !ok {
			break
		}
		out.add(s[copied:from])
		p.replace(&out, vm.Get(3), from, to)
		copied, start = to, max(to, from+1)
	}
	out.add(s[copied:])
	return results(vm, out.value(), lua.LNumber(count))
}

// replace adds what gsub puts in place of a match.
func (p *matcher) replace(out *builder, with lua.LValue, from, to int) {
	values := p.values(from, to)
	var value lua.LValue
	switch with.Type() {
	case lua.LTFunction:
		value = callOne(p.vm, with, values...)
	case lua.LTTable:
		value = p.vm.GetTable(with, values[0])
	default:
		p.expand(out, toString(with), p.s[from:to], values)
		return
	}
	switch {
	case !lua.LVAsBool(value):
		out.add(p.s[from:to])
	case lua.LVCanConvToString(value):
		out.add(toString(value))
	default:
		p.vm.RaiseError("invalid replacement value (a %s)", value.Type())
	}
}

// expand adds a template, in which %0 is the match and %1 to %9 are its captures.
func (p *matcher) expand(out *builder, template, match string, values []lua.LValue) {
	for {
		p.m.step(p.vm, 1)
		text, rest, _ := strings.Cut(template, "%")
		out.add(text)
		if rest == "" {
			return
		}
		switch n := int(rest[0]) - '0'; {
		case n < 0 || n > 9:
			out.add(rest[:1])
		case n == 0:
			out.add(match)
		case n > len(values):
			p.vm.RaiseError("invalid capture index")
		default:
			out.add(toString(values[n-1]))
		}
		template = rest[1:]
	}
}
