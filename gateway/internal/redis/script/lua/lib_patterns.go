package lua

import "strings"

// patternArg returns an argument as a pattern, which ends at a zero byte.
func (c *Call) patternArg(i int) string {
	text := c.StringArg(i)
	c.CountSteps(len(text) / 256)
	return TruncateAtNUL(text)
}

// findBuiltin returns string.find or string.match.
func findBuiltin(positions bool) Builtin {
	return func(c *Call) []Value {
		s, pattern := c.StringArg(1), c.patternArg(2)
		start := max(c.positionArg(3, 1, s)-1, 0)
		if positions && (IsTrue(c.Arg(4)) || !strings.ContainsAny(pattern, "^$*+?.([%-")) {
			plain := c.StringArg(2)
			i := strings.Index(s[start:], plain)
			if i < 0 {
				c.CountSteps((len(s) - start) / 256)
				return Values(nil)
			}
			c.CountSteps(i / 256)
			return Values(float64(start+i+1), float64(start+i+len(plain)))
		}
		pattern, anchored := strings.CutPrefix(pattern, "^")
		p := matcher{State: c.State, s: s, pattern: pattern}
		from, to, ok := p.next(start, anchored)
		switch {
		case !ok:
			return Values(nil)
		case !positions:
			return p.captureValues(from, to)
		case len(p.captures) == 0:
			return Values(float64(from+1), float64(to))
		}
		return append(Values(float64(from+1), float64(to)), p.captureValues(from, to)...)
	}
}

func gmatch(c *Call) []Value {
	s, pattern, start := c.StringArg(1), c.patternArg(2), 0
	c.ChargeMemory(3 * closureBytes)
	return Values(NewFunction(func(c *Call) []Value {
		p := matcher{State: c.State, s: s, pattern: pattern}
		from, to, ok := p.next(start, false)
		if !ok {
			return nil
		}
		start = max(to, from+1)
		return p.captureValues(from, to)
	}))
}

func gsub(c *Call) []Value {
	s := c.StringArg(1)
	pattern, anchored := strings.CutPrefix(c.patternArg(2), "^")
	most := c.intArgOr(4, len(s)+1)
	switch c.Arg(3).(type) {
	case string, float64, *Table, *Function:
	default:
		c.ArgError(3, "string/function/table expected")
	}
	p, out := matcher{State: c.State, s: s, pattern: pattern}, Builder{State: c.State}
	copied, count := 0, 0
	for start := 0; count < most && (count == 0 || !anchored); count++ {
		from, to, ok := p.next(start, anchored)
		if !ok {
			break
		}
		out.Add(s[copied:from])
		p.replace(&out, c.Arg(3), from, to)
		copied, start = to, max(to, from+1)
	}
	out.Add(s[copied:])
	return Values(out.Value(), float64(count))
}

// replace adds what gsub puts in place of a match.
func (m *matcher) replace(out *Builder, with Value, from, to int) {
	var value Value
	switch with.(type) {
	case *Function:
		value = m.invokeOne(with, m.captureValues(from, to)...)
	case *Table:
		value = m.Index(with, m.captureValue(0, from, to))
	default:
		m.expand(out, ToString(with), from, to)
		return
	}
	switch {
	case !IsTrue(value):
		out.Add(m.s[from:to])
	case isStringOrNumber(value):
		out.Add(ToString(value))
	default:
		m.Errorf("invalid replacement value (a %s)", TypeOf(value))
	}
}

// expand adds a template, in which %0 is the match and %1 to %9 are its captures.
func (m *matcher) expand(out *Builder, template string, from, to int) {
	for {
		m.CountSteps(1)
		text, rest, found := strings.Cut(template, "%")
		out.Add(text)
		switch {
		case !found:
			return
		case rest == "": // Lua takes the byte that ends a string in C
			out.Add("\x00")
			return
		case rest[0] == '0':
			out.Add(m.s[from:to])
		case isDigit(rest[0]):
			out.Add(ToString(m.captureValue(int(rest[0]-'1'), from, to)))
		default:
			out.Add(rest[:1])
		}
		template = rest[1:]
	}
}
