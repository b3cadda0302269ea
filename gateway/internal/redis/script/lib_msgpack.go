package script

import (
	"encoding/binary"
	"math"

	"github.com/kringdb/kring/gateway/internal/redis/script/lua"
)

// msgpackLibrary is Redis's cmsgpack. It knows the formats that Redis knows: no binary strings and no extensions.
func msgpackLibrary() *lua.Table {
	return lua.Library{
		"pack": func(c *lua.Call) []lua.Value {
			if len(c.Args) == 0 {
				c.ArgError(0, "MessagePack pack needs input.")
			}
			out := packer{lua.Builder{State: c.State}}
			for _, arg := range c.Args {
				out.writeValue(arg, 0)
			}
			return lua.Values(out.Value())
		},
		"unpack":       func(c *lua.Call) []lua.Value { return unpackFrom(c, 0, 0) },
		"unpack_one":   func(c *lua.Call) []lua.Value { return unpackFrom(c, 1, optionalInt(c, 2, 0)) },
		"unpack_limit": func(c *lua.Call) []lua.Value { return unpackFrom(c, c.IntArg(2), optionalInt(c, 3, 0)) },
	}.Table()
}

func optionalInt(c *lua.Call, i, otherwise int) int {
	if c.Arg(i) == nil {
		return otherwise
	}
	return c.IntArg(i)
}

type packer struct{ lua.Builder }

// writeTagged adds a byte, and the low bytes of n.
func (p *packer) writeTagged(tag byte, n uint64, bytes int) {
	var b [9]byte
	binary.BigEndian.PutUint64(b[1:], n)
	b[8-bytes] = tag
	p.Add(string(b[8-bytes:]))
}

func (p *packer) writeValue(value lua.Value, depth int) {
	const maxDepth = 16 // a deeper table becomes nil, as in Redis
	p.State.CountSteps(1)
	switch v := value.(type) {
	case bool:
		p.Add(map[bool]string{false: "\xc2", true: "\xc3"}[v])
	case float64:
		p.writeNumber(v)
	case string:
		if len(v) >= 32 && len(v) <= math.MaxUint8 {
			p.writeTagged(0xd9, uint64(len(v)), 1)
		} else {
			p.writeLength(len(v), 0xa0, 32, 0xda)
		}
		p.Add(v)
	case *lua.Table:
		if depth == maxDepth {
			p.Add("\xc0")
		} else {
			p.writeTable(v, depth+1)
		}
	default:
		p.Add("\xc0")
	}
}

// writeLength adds a length below limit to the tag short. A longer one follows the tag long, or the one after that.
func (p *packer) writeLength(n int, short byte, limit int, long byte) {
	switch {
	case n < limit:
		p.writeTagged(short|byte(n), 0, 0)
	case n <= math.MaxUint16:
		p.writeTagged(long, uint64(n), 2)
	default:
		p.writeTagged(long+1, uint64(n), 4)
	}
}

func (p *packer) writeNumber(f float64) {
	n := lua.ToInteger(f)
	switch {
	case float64(n) != f && float64(float32(f)) == f:
		p.writeTagged(0xca, uint64(math.Float32bits(float32(f))), 4)
	case float64(n) != f:
		p.writeTagged(0xcb, math.Float64bits(f), 8)
	case n >= -32 && n <= math.MaxInt8:
		p.writeTagged(byte(n), 0, 0)
	default:
		size := 0
		for bits := 8; bits < 64 && (n >= 1<<bits || n < -1<<(bits-1)); bits *= 2 {
			size++
		}
		if n < 0 {
			p.writeTagged(0xd0+byte(size), uint64(n), 1<<size)
		} else {
			p.writeTagged(0xcc+byte(size), uint64(n), 1<<size)
		}
	}
}

func (p *packer) writeTable(t *lua.Table, depth int) {
	count, highest, isArray := 0, 0.0, true
	for k := range p.State.Fields(t) {
		n, ok := k.(float64)
		count, highest, isArray = count+1, max(highest, n), isArray && ok && n > 0 && n == math.Floor(n)
	}
	if isArray && highest == float64(count) {
		p.writeLength(count, 0x90, 16, 0xdc)
		for i := 1; i <= count; i++ {
			p.writeValue(p.State.Element(t, i), depth)
		}
		return
	}
	p.writeLength(count, 0x80, 16, 0xde)
	for k, v := range p.State.Fields(t) {
		p.writeValue(k, depth)
		p.writeValue(v, depth)
	}
}

// unpackFrom returns up to limit values from an offset on, after the next offset. With two zeros, it returns just all values.
func unpackFrom(c *lua.Call, limit, offset int) []lua.Value {
	const maxResults = 8000
	text, all := c.StringArg(1), limit == 0 && offset == 0
	if offset < 0 || limit < 0 {
		c.Errorf("Invalid request to unpack with offset of %d and limit of %d.", offset, len(text))
	}
	if offset > len(text) {
		c.Errorf("Start offset %d greater than input length %d.", offset, len(text))
	}
	u := unpacker{c.State, text[offset:]}
	var values []lua.Value
	for u.rest != "" && (all || len(values) < limit) {
		if len(values)+len(c.Args) >= maxResults {
			c.Errorf("stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)")
		}
		values = append(values, u.readValue(0))
	}
	if all {
		return values
	}
	next := -1.0
	if u.rest != "" {
		next = float64(len(text) - len(u.rest))
	}
	return append(lua.Values(next), values...)
}

type unpacker struct {
	*lua.State
	rest string
}

func (u *unpacker) readBytes(n uint64) (text string) {
	if n > uint64(len(u.rest)) {
		u.Errorf("Missing bytes in input.")
	}
	text, u.rest = u.rest[:n], u.rest[n:]
	return text
}

func (u *unpacker) readUint(bytes uint64) (n uint64) {
	for _, b := range []byte(u.readBytes(bytes)) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (u *unpacker) readValue(depth int) lua.Value {
	u.CountSteps(1)
	switch tag := u.readUint(1); {
	case tag < 0x80 || tag >= 0xe0:
		return float64(int8(tag))
	case tag < 0x90:
		return u.readTable(tag&15, true, depth)
	case tag < 0xa0:
		return u.readTable(tag&15, false, depth)
	case tag < 0xc0:
		return u.NewString(u.readBytes(tag & 31))
	case tag == 0xc0:
		return nil
	case tag == 0xc2 || tag == 0xc3:
		return tag == 0xc3
	case tag == 0xca:
		return float64(math.Float32frombits(uint32(u.readUint(4))))
	case tag == 0xcb:
		return math.Float64frombits(u.readUint(8))
	case tag >= 0xcc && tag <= 0xcf:
		return float64(u.readUint(1 << (tag - 0xcc)))
	case tag >= 0xd0 && tag <= 0xd3:
		unused := 64 - 8<<(tag-0xd0)
		return float64(int64(u.readUint(1<<(tag-0xd0))<<unused) >> unused)
	case tag >= 0xd9 && tag <= 0xdb:
		return u.NewString(u.readBytes(u.readUint(1 << (tag - 0xd9))))
	case tag >= 0xdc:
		return u.readTable(u.readUint(2<<(tag&1)), tag >= 0xde, depth)
	}
	u.Errorf("Bad data format in input.")
	return nil
}

func (u *unpacker) readTable(n uint64, isMap bool, depth int) lua.Value {
	u.ChargeRecursion(depth)
	t := u.NewTable()
	for i := range n {
		var key lua.Value = float64(i + 1)
		if isMap {
			key = u.readValue(depth + 1)
		}
		u.Set(t, key, u.readValue(depth+1))
	}
	return t
}
