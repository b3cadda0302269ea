package script

import (
	"iter"
	"math"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/script/lua"
)

// structLibrary is Redis's struct, with the sizes and the byte order of x86-64.
func structLibrary() *lua.Table {
	return lua.Library{"pack": packStruct, "unpack": unpackStruct, "size": sizeOfStruct}.Table()
}

// structField is an option of a format that stands for data.
type structField struct {
	letter    byte
	size      int
	align     int
	bigEndian bool
}

// padding returns the number of bytes that precede the field at a position.
func (f structField) padding(position int) int {
	size := min(f.size, f.align)
	if size == 0 || f.letter == 'c' {
		return 0
	}
	return -position & (size - 1)
}

// bitShift returns the place of byte i of the field in a number.
func (f structField) bitShift(i int) int {
	if f.bigEndian {
		return 8 * (f.size - 1 - i)
	}
	return 8 * i
}

var structSizes = map[byte]int{'b': 1, 'B': 1, 'x': 1, 'h': 2, 'H': 2, 'f': 4, 'l': 8, 'L': 8, 'T': 8, 'd': 8, 's': 0}

// structFields parses the format in the first argument.
func structFields(c *lua.Call) iter.Seq[structField] {
	const maxIntegerBytes = 32
	format := lua.TruncateAtNUL(c.StringArg(1))
	number := func(otherwise int) (n int) {
		digits := len(format) - len(strings.TrimLeft(format, "0123456789"))
		if digits == 0 {
			return otherwise
		}
		for _, digit := range format[:digits] {
			n = 10*n + int(digit-'0')
			if n > math.MaxInt32 {
				c.Errorf("integral size overflow")
			}
		}
		format = format[digits:]
		return n
	}
	return func(yield func(structField) bool) {
		for f := (structField{align: 1}); format != ""; {
			c.CountSteps(1)
			f.letter, format = format[0], format[1:]
			var isData bool
			switch f.size, isData = structSizes[f.letter]; f.letter {
			case 'c':
				f.size, isData = number(1), true
			case 'i', 'I':
				f.size, isData = number(4), true
				if f.size > maxIntegerBytes {
					c.Errorf("integral size %d is larger than limit of %d", f.size, maxIntegerBytes)
				}
			case '<', '>':
				f.bigEndian = f.letter == '>'
			case '!':
				f.align = number(8)
				if f.align == 0 || f.align&(f.align-1) != 0 {
					c.Errorf("alignment %d is not a power of 2", f.align)
				}
			default:
				if !isData && f.letter != ' ' {
					c.ArgError(1, "invalid format option '"+string([]byte{f.letter})+"'")
				}
			}
			if isData && !yield(f) {
				return
			}
		}
	}
}

func packStruct(c *lua.Call) []lua.Value {
	out, length, arg := lua.Builder{State: c.State}, 0, 1
	for f := range structFields(c) {
		data := "\x00"
		if f.letter != 'x' {
			arg++
			data = f.pack(c, arg)
		}
		padding := f.padding(length)
		out.Add(strings.Repeat("\x00", padding))
		out.Add(data)
		length += padding + len(data)
	}
	return lua.Values(out.Value())
}

func (f structField) pack(c *lua.Call, arg int) string {
	var n uint64
	switch f.letter {
	case 's':
		return c.StringArg(arg) + "\x00"
	case 'c':
		text := c.StringArg(arg)
		if len(text) < f.size {
			c.ArgError(arg+1, "string too short")
		}
		if f.size > 0 {
			return text[:f.size]
		}
		return text
	case 'f':
		n = uint64(math.Float32bits(float32(c.NumberArg(arg))))
	case 'd':
		n = math.Float64bits(c.NumberArg(arg))
	default:
		n = uint64(lua.ToInteger(c.NumberArg(arg)))
		if x := c.NumberArg(arg); x >= 1<<63 {
			n = uint64(lua.ToInteger(x-1<<63)) ^ 1<<63
		}
	}
	b := make([]byte, f.size)
	for i := range b {
		b[i] = byte(n >> f.bitShift(i))
	}
	return string(b)
}

func unpackStruct(c *lua.Call) (values []lua.Value) {
	const maxResults = 8000
	fields, data, position := structFields(c), c.StringArg(2), optionalInt(c, 3, 1)-1
	if position == -1 {
		c.ArgError(3, "offset must be 1 or greater")
	}
	for f := range fields {
		position += f.padding(position)
		if f.letter == 'c' && f.size == 0 && position >= 0 && position <= len(data) {
			f.size, values = previousSize(c, values), values[:len(values)-1]
		}
		if position < 0 || f.size < 0 || f.size > len(data)-position {
			c.ArgError(2, "data string too short")
		}
		if len(values)+len(c.Args)+2 > maxResults {
			c.Errorf("stack overflow (too many results)")
		}
		switch f.letter {
		case 'x':
		case 'c':
			values = append(values, c.NewString(data[position:position+f.size]))
		case 's':
			text, _, ended := strings.Cut(data[position:], "\x00")
			if !ended {
				c.Errorf("unfinished string in data")
			}
			c.CountSteps(len(text) / 64)
			values, f.size = append(values, c.NewString(text)), len(text)+1
		default:
			values = append(values, f.decodeNumber(data[position:]))
		}
		position += f.size
	}
	return append(values, float64(position+1))
}

// previousSize returns the length for the option c0.
func previousSize(c *lua.Call, values []lua.Value) int {
	if len(values) > 0 {
		switch last := values[len(values)-1].(type) {
		case float64:
			return int(lua.ToInteger(last))
		case string:
			if n, length := lua.ScanNumber(last); length > 0 && length == len(last) {
				return int(lua.ToInteger(n))
			}
		}
	}
	c.Errorf("format 'c0' needs a previous size")
	return 0
}

func (f structField) decodeNumber(data string) float64 {
	var n uint64
	for i := range f.size {
		n |= uint64(data[i]) << f.bitShift(i)
	}
	switch {
	case f.letter == 'f':
		return float64(math.Float32frombits(uint32(n)))
	case f.letter == 'd':
		return math.Float64frombits(n)
	case f.letter < 'a': // unsigned
		return float64(n)
	}
	unused := max(64-8*f.size, 0)
	return float64(int64(n<<unused) >> unused)
}

func sizeOfStruct(c *lua.Call) []lua.Value {
	size := 0
	for f := range structFields(c) {
		if f.letter == 's' {
			c.ArgError(1, "option 's' has no fixed size")
		}
		if f.letter == 'c' && f.size == 0 {
			c.ArgError(1, "option 'c0' has no fixed size")
		}
		size += f.padding(size) + f.size
	}
	return lua.Values(float64(size))
}
