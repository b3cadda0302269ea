package lua

import (
	"math"
	"math/big"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPrograms needs no redis-server. TestRandomPrograms, in package redis, compares far more.
func TestPrograms(t *testing.T) {
	for text, want := range map[string]string{
		"local ok = true ok = (function() return false end)() and ok return ok":                           "false",
		"local t, x = {a = 7}, 1 x = (t.a or t.b) and x return x":                                         "1",
		"return #{'a', 'b', total = tonumber('5')}":                                                       "2",
		"local type = function(v) return '<' .. type(v) .. '>' end return type(1)":                        "<number>",
		"local a = 1 local function f() a = 10 return 1 end return a + f(), a":                            "11 10",
		"local i, t = 1, {} t[i], i = 'x', 2 return t[1], t[2]":                                           "x nil",
		"local t = {} for i = 1, 2 do t[i] = function() i = i + 1 return i end end return t[1](), t[2]()": "2 3",
		"local s = '' for k in pairs{a = 1, b = 2, c = 3, name = 4, id = 5} do s = s .. k end return s":   "acbidname",
		"local t = {} t[1] = 1 t[2] = 2 t[4] = 4 return #t, #{1, nil, 3}":                                 "4 3",
		"return string.format('%#x|%+.3d|%-6.2g|%5s', 255, 7, 1234.5, 'a')":                               "0xff|+007|1.2e+03|    a",
		"local t = {}\nreturn t.a.b":                                                                      "test:2: attempt to index field 'a' (a nil value)",
		"return ('x'):rep()":                                                                              "test:1: bad argument #1 to 'rep' (number expected, got no value)",
		"if true then\nreturn 1":                                                                          "test:2: 'end' expected (to close 'if' at line 1) near '<eof>'",

		"return table.foreach({a = 1}, function(k, v) return k .. v end)":              "a1",
		"return table.foreachi({5, 6}, function(i, v) if v > 5 then return i end end)": "2",
		"return ({type\n(1)})[1]":     "number",
		"return type\n(1)":            "test:2: ambiguous syntax (function call x new statement) near '('",
		"return pcall(error, 'x', 0)": "false x",
		"local m = {__lt = rawequal} return setmetatable({}, m) < setmetatable({}, m)": "false",
		"local a" + strings.Repeat(", a", 200):                                         "test:1: main function has more than 200 local variables",
	} {
		var got []string
		program, err := Compile("test", text)
		if err == nil {
			s := NewState(Standard().Table(), unlimited{})
			err = s.Run(func() {
				for _, v := range s.Invoke(program.Function()) {
					got = append(got, ToString(v))
				}
			})
		}
		if err != nil {
			got = []string{err.Error()}
		}
		require.Equal(t, want, strings.Join(got, " "), text)
	}
}

func TestPowersAreRoundedCorrectly(t *testing.T) {
	for n := -300; n <= 308; n++ {
		want, err := strconv.ParseFloat("1e"+strconv.Itoa(n), 64)
		require.NoError(t, err)
		if n != 23 { // 1e23 lies exactly between two numbers
			require.Equal(t, want, pow(10, float64(n)), n)
		}
		require.Equal(t, float64(n), log10(want))
	}
	exact := big.NewRat(1, 1)
	for n := 1.0; n < 200; n++ {
		want, _ := exact.Mul(exact, new(big.Rat).SetFloat64(-1.1)).Float64()
		require.Equal(t, want, pow(-1.1, n), n)
	}
	require.Equal(t, []float64{math.E, math.Ln10, 0, 3}, []float64{exp(1), log(10), log(1), pow(9, 0.5)})
}
