package script

import (
	"fmt"
	"math"
	"math/bits"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/script/lua"
)

// uint32Arg returns the low 32 bits of an argument. Adding 2^52 + 2^51 rounds it, and moves them to the end of the mantissa.
func uint32Arg(c *lua.Call, i int) uint32 {
	return uint32(math.Float64bits(c.NumberArg(i) + (1<<52 + 1<<51)))
}

// bitLibrary has the functions of LuaBitOp. They work on 32 bits, and their results have a sign.
func bitLibrary() *lua.Table {
	signed := func(x uint32) []lua.Value { return lua.Values(float64(int32(x))) }
	unary := func(f func(uint32) uint32) lua.Builtin {
		return func(c *lua.Call) []lua.Value { return signed(f(uint32Arg(c, 1))) }
	}
	shift := func(f func(x uint32, n int) uint32) lua.Builtin {
		return func(c *lua.Call) []lua.Value { return signed(f(uint32Arg(c, 1), int(uint32Arg(c, 2)&31))) }
	}
	fold := func(f func(x, y uint32) uint32) lua.Builtin {
		return func(c *lua.Call) []lua.Value {
			x := uint32Arg(c, 1)
			for i := len(c.Args); i > 1; i-- {
				x = f(x, uint32Arg(c, i))
			}
			return signed(x)
		}
	}
	return lua.Library{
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
		"tohex":   toHex,
	}.Table()
}

func toHex(c *lua.Call) []lua.Value {
	text, digits := fmt.Sprintf("%08x", uint32Arg(c, 1)), 8
	if len(c.Args) > 1 {
		digits = int(int32(uint32Arg(c, 2)))
	}
	if digits < 0 {
		text, digits = strings.ToUpper(text), -digits
	}
	return lua.Values(c.NewString(text[8-min(digits, 8):]))
}
