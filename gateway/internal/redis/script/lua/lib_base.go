package lua

import (
	"errors"
	"strconv"
	"strings"
)

// Standard returns the global variables of the standard libraries. The caller may add to the result.
func Standard() Library {
	return Library{
		"_VERSION": "Lua 5.1", "string": stringLibrary, "table": tableLibrary(), "math": mathLibrary(),
		"assert": assert, "error": raise, "pcall": pcall, "xpcall": xpcall, "select": selectArguments, "unpack": unpack,
		"tonumber": toNumber, "tostring": toString, "getmetatable": getMetatable, "setmetatable": setMetatable, "next": next,
		"pairs":    iteratorBuiltin(NewFunction(next), nil),
		"ipairs":   iteratorBuiltin(NewFunction(nextElement), 0.0),
		"type":     func(c *Call) []Value { return Values(typeNames[TypeOf(c.RequiredArg(1))]) },
		"rawequal": func(c *Call) []Value { return Values(c.rawEqual(c.RequiredArg(1), c.RequiredArg(2))) },
		"rawget":   func(c *Call) []Value { return Values(c.Get(c.tableArg(1), c.RequiredArg(2))) },
		"rawset": func(c *Call) []Value {
			c.Set(c.tableArg(1), c.RequiredArg(2), c.RequiredArg(3))
			return c.Args[:1]
		},
	}
}

// typeNames has the results of type. A new Value for each call would be memory that nothing counts.
var typeNames = map[string]Value{
	"nil": "nil", "boolean": "boolean", "number": "number", "string": "string", "table": "table", "function": "function", "userdata": "userdata",
}

func assert(c *Call) []Value {
	switch {
	case IsTrue(c.RequiredArg(1)):
	case c.Arg(2) == nil:
		c.Errorf("assertion failed!")
	default:
		c.Raise(c.join([]string{c.sourcePosition(1), TruncateAtNUL(c.StringArg(2))}))
	}
	return c.Args
}

func raise(c *Call) []Value {
	level := c.intArgOr(2, 1)
	if text, ok := AsString(c.Arg(1)); ok && level > 0 {
		c.Raise(c.join([]string{c.sourcePosition(level), text}))
	}
	c.Raise(c.Arg(1))
	return nil
}

func pcall(c *Call) []Value {
	results, raised := c.ProtectedCall(c.RequiredArg(1), c.Args[1:]...)
	if raised != nil {
		return Values(false, raised.Value)
	}
	return append(Values(true), results...)
}

// xpcall runs the handler after the stack is unwound. Only the library debug could tell the difference.
func xpcall(c *Call) []Value {
	handler, ok := c.RequiredArg(2).(*Function)
	results, raised := c.ProtectedCall(c.Arg(1))
	if raised == nil {
		return append(Values(true), results...)
	}
	for tries := c.nativeDepth; ok && tries < maxNativeCallDepth; tries++ { // the handler also gets its own errors
		if results, raised = c.ProtectedCall(handler, raised.Value); raised == nil {
			return Values(false, valueAt(results, 0))
		}
	}
	return Values(false, "error in error handling")
}

func selectArguments(c *Call) []Value {
	if text, ok := c.Arg(1).(string); ok && strings.HasPrefix(text, "#") {
		return Values(float64(len(c.Args) - 1))
	}
	i := c.IntArg(1)
	if i < 0 {
		i += len(c.Args)
	}
	if i < 1 {
		c.ArgError(1, "index out of range")
	}
	return c.Args[min(i, len(c.Args)):]
}

func unpack(c *Call) []Value {
	t := c.tableArg(1)
	first := c.intArgOr(2, 1)
	count := max(c.intArgOr(3, c.Length(t))-first+1, 0)
	if !c.resultsFit(count) {
		c.Errorf("too many results to unpack")
	}
	values := make([]Value, count)
	for i := range values {
		values[i] = c.Element(t, first+i)
	}
	return values
}

func toNumber(c *Call) []Value {
	var n float64
	var ok bool
	if base := c.intArgOr(2, 10); base == 10 {
		n, ok = c.toNumber(c.RequiredArg(1))
	} else {
		text := c.StringArg(1)
		if base < 2 || base > 36 {
			c.ArgError(2, "base out of range")
		}
		c.CountSteps(len(text) / 8)
		n, ok = parseUnsigned(text, base)
	}
	if !ok {
		return Values(nil)
	}
	return Values(n)
}

// parseUnsigned accepts what C's strtoul accepts, between spaces.
func parseUnsigned(text string, base int) (float64, bool) {
	text, negative := strings.CutPrefix(strings.Trim(TruncateAtNUL(text), spaces), "-")
	if !negative {
		text = strings.TrimPrefix(text, "+")
	}
	if base == 16 && hasPrefixFold(text, "0x") {
		text = text[2:]
	}
	for i := range len(text) { // ParseUint does not look behind an overflow
		if _, err := strconv.ParseUint(text[i:i+1], base, 8); err != nil {
			return 0, false
		}
	}
	n, err := strconv.ParseUint(text, base, 64)
	if negative && err == nil {
		n = -n
	}
	return float64(n), err == nil || errors.Is(err, strconv.ErrRange)
}

func toString(c *Call) []Value {
	v := c.RequiredArg(1)
	if method := c.metamethod(v, "__tostring"); method != nil {
		return Values(c.invokeOne(method, v))
	}
	if _, ok := v.(string); ok {
		return c.Args[:1]
	}
	return Values(c.NewString(ToString(v)))
}

func getMetatable(c *Call) []Value {
	meta := metatableOf(c.RequiredArg(1))
	if meta == nil {
		return Values(nil)
	}
	if shown := c.Get(meta, "__metatable"); shown != nil {
		return Values(shown)
	}
	return Values(meta)
}

func setMetatable(c *Call) []Value {
	t := c.tableArg(1)
	meta, ok := c.Arg(2).(*Table)
	if !ok && (len(c.Args) < 2 || c.Arg(2) != nil) {
		c.ArgError(2, "nil or table expected")
	}
	if c.metamethod(t, "__metatable") != nil {
		c.Errorf("cannot change a protected metatable")
	}
	c.requireWritable(t)
	t.meta = meta
	return c.Args[:1]
}

func iteratorBuiltin(iterator *Function, first Value) Builtin {
	return func(c *Call) []Value { return Values(iterator, c.tableArg(1), first) }
}

func next(c *Call) []Value {
	key, value := c.next(c.tableArg(1), c.Arg(2))
	if key == nil {
		return Values(nil)
	}
	return Values(key, value)
}

func nextElement(c *Call) []Value {
	i := c.IntArg(2) + 1
	if v := c.Element(c.tableArg(1), i); v != nil {
		return Values(float64(i), v)
	}
	return nil
}
