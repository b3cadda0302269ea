package script

import (
	"fmt"
	"math"
	"math/bits"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// bitLibrary has the functions of LuaBitOp. They work on 32 bits, and their results have a sign.
func (m *machine) bitLibrary() library {
	word := func(L *lua.LState, i int) uint32 {
		return uint32(int64(math.Mod(math.RoundToEven(m.number(L, i)), 1<<32)))
	}
	signed := func(L *lua.LState, x uint32) int { return results(L, lua.LNumber(int32(x))) }
	unary := func(f func(uint32) uint32) lua.LGFunction {
		return func(L *lua.LState) int { return signed(L, f(word(L, 1))) }
	}
	shift := func(f func(x uint32, n int) uint32) lua.LGFunction {
		return func(L *lua.LState) int { return signed(L, f(word(L, 1), int(word(L, 2)&31))) }
	}
	fold := func(f func(x, y uint32) uint32) lua.LGFunction {
		return func(L *lua.LState) int {
			x := word(L, 1)
			for i := 2; i <= L.GetTop(); i++ {
				x = f(x, word(L, i))
			}
			return signed(L, x)
		}
	}
	return library{
		"tobit":   unary(func(x uint32) uint32 { return x }),
		"bnot":    unary(func(x uint32) uint32 { return ^x }),
		"bswap":   unary(bits.ReverseBytes32),
		"band":    fold(func(x, y uint32) uint32 { return x & y }),
		"bor":     fold(func(x, y uint32) uint32 { return x | y }),
		"bxor":    fold(func(x, y uint32) uint32 { return x ^ y }),
		"lshift":  shift(func(x uint32, n int) uint32 { return x << n }),
		"rshift":  shift(func(x uint32, n int) uint32 { return x >> n }),
		"arshift": shift(func(x uint32, n int) uint32 { return uint32(int32(x) >> n) }),
		"rol":     shift(bits.RotateLeft32),
		"ror":     shift(func(x uint32, n int) uint32 { return bits.RotateLeft32(x, -n) }),
		"tohex": func(L *lua.LState) int {
			text, digits := fmt.Sprintf("%08x", word(L, 1)), m.integerOr(L, 2, 8)
			if digits < 0 {
				text, digits = strings.ToUpper(text), -digits
			}
			return results(L, m.text(L, text[8-min(digits, 8):]))
		},
	}
}
