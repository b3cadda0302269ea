package lua

import (
	"math"
	"math/rand/v2"
)

const radiansPerDegree = float64(math.Pi) / 180

func mathLibrary() *Table {
	l := Library{
		"pi": math.Pi, "huge": math.Inf(1), "random": random,
		"max": minMaxBuiltin(func(x, best float64) bool { return x > best }),
		"min": minMaxBuiltin(func(x, best float64) bool { return x < best }),
		"modf": func(c *Call) []Value {
			x := c.NumberArg(1)
			if math.IsInf(x, 0) {
				return Values(x, math.Copysign(0, x))
			}
			return Values(math.Trunc(x), math.Copysign(x-math.Trunc(x), x))
		},
		"frexp": func(c *Call) []Value {
			fraction, exponent := math.Frexp(c.NumberArg(1))
			return Values(fraction, float64(exponent))
		},
		"ldexp": func(c *Call) []Value {
			exponent := c.IntArg(2)
			return Values(math.Ldexp(c.NumberArg(1), exponent))
		},
		"randomseed": func(c *Call) []Value {
			c.randomState = new(uint64(uint32(c.IntArg(1)))<<16 | 0x330e)
			return nil
		},
		"abs": func(c *Call) []Value { return Values(math.Abs(c.NumberArg(1))) },
	}
	for name, f := range map[string]func(float64) float64{
		"ceil": math.Ceil, "floor": math.Floor, "sqrt": math.Sqrt, "exp": exp, "log": log, "log10": log10,
		"sin": math.Sin, "cos": math.Cos, "tan": math.Tan, "asin": math.Asin, "acos": math.Acos, "atan": math.Atan,
		"sinh": math.Sinh, "cosh": math.Cosh, "tanh": math.Tanh,
		"deg": func(x float64) float64 { return x / radiansPerDegree },
		"rad": func(x float64) float64 { return x * radiansPerDegree },
	} {
		undefined := negativeNaN
		if name == "asin" || name == "acos" || name == "log10" { // glibc does the same
			undefined = notANumber
		}
		l[name] = func(c *Call) []Value {
			x := c.NumberArg(1)
			return Values(withSignOfNaN(f(x), undefined, x, 0))
		}
	}
	for name, f := range map[string]func(x, y float64) float64{"fmod": math.Mod, "mod": math.Mod, "atan2": math.Atan2, "pow": pow} {
		l[name] = func(c *Call) []Value {
			y := c.NumberArg(2) // first, as in the usual builds of Lua: that decides the error if both are wrong
			x := c.NumberArg(1)
			return Values(withSignOfNaN(f(x, y), negativeNaN, x, y))
		}
	}
	return l.Table()
}

// withSignOfNaN returns the result of a function of x and y. If that is not a number, its sign is as in C, because it is printed.
func withSignOfNaN(result, undefined, x, y float64) float64 {
	switch {
	case !math.IsNaN(result):
		return result
	case math.IsNaN(x):
		return x
	case math.IsNaN(y):
		return y
	}
	return undefined
}

func minMaxBuiltin(better func(x, best float64) bool) Builtin {
	return func(c *Call) []Value {
		best := c.NumberArg(1)
		for i := 2; i <= len(c.Args); i++ {
			if x := c.NumberArg(i); better(x, best) {
				best = x
			}
		}
		return Values(best)
	}
}

// random uses POSIX's lrand48, as Redis does. So a seed gives the same numbers in both.
func random(c *Call) []Value {
	if c.randomState == nil {
		c.randomState = new(rand.Uint64())
	}
	*c.randomState = (*c.randomState*0x5deece66d + 0xb) & (1<<48 - 1)
	r := float64(*c.randomState>>17%math.MaxInt32) / math.MaxInt32
	low, high := 1, 0
	switch len(c.Args) {
	case 0:
		return Values(r)
	case 1:
		high = c.IntArg(1)
	case 2:
		low, high = c.IntArg(1), c.IntArg(2)
	default:
		c.Errorf("wrong number of arguments")
	}
	if low > high {
		c.ArgError(len(c.Args), "interval is empty")
	}
	return Values(math.Floor(r*float64(high-low+1)) + float64(low))
}
