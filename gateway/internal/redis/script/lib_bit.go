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
	word := func(vm *lua.LState, i int) uint32 {
		return uint32(int64(math.Mod(math.RoundToEven(m.number(vm, i)), 1<<32)))
	}
	signed := func(vm *lua.LState, x uint32) int { return results(vm, lua.LNumber(int32(x))) }
	unary := func(f func(uint32) uint32) lua.LGFunction {
		return func(vm *lua.LState) int { return signed(vm, f(word(vm, 1))) }
	}
	shift := func(f func(x uint32, n int) uint32) lua.LGFunction {
		return func(vm *lua.LState) int { return signed(vm, f(word(vm, 1), int(word(vm, 2)&31))) }
	}
	fold := func(f func(x, y uint32) uint32) lua.LGFunction {
		return func(vm *lua.LState) int {
			x := word(vm, 1)
			for i := 2; i <= vm.GetTop(); i++ {
				x = f(x, word(vm, i))
			}
			return signed(vm, x)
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
		"tohex": func(vm *lua.LState) int {
			text, digits := fmt.Sprintf("%08x", word(vm, 1)), m.integerOr(vm, 2, 8)
			if digits < 0 {
				text, digits = strings.ToUpper(text), -digits
			}
			return results(vm, m.text(vm, text[8-min(digits, 8):]))
		},
	}
}
