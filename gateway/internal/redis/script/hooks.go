package script

import (
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// The memory of Lua's values in gopher-lua, measured roughly and rounded up.
const (
	stringBytes  = 32
	tableBytes   = 256
	elementBytes = 48  // in a table's slice, with its spare capacity and a boxed number
	fieldBytes   = 192 // in a table's three structures for other keys
	fieldsBytes  = 768 // of those structures, with the first field
	closureBytes = 128 // also for each of its upvalues
)

func (m *machine) hooks() map[string]lua.LGFunction {
	return map[string]lua.LGFunction{
		hookConcat: func(vm *lua.LState) int { return results(vm, m.concat(vm, arguments(vm, 1))) },
		hookSet: func(vm *lua.LState) int {
			m.set(vm, vm.Get(1), vm.Get(2), vm.Get(3))
			return 0
		},
		hookKey: func(vm *lua.LState) int {
			if i, ok := sequenceIndex(vm.Get(1)); ok && i <= maxSequence {
				m.charge(vm, i*elementBytes)
			}
			return 1
		},
		hookTable: func(vm *lua.LState) int { return results(vm, m.adopt(vm, vm.CheckTable(1))) },
		hookClosure: func(vm *lua.LState) int {
			m.charge(vm, closureBytes*(1+len(vm.CheckFunction(1).Upvalues)))
			return 1
		},
		hookNumber: func(vm *lua.LState) int {
			if _, ok := vm.Get(1).(lua.LString); !ok {
				return 1
			}
			n, ok := m.toNumber(vm, vm.Get(1))
			if !ok {
				vm.RaiseError("attempt to perform arithmetic on a string value")
			}
			return results(vm, lua.LNumber(n))
		},
	}
}

// text counts a string that a function has built.
func (m *machine) text(vm *lua.LState, s string) lua.LValue {
	m.charge(vm, stringBytes+len(s))
	return lua.LString(s)
}

// join concatenates strings. It counts the result before it allocates it.
func (m *machine) join(vm *lua.LState, parts []string, separator string) lua.LValue {
	size := stringBytes + len(separator)*len(parts)
	for _, s := range parts {
		size += len(s)
	}
	m.charge(vm, size)
	return lua.LString(strings.Join(parts, separator))
}

func (m *machine) concat(vm *lua.LState, operands []lua.LValue) lua.LValue {
	parts := make([]string, len(operands))
	for i, v := range operands {
		if !lua.LVCanConvToString(v) {
			return m.concatByMetatable(vm, operands)
		}
		parts[i] = toString(v)
	}
	return m.join(vm, parts, "")
}

func (m *machine) concatByMetatable(vm *lua.LState, operands []lua.LValue) lua.LValue {
	right := operands[len(operands)-1]
	for i := len(operands) - 2; i >= 0; i-- {
		left := operands[i]
		if lua.LVCanConvToString(left) && lua.LVCanConvToString(right) {
			right = m.concat(vm, []lua.LValue{left, right})
			continue
		}
		method := vm.GetMetaField(left, "__concat")
		if method == lua.LNil {
			method = vm.GetMetaField(right, "__concat")
		}
		if method == lua.LNil {
			if lua.LVCanConvToString(left) {
				left = right
			}
			vm.RaiseError("attempt to concatenate a %s value", left.Type())
		}
		right = callOne(vm, method, left, right)
	}
	return right
}

// callOne calls a function, and returns its first result.
func callOne(vm *lua.LState, function lua.LValue, args ...lua.LValue) lua.LValue {
	vm.Push(function)
	vm.Call(results(vm, args...), 1)
	result := vm.Get(-1)
	vm.Pop(1)
	return result
}

// newTable returns an empty table. With capacities above 0, gopher-lua does not allocate room for 32 keys at first use.
func (m *machine) newTable(vm *lua.LState) *lua.LTable {
	m.charge(vm, tableBytes)
	return vm.CreateTable(1, 1)
}

// adopt returns a counted copy of the table that a constructor has built.
func (m *machine) adopt(vm *lua.LState, built *lua.LTable) *lua.LTable {
	t := m.newTable(vm)
	for k, v := built.Next(lua.LNil); k != lua.LNil; k, v = built.Next(k) {
		m.step(vm, 1)
		m.rawSet(vm, t, k, v)
	}
	return t
}

func (m *machine) sequence(vm *lua.LState, texts []string) *lua.LTable {
	t := m.newTable(vm)
	for i, s := range texts {
		m.rawSet(vm, t, lua.LNumber(i+1), lua.LString(s))
	}
	return t
}

// set is an assignment to a field, with the metamethod __newindex.
func (m *machine) set(vm *lua.LState, object, key, value lua.LValue) {
	for range lua.MaxTableGetLoop {
		t, ok := object.(*lua.LTable)
		if !ok {
			vm.RaiseError("attempt to index a %s value", object.Type())
		}
		object = vm.GetMetaField(t, "__newindex")
		if object == lua.LNil || t.RawGet(key) != lua.LNil {
			m.rawSet(vm, t, key, value)
			return
		}
		if object.Type() == lua.LTFunction {
			callOne(vm, object, t, key, value)
			return
		}
	}
	vm.RaiseError("loop in settable")
}

func (m *machine) requireWritable(vm *lua.LState, t *lua.LTable) {
	if m.readOnly[t] {
		vm.RaiseError("Attempt to modify a readonly table")
	}
}

// rawSet stores a field, and counts it if it is new.
func (m *machine) rawSet(vm *lua.LState, t *lua.LTable, key, value lua.LValue) {
	m.requireWritable(vm, t)
	if key == lua.LNil || t.RawGet(key) != lua.LNil {
		vm.RawSet(t, key, value)
		return
	}
	if value == lua.LNil {
		return
	}
	switch i, ok := sequenceIndex(key); {
	case ok && i == maxSequence+1 && t.RawGetInt(maxSequence) != lua.LNil:
		m.stop(vm, LimitError("a table of the script has more than 262,143 elements in a row: split its work"))
	case ok && i <= maxSequence:
		m.charge(vm, elementBytes*max(i-t.Len(), 1))
	default:
		m.charge(vm, fieldBytes+firstField(t))
	}
	vm.RawSet(t, key, value)
}

// firstField returns fieldsBytes unless the table has a field outside its slice.
func firstField(t *lua.LTable) int {
	last := lua.LNil
	if n := t.Len(); n > 0 {
		last = lua.LNumber(n)
	}
	if key, _ := t.Next(last); key != lua.LNil {
		return 0
	}
	return fieldsBytes
}

// sequenceIndex reports whether key is a positive integer.
func sequenceIndex(key lua.LValue) (int, bool) {
	n, ok := key.(lua.LNumber)
	return int(n), ok && n >= 1 && n <= math.MaxInt32 && n == lua.LNumber(int(n))
}
