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
		"len": func(c *Call) []Value { return Values(float64(len(c.String(1)))) },
		"sub": func(c *Call) []Value {
			s := c.String(1)
			c.Number(2)
			c.Charge(stringBytes) // the bytes are shared
			return Values(between(s, c.position(2, 0, s), c.position(3, -1, s)))
		},
		"lower": transform(shiftLetters('A', 'a')), "upper": transform(shiftLetters('a', 'A')), "reverse": transform(slices.Reverse[[]byte]),
		"rep": func(c *Call) []Value {
			s, n := c.String(1), max(c.Int(2), 0)
			c.Charge(stringBytes + len(s)*n)
			return Values(strings.Repeat(s, n))
		},
		"byte": bytesOf, "char": char, "format": format,
		"find": search(true), "match": search(false), "gmatch": gmatch, "gfind": gmatch, "gsub": gsub,
	}.Table()
	stringMetatable = Library{"__index": stringLibrary}.Table()
}

// position returns an argument as a position in s, from 1. A negative argument counts from the end. The result is at least 0.
func (c *Call) position(i, otherwise int, s string) int {
	n := int64(otherwise)
	if c.Arg(i) != nil {
		n = ToInteger(c.Number(i))
	}
	if n < 0 {
		n += int64(len(s)) + 1
	}
	return int(min(max(n, 0), int64(len(s))+1))
}

// between returns the bytes from first to last, as far as s has them.
func between(s string, first, last int) string {
	first, last = max(first, 1), min(last, len(s))
	if first > last {
		return ""
	}
	return s[first-1 : last]
}

// transform returns a function that changes a copy of its argument.
func transform(change func([]byte)) Builtin {
	return func(c *Call) []Value {
		s := c.String(1)
		c.Charge(stringBytes + len(s))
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

func bytesOf(c *Call) []Value {
	s := c.String(1)
	first := c.position(2, 1, s)
	s = between(s, first, c.position(3, first, s))
	if !c.fits(len(s)) {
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
		code := c.Int(i + 1)
		if code < 0 || code > math.MaxUint8 {
			c.ArgError(i+1, "invalid value")
		}
		b[i] = byte(code)
	}
	return Values(c.Text(textOf(b)))
}
