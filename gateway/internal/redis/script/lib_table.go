package script

import (
	"sort"

	lua "github.com/yuin/gopher-lua"
)

func (m *machine) tableLibrary() library {
	return library{
		"getn": func(vm *lua.LState) int { return results(vm, lua.LNumber(vm.CheckTable(1).Len())) },
		"maxn": m.maxN, "insert": m.insert, "remove": m.remove, "concat": m.concatElements, "sort": m.sort,
	}
}

func (m *machine) maxN(vm *lua.LState) int {
	var highest lua.LNumber
	vm.CheckTable(1).ForEach(func(key, _ lua.LValue) {
		m.step(vm, 1)
		if n, ok := key.(lua.LNumber); ok {
			highest = max(highest, n)
		}
	})
	return results(vm, highest)
}

// elementsPerStep is how many elements a table can shift in the time of a step.
const elementsPerStep = 32

func (m *machine) insert(vm *lua.LState) int {
	t := vm.CheckTable(1)
	if vm.GetTop() != 2 && vm.GetTop() != 3 {
		vm.RaiseError("wrong number of arguments to 'insert'")
	}
	n := t.Len()
	position, value := n+1, vm.Get(-1)
	if vm.GetTop() == 3 {
		position = m.integer(vm, 2)
	}
	if position < 1 || position > n {
		m.rawSet(vm, t, lua.LNumber(position), value)
		return 0
	}
	m.step(vm, (n-position)/elementsPerStep)
	m.rawSet(vm, t, lua.LNumber(n+1), lua.LTrue) // only to count the new element
	t.Remove(n + 1)
	t.Insert(position, value)
	return 0
}

func (m *machine) remove(vm *lua.LState) int {
	t := vm.CheckTable(1)
	m.requireWritable(vm, t)
	n := t.Len()
	position := m.integerOr(vm, 2, n)
	if position < 1 || position > n {
		return 0
	}
	m.step(vm, (n-position)/elementsPerStep)
	return results(vm, t.Remove(position))
}

func (m *machine) concatElements(vm *lua.LState) int {
	t, separator := vm.CheckTable(1), ""
	if vm.Get(2) != lua.LNil {
		separator = stringAt(vm, 2)
	}
	var parts []string
	for i, last := m.integerOr(vm, 3, 1), m.integerOr(vm, 4, t.Len()); i <= last; i++ {
		m.step(vm, 1)
		v := t.RawGet(lua.LNumber(i))
		if !lua.LVCanConvToString(v) {
			vm.RaiseError("invalid value (at index %d) in table for 'concat'", i)
		}
		parts = append(parts, toString(v))
	}
	return results(vm, m.join(vm, parts, separator))
}

func (m *machine) sort(vm *lua.LState) int {
	t, less := vm.CheckTable(1), vm.OptFunction(2, nil)
	m.requireWritable(vm, t)
	values := make([]lua.LValue, t.Len())
	m.charge(vm, len(values)*elementBytes/2)
	for i := range values {
		values[i] = t.RawGetInt(i + 1)
	}
	sort.Slice(values, func(i, j int) bool {
		m.step(vm, 1)
		if less == nil {
			return vm.LessThan(values[i], values[j])
		}
		return lua.LVAsBool(callOne(vm, less, values[i], values[j]))
	})
	for i, v := range values {
		t.RawSetInt(i+1, v)
	}
	return 0
}
