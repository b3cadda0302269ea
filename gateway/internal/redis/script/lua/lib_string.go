package lua

import (
	"math"
	"slices"
	"strings"
)

var stringLibrary, stringMetatable *Table

func init() { // the functions refer to the metatable
	gmatch := NewFunction(gmatch)
	stringLibrary = Library{
		"len": func(c *Call) []Value { return Values(float64(len(c.StringArg(1)))) },
		"sub": func(c *Call) []Value {
			s := c.StringArg(1)
			c.NumberArg(2)
			c.ChargeMemory(stringBytes) // the bytes are shared
			return Values(substring(s, c.positionArg(2, 0, s), c.positionArg(3, -1, s)))
		},
		"lower": transform(shiftLetters('A', 'a')), "upper": transform(shiftLetters('a', 'A')), "reverse": transform(slices.Reverse[[]byte]),
		"rep": func(c *Call) []Value {
			s, n := c.StringArg(1), max(c.IntArg(2), 0)
			c.ChargeMemory(stringBytes + len(s)*n)
			return Values(strings.Repeat(s, n))
		},
		"byte": stringByte, "char": char, "format": format,
		"find": findBuiltin(true), "match": findBuiltin(false), "gmatch": gmatch, "gfind": gmatch, "gsub": gsub,
	}.Table()
	stringMetatable = Library{"__index": stringLibrary}.Table()
}

// positionArg returns an argument as a position in s, from 1. A negative argument counts from the end. The result is at least 0.
func (c *Call) positionArg(i, otherwise int, s string) int {
	n := int64(otherwise)
	if c.Arg(i) != nil {
		n = ToInteger(c.NumberArg(i))
	}
	if n < 0 {
		n += int64(len(s)) + 1
	}
	return int(min(max(n, 0), int64(len(s))+1))
}

// substring returns the bytes from first to last, as far as s has them.
func substring(s string, first, last int) string {
	first, last = max(first, 1), min(last, len(s))
	if first > last {
		return ""
	}
	return s[first-1 : last]
}

// transform returns a function that changes a copy of its argument.
func transform(change func([]byte)) Builtin {
	return func(c *Call) []Value {
		s := c.StringArg(1)
		c.ChargeMemory(stringBytes + len(s))
		b := []byte(s)
		change(b)
		return Values(textOf(b))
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

func stringByte(c *Call) []Value {
	s := c.StringArg(1)
	first := c.positionArg(2, 1, s)
	s = substring(s, first, c.positionArg(3, first, s))
	if !c.resultsFit(len(s)) {
		c.Errorf("stack overflow (string slice too long)")
	}
	values := make([]Value, len(s))
	for i := range values {
		values[i] = float64(s[i])
	}
	return values
}

func char(c *Call) []Value {
	b := make([]byte, len(c.Args))
	for i := range b {
		code := c.IntArg(i + 1)
		if code < 0 || code > math.MaxUint8 {
			c.ArgError(i+1, "invalid value")
		}
		b[i] = byte(code)
	}
	return Values(c.NewString(textOf(b)))
}
