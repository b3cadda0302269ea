package lua

import (
	"math"
	"strings"
)

// maxMetatableChain bounds a chain of __index or __newindex.
const maxMetatableChain = 100

func metatableOf(v Value) *Table {
	switch v := v.(type) {
	case *Table:
		return v.meta
	case string:
		return stringMetatable
	}
	return nil
}

func (s *State) metamethod(v Value, event string) Value {
	if meta := metatableOf(v); meta != nil {
		return s.getHashed(meta, event, hashString(event))
	}
	return nil
}

// binaryMetamethod returns the metamethod of a, or else that of b.
func (s *State) binaryMetamethod(a, b Value, event string) Value {
	if method := s.metamethod(a, event); method != nil {
		return method
	}
	return s.metamethod(b, event)
}

// sharedMetamethod returns the metamethod of a and b if both have the same.
func (s *State) sharedMetamethod(a, b Value, event string) Value {
	if method := s.metamethod(a, event); method != nil && s.rawEqual(method, s.metamethod(b, event)) {
		return method
	}
	return nil
}

func (s *State) invokeOne(function Value, args ...Value) Value {
	return valueAt(s.Invoke(function, args...), 0)
}

// Index is object[key], with metamethods.
func (s *State) Index(object, key Value) Value { return s.index(object, key, nil) }

// index gets the expression of the object, for errors. It may be nil.
func (s *State) index(object, key Value, from expression) Value {
	for range maxMetatableChain {
		t, isTable := object.(*Table)
		if isTable {
			if v := s.Get(t, key); v != nil || t.meta == nil {
				return v
			}
		}
		switch method := s.metamethod(object, "__index").(type) {
		case nil:
			if !isTable {
				s.failType("index", object, variableInfoOf(from))
			}
			return nil
		case *Function:
			return s.invokeOne(method, object, key)
		default:
			s.CountSteps(1)
			object, from = method, nil
		}
	}
	s.failf("loop in gettable")
	return nil
}

func (s *State) setIndex(object, key, value Value, from expression) {
	for range maxMetatableChain {
		method := s.metamethod(object, "__newindex")
		if t, ok := object.(*Table); ok {
			// Lua adds the key also if a metamethod then takes the value.
			if place := s.valueSlot(t, key); *place != nil || method == nil {
				*place = value
				return
			}
		}
		switch method.(type) {
		case nil:
			s.failType("index", object, variableInfoOf(from))
		case *Function:
			s.Invoke(method, object, key, value)
			return
		}
		s.CountSteps(1)
		object, from = method, nil
	}
	s.failf("loop in settable")
}

// opNegate is the operator of -a.
const opNegate = '~'

var arithmeticMetamethods = map[byte]string{'+': "__add", '-': "__sub", '*': "__mul", '/': "__div", '%': "__mod", '^': "__pow", opNegate: "__unm"}

func calculate(operator byte, x, y float64) float64 {
	switch operator {
	case '+':
		return x + y
	case '-':
		return x - y
	case '*':
		return x * y
	case '/':
		return x / y
	case '%':
		return x - float64(math.Floor(x/y)*y) // the conversion forbids a fused operation
	case '^':
		return pow(x, y)
	}
	return -x
}

func (s *State) arithmetic(operator byte, a, b Value, from *operands) Value {
	x, leftIsNumber := s.toNumber(a)
	if y, ok := s.toNumber(b); ok && leftIsNumber {
		return calculate(operator, x, y)
	}
	if method := s.binaryMetamethod(a, b, arithmeticMetamethods[operator]); method != nil {
		return s.invokeOne(method, a, b)
	}
	if leftIsNumber {
		s.failType("perform arithmetic on", b, variableInfoOf(from.right))
	}
	s.failType("perform arithmetic on", a, variableInfoOf(from.left))
	return nil
}

func (s *State) rawEqual(a, b Value) bool {
	s.countCompareSteps(a)
	return a == b
}

func (s *State) equal(a, b Value) bool {
	if s.rawEqual(a, b) {
		return true
	}
	if t, ok := a.(*Table); !ok || t.meta == nil {
		return false
	}
	method := s.sharedMetamethod(a, b, "__eq")
	return method != nil && IsTrue(s.invokeOne(method, a, b))
}

// less is a < b, or a <= b. It compares strings by their bytes.
func (s *State) less(a, b Value, orEqual bool) bool {
	switch x := a.(type) {
	case float64:
		if y, ok := b.(float64); ok {
			return x < y || orEqual && x == y
		}
	case string:
		if y, ok := b.(string); ok {
			s.CountSteps(min(len(x), len(y)) / 256)
			return x < y || orEqual && x == y
		}
	}
	if TypeOf(a) != TypeOf(b) {
		s.failf("attempt to compare %s with %s", TypeOf(a), TypeOf(b))
	}
	if method := s.sharedMetamethod(a, b, "__le"); orEqual && method != nil {
		return IsTrue(s.invokeOne(method, a, b))
	}
	method := s.sharedMetamethod(a, b, "__lt")
	switch {
	case method == nil:
		s.failf("attempt to compare two %s values", TypeOf(a))
	case orEqual:
		return !IsTrue(s.invokeOne(method, b, a))
	}
	return IsTrue(s.invokeOne(method, a, b))
}

func isStringOrNumber(v Value) bool {
	switch v.(type) {
	case string, float64:
		return true
	}
	return false
}

// concatenate joins values from right to left. It joins neighbouring strings at once, without strings in between.
func (s *State) concatenate(values []Value, from expressionList) Value {
	for last := len(values) - 1; last > 0; last = len(values) - 1 {
		first := last - 1
		if a, b := values[first], values[last]; !isStringOrNumber(a) || !isStringOrNumber(b) {
			method := s.binaryMetamethod(a, b, "__concat")
			if method == nil {
				if isStringOrNumber(a) {
					first = last
				}
				s.failType("concatenate", values[first], variableInfoOf(from[first]))
			}
			values = append(values[:first], s.invokeOne(method, a, b))
			continue
		}
		for first > 0 && isStringOrNumber(values[first-1]) {
			first--
		}
		parts := make([]string, 0, 8)
		for _, v := range values[first:] {
			text, _ := AsString(v)
			parts = append(parts, text)
		}
		values = append(values[:first], s.join(parts))
	}
	return values[0]
}

// join counts the result before it allocates it.
func (s *State) join(parts []string) Value {
	size := stringBytes
	for _, part := range parts {
		size += len(part)
	}
	s.ChargeMemory(size)
	return strings.Join(parts, "")
}
