package lua

import (
	"maps"
	"slices"
	"unsafe"
)

// This file has what Builtins need. Arguments are numbered from 1.

// Library has values by their names. A function is a Builtin.
type Library map[string]any

// unlimited is the Budget for building libraries.
type unlimited struct{}

func (unlimited) CheckSteps(int) error { return nil }
func (unlimited) Charge(int) error     { return nil }

// Table returns the library as a frozen table.
func (l Library) Table() *Table {
	s := NewState(nil, unlimited{})
	t := s.newTable(0, len(l))
	for _, name := range slices.Sorted(maps.Keys(l)) {
		switch v := l[name].(type) {
		case func(*Call) []Value:
			s.Set(t, name, NewFunction(v))
		case Builtin:
			s.Set(t, name, NewFunction(v))
		default:
			s.Set(t, name, v)
		}
	}
	return t.Freeze()
}

// Arg returns an argument, or nil.
func (c *Call) Arg(i int) Value { return valueAt(c.Args, i-1) }

// ArgError raises an error about an argument.
func (c *Call) ArgError(i int, why string) {
	name := "?"
	if c.calleeInfo != nil && c.calleeInfo.kind != "" {
		name = c.calleeInfo.name
		if c.calleeInfo.kind == "method" {
			i--
		}
	}
	if i == 0 {
		c.Errorf("calling '%s' on bad self (%s)", name, why)
	}
	c.Errorf("bad argument #%d to '%s' (%s)", i, name, why)
}

func (c *Call) typeError(i int, expected string) {
	got := "no value"
	if i <= len(c.Args) {
		got = TypeOf(c.Arg(i))
	}
	c.ArgError(i, expected+" expected, got "+got)
}

// RequiredArg returns an argument that must be present.
func (c *Call) RequiredArg(i int) Value {
	if i > len(c.Args) {
		c.ArgError(i, "value expected")
	}
	return c.Args[i-1]
}

// NumberArg returns an argument as a number.
func (c *Call) NumberArg(i int) float64 {
	n, ok := c.toNumber(c.Arg(i))
	if !ok {
		c.typeError(i, "number")
	}
	return n
}

// IntArg returns an argument as C's int: the low 32 bits of its whole part.
func (c *Call) IntArg(i int) int { return int(int32(ToInteger(c.NumberArg(i)))) }

func (c *Call) intArgOr(i, otherwise int) int {
	if c.Arg(i) == nil {
		return otherwise
	}
	return c.IntArg(i)
}

// StringArg returns an argument that is a string or a number.
func (c *Call) StringArg(i int) string {
	text, ok := AsString(c.Arg(i))
	if !ok {
		c.typeError(i, "string")
	}
	return text
}

func (c *Call) tableArg(i int) *Table {
	t, ok := c.Arg(i).(*Table)
	if !ok {
		c.typeError(i, "table")
	}
	return t
}

func (c *Call) functionArg(i int) *Function {
	f, ok := c.Arg(i).(*Function)
	if !ok {
		c.typeError(i, "function")
	}
	return f
}

// resultsFit reports whether a Builtin may return so many values. Lua 5.1 has room for 8,000, with the arguments.
func (c *Call) resultsFit(results int) bool {
	if results+len(c.Args) > 8000 {
		return false
	}
	c.CountSteps(results / 8)
	return true
}

// Builder builds a string, and counts each part before it grows.
type Builder struct {
	State *State
	bytes []byte
}

// Add appends text.
func (b *Builder) Add(text string) {
	b.State.ChargeMemory(2 * len(text)) // includes the spare capacity
	b.bytes = append(b.bytes, text...)
}

// Value returns the string. The Builder must not be used again.
func (b *Builder) Value() Value {
	b.State.ChargeMemory(stringBytes)
	return textOf(b.bytes)
}

// textOf returns bytes as a string, without a copy. The caller must not change them afterwards.
func textOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
