package script

import (
	"sort"

	lua "github.com/yuin/gopher-lua"
)

func (m *machine) tableLibrary() library {
	return library{
		"getn": func(L *lua.LState) int { return results(L, lua.LNumber(L.CheckTable(1).Len())) },
		"maxn": m.maxN, "insert": m.insert, "remove": m.remove, "concat": m.concatElements, "sort": m.sort,
	}
}

func (m *machine) maxN(L *lua.LState) int {
	var highest lua.LNumber
	L.CheckTable(1).ForEach(func(key, _ lua.LValue) {
		m.step(L, 1)
		if n, ok := key.(lua.LNumber); ok {
			highest = max(highest, n)
		}
	})
	return results(L, highest)
}

// elementsPerStep is how many elements a table can shift in the time of a step.
const elementsPerStep = 32

func (m *machine) insert(L *lua.LState) int {
	t := L.CheckTable(1)
	if L.GetTop() != 2 && L.GetTop() != 3 {
		L.RaiseError("wrong number of arguments to 'insert'")
	}
	n := t.Len()
	position, value := n+1, L.Get(-1)
	if L.GetTop() == 3 {
		position = m.integer(L, 2)
	}
	if position < 1 || position > n {
		m.rawSet(L, t, lua.LNumber(position), value)
		return 0
	}
	m.step(L, (n-position)/elementsPerStep)
	m.rawSet(L, t, lua.LNumber(n+1), lua.LTrue) // only to count the new element
	t.Remove(n + 1)
	t.Insert(position, value)
	return 0
}

func (m *machine) remove(L *lua.LState) int {
	t := L.CheckTable(1)
	m.requireWritable(L, t)
	n := t.Len()
	position := m.integerOr(L, 2, n)
	if position < 1 || position > n {
		return 0
	}
	m.step(L, (n-position)/elementsPerStep)
	return results(L, t.Remove(position))
}

func (m *machine) concatElements(L *lua.LState) int {
	t, separator := L.CheckTable(1), ""
	if L.Get(2) != lua.LNil {
		separator = stringAt(L, 2)
	}
	var parts []string
	for i, last := m.integerOr(L, 3, 1), m.integerOr(L, 4, t.Len()); i <= last; i++ {
		m.step(L, 1)
		v := t.RawGet(lua.LNumber(i))
		if !lua.LVCanConvToString(v) {
			L.RaiseError("invalid value (at index %d) in table for 'concat'", i)
		}
		parts = append(parts, toString(v))
	}
	return results(L, m.join(L, parts, separator))
}

func (m *machine) sort(L *lua.LState) int {
	t, less := L.CheckTable(1), L.OptFunction(2, nil)
	m.requireWritable(L, t)
	values := make([]lua.LValue, t.Len())
	m.charge(L, len(values)*elementBytes/2)
	for i := range values {
		values[i] = t.RawGetInt(i + 1)
	}
	sort.Slice(values, func(i, j int) bool {
		m.step(L, 1)
		if less == nil {
			return L.LessThan(values[i], values[j])
		}
		return lua.LVAsBool(callOne(L, less, values[i], values[j]))
	})
	for i, v := range values {
		t.RawSetInt(i+1, v)
	}
	return 0
}
