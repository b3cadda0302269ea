package lua

import "fmt"

// Value is nil, a bool, a float64, a string, a *Table, a *Function or Null.
type Value = any

// Null is the only userdata. It stands for JSON's null.
type Null struct{}

// Builtin is a function in Go. It may return a part of its arguments.
type Builtin func(c *Call) []Value

// Function is a closure or a Builtin.
type Function struct {
	builtin  Builtin
	code     *prototype
	upvalues []*cell
}

// NewFunction returns a Builtin as a value.
func NewFunction(b Builtin) *Function { return &Function{builtin: b} }

// cell holds a local variable that closures share.
type cell struct{ value Value }

// The memory of values, rounded up. A slot includes the box of a number.
const (
	stringBytes  = 32
	tableBytes   = 80
	slotBytes    = 24
	nodeBytes    = 56
	closureBytes = 64
	upvalueBytes = 32
)

// Values returns its arguments.
func Values(values ...Value) []Value { return values }

// IsTrue reports whether v counts as true.
func IsTrue(v Value) bool {
	b, isBool := v.(bool)
	return b || !isBool && v != nil
}

// TypeOf returns the name of v's type.
func TypeOf(v Value) string {
	switch v.(type) {
	case nil:
		return "nil"
	case bool:
		return "boolean"
	case float64:
		return "number"
	case string:
		return "string"
	case *Table:
		return "table"
	case *Function:
		return "function"
	}
	return "userdata"
}

// AsString converts a string or a number.
func AsString(v Value) (string, bool) {
	switch v := v.(type) {
	case string:
		return v, true
	case float64:
		return FormatNumber(v, 14), true
	}
	return "", false
}

// ToString is tostring without metamethods.
func ToString(v Value) string {
	switch v := v.(type) {
	case nil:
		return "nil"
	case bool:
		return fmt.Sprint(v)
	case Null:
		return "userdata: (nil)"
	case *Table, *Function:
		return fmt.Sprintf("%s: %p", TypeOf(v), v)
	}
	text, _ := AsString(v)
	return text
}

// valueAt returns the value at position i, or nil behind the last.
func valueAt(values []Value, i int) Value {
	if i < len(values) {
		return values[i]
	}
	return nil
}
