package lua

import "strings"

// pattern returns an argument as a pattern, which ends at a zero byte.
func (c *Call) pattern(i int) string {
	text := c.String(i)
	c.Step(len(text) / 256)
	return BeforeZero(text)
}

// search returns string.find or string.match.
func search(positions bool) Builtin {
	return func(c *Call) []Value {
		s, pattern := c.String(1), c.pattern(2)
		start := max(c.position(3, 1, s)-1, 0)
		if positions && (IsTrue(c.Arg(4)) || !strings.ContainsAny(pattern, "^$*+?.([%-")) {
			plain := c.String(2)
			i := strings.Index(s[start:], plain)
			if i < 0 {
				c.Step((len(s) - start) / 256)
				return Values(nil)
			}
			c.Step(i / 256)
			return Values(float64(start+i+1), float64(start+i+len(plain)))
		}
		pattern, anchored := strings.CutPrefix(pattern, "^")
		p := matcher{State: c.State, s: s, pattern: pattern}
		from, to, ok := p.next(start, anchored)
		switch {
		case !ok:
			return Values(nil)
		case !positions:
			return p.values(from, to)
		case len(p.captures) == 0:
			return Values(float64(from+1), float64(to))
		}
		return append(Values(float64(from+1), float64(to)), p.values(from, to)...)
	}
}

func gmatch(c *Call) []Value {
	s, pattern, start := c.String(1), c.pattern(2), 0
	c.Charge(3 * closureBytes)
	return Values(NewFunction(func(c *Call) []Value {
		p := matcher{State: c.State, s: s, pattern: pattern}
		from, to, ok := p.next(start, false)
		if !ok {
			return nil
		}
		start = max(to, from+1)
		return p.values(from, to)
	}))
}

func gsub(c *Call) []Value {
	s := c.String(1)
	pattern, anchored := strings.CutPrefix(c.pattern(2), "^")
	most := c.intOr(4, len(s)+1)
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
func (p *matcher) replace(out *Builder, with Value, from, to int) {
	var value Value
	switch with.(type) {
	case *Function:
		value = p.invokeOne(with, p.values(from, to)...)
	case *Table:
		value = p.Index(with, p.value(0, from, to))
	default:
		p.expand(out, ToString(with), from, to)
		return
	}
	switch {
	case !IsTrue(value):
		out.Add(p.s[from:to])
	case isText(value):
		out.Add(ToString(value))
	default:
		p.Errorf("invalid replacement value (a %s)", TypeOf(value))
	}
}

// expand adds a template, in which %0 is the match and %1 to %9 are its captures.
func (p *matcher) expand(out *Builder, template string, from, to int) {
	for {
		p.Step(1)
		text, rest, found := strings.Cut(template, "%")
		out.Add(text)
		switch {
		case !found:
			return
		case rest == "": // Lua takes the byte that ends a string in C
			out.Add("\x00")
			return
		case rest[0] == '0':
			out.Add(p.s[from:to])
		case isDigit(rest[0]):
			out.Add(ToString(p.value(int(rest[0]-'1'), from, to)))
		default:
			out.Add(rest[:1])
		}
		template = rest[1:]
	}
}
