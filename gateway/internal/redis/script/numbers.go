package script

import (
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// formatNumber prints a number as C does with %.Ng.
func formatNumber(f float64, digits int) string {
	switch {
	case math.IsNaN(f):
		return "nan"
	case math.IsInf(f, 1):
		return "inf"
	case math.IsInf(f, -1):
		return "-inf"
	}
	return strconv.FormatFloat(f, 'g', digits, 64)
}

// toString is Lua's conversion without metamethods.
func toString(v lua.LValue) string {
	if n, ok := v.(lua.LNumber); ok {
		return formatNumber(float64(n), 14)
	}
	return v.String()
}

// parseNumber accepts what C's strtod accepts, between spaces.
func parseNumber(s string) (float64, bool) {
	s = strings.Trim(s, " \t\r\n\v\f")
	if strings.ContainsAny(s, "xX") && !strings.ContainsAny(s, "pP") {
		s += "p0" // Go requires the exponent
	}
	f, err := strconv.ParseFloat(s, 64)
	return f, (err == nil || math.IsInf(f, 0)) && !strings.Contains(s, "_")
}

func (m *machine) toNumber(vm *lua.LState, v lua.LValue) (float64, bool) {
	switch v := v.(type) {
	case lua.LNumber:
		return float64(v), true
	case lua.LString:
		m.step(vm, len(v)/8)
		return parseNumber(string(v))
	}
	return 0, false
}

// number returns argument i as a number.
func (m *machine) number(vm *lua.LState, i int) float64 {
	n, ok := m.toNumber(vm, vm.Get(i))
	if !ok {
		vm.TypeError(i, lua.LTNumber)
	}
	return n
}

// integer returns argument i without its decimals. The range of an int32 keeps sums of positions from overflowing.
func (m *machine) integer(vm *lua.LState, i int) int {
	n := m.number(vm, i)
	if math.IsNaN(n) {
		return 0
	}
	return int(min(max(n, math.MinInt32), math.MaxInt32))
}

func (m *machine) integerOr(vm *lua.LState, i, otherwise int) int {
	if vm.Get(i) == lua.LNil {
		return otherwise
	}
	return m.integer(vm, i)
}

// stringAt returns argument i, which is a string or a number.
func stringAt(vm *lua.LState, i int) string {
	v := vm.Get(i)
	if !lua.LVCanConvToString(v) {
		vm.TypeError(i, lua.LTString)
	}
	return toString(v)
}
