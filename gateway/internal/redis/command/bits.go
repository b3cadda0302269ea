package command

import (
	"fmt"
	"math/big"
	"math/bits"
	"strconv"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// This file has the commands on the bits of a string. Bit 0 is the highest bit of the first byte.

func init() {
	define("getbit", 3, readAccess, func(c *call) resp.Value {
		offset := c.bitOffset(2, 0)
		return resp.Int(int64(bitsAt(c.stringOrEmpty().text, offset, 1)))
	})
	define("setbit", 4, updateAccess, setBit)
	define("bitcount", -2, readAccess, bitCount)
	define("bitpos", -3, readAccess, bitPosition)
	operation := define("bitop", -4, updateAccess, bitOperation).withLastKey(-1)
	operation.FirstKey, operation.accessOf = 2, func(args []string, i int) Access { return storeAccess(args, i-1) }
	define("bitfield", -2, updateAccess, bitField)
	define("bitfield_ro", -2, readAccess, bitField)
}

// bitOffset returns the offset in argument i. With a width, #N means N fields of that width.
func (c *call) bitOffset(i, width int) int {
	const errOffset, limit = errorReply("ERR bit offset is not an integer or out of range"), 1 << 32
	digits, counts := strings.CutPrefix(c.args[i], "#")
	n, ok := resp.ParseInt(digits)
	require(ok && n >= 0 && n < limit && (!counts || width > 0), errOffset)
	if counts {
		n *= int64(width)
	}
	require(n < limit, errOffset)
	return int(n)
}

// bitsAt returns width bits. Those after the end of text are 0.
func bitsAt(text string, offset, width int) (n uint64) {
	for i := offset; i < offset+width; i++ {
		n <<= 1
		if i/8 < len(text) {
			n |= uint64(text[i/8] >> (7 - i%8) & 1)
		}
	}
	return n
}

func setBitsAt(b []byte, offset, width int, n uint64) {
	for i := offset + width - 1; i >= offset; i, n = i-1, n>>1 {
		b[i/8] = b[i/8]&^(0x80>>(i%8)) | byte(n&1)<<(7-i%8)
	}
}

// copyGrown returns a copy of text that has at least so many bits.
func (c *call) copyGrown(text string, bits int) []byte {
	if (bits+7)/8 > c.MaxValueBytes {
		panic(errorReply(fmt.Sprintf("LIMIT string exceeds maximum allowed size of %d bytes (--max-value-bytes)", c.MaxValueBytes)))
	}
	b := c.allocValue(max(len(text), (bits+7)/8))
	copy(b, text)
	return b
}

func setBit(c *call) resp.Value {
	const errBit = errorReply("ERR bit is not an integer or out of range")
	offset, bit := c.bitOffset(2, 0), c.nonNegativeArg(3, errBit)
	require(bit <= 1, errBit)
	e := c.stringOrEmpty()
	old, b := bitsAt(e.text, offset, 1), c.copyGrown(e.text, offset+1)
	setBitsAt(b, offset, 1, uint64(bit))
	if resp.Text(b) != e.text {
		c.storeText(e, resp.Text(b))
	}
	return resp.Int(int64(old))
}

// isBitUnit reports whether the option in argument i, if there is one, counts in bits and not in bytes.
func (c *call) isBitUnit(i int) bool {
	require(i >= len(c.args) || c.lowerArg(i) == "bit" || c.lowerArg(i) == "byte", errSyntax)
	return i < len(c.args) && c.lowerArg(i) == "bit"
}

// bitSpan converts an inclusive range of bits or bytes into a span of bits.
func bitSpan(text string, start, stop int64, inBits bool) (from, to int) {
	unit := ifElse(inBits, 1, 8)
	n := len(text) * 8 / unit
	from, to = sliceBounds(start, ifElse(stop < -int64(n), 0, stop), n)
	return from * unit, to * unit
}

func bitCount(c *call) resp.Value {
	e := c.findEntry(1, String)
	if e == nil {
		return resp.Int(0)
	}
	from, to, count := 0, 8*len(e.text), 0
	if len(c.args) > 2 {
		require(len(c.args) == 4 || len(c.args) == 5, errSyntax)
		start, stop := c.intArg(2), c.intArg(3)
		if start < 0 && stop < 0 && start > stop {
			return resp.Int(0)
		}
		from, to = bitSpan(e.text, start, stop, c.isBitUnit(4))
	}
	for from < to {
		if from%8 == 0 && to-from >= 8 {
			from, count = from+8, count+bits.OnesCount8(e.text[from/8])
		} else {
			from, count = from+1, count+int(bitsAt(e.text, from, 1))
		}
	}
	return resp.Int(count)
}

func bitPosition(c *call) resp.Value {
	bit := c.intArg(2)
	require(bit == 0 || bit == 1, "ERR The bit argument must be 1 or 0.")
	e := c.findEntry(1, String)
	if e == nil {
		return resp.Int(-bit)
	}
	require(len(c.args) <= 6, errSyntax)
	start, stop := int64(0), int64(-1)
	if len(c.args) > 3 {
		start = c.intArg(3)
	}
	inBits := c.isBitUnit(5)
	if len(c.args) > 4 {
		stop = c.intArg(4)
	}
	from, to := bitSpan(e.text, start, stop, inBits)
	for i := from; i < to; i++ {
		switch {
		case i%8 == 0 && e.text[i/8] == byte(bit-1):
			i += 7
		case bitsAt(e.text, i, 1) == uint64(bit):
			return resp.Int(i)
		}
	}
	if bit == 0 && len(c.args) <= 4 && from < to { // without an end, the string continues with zeros
		return resp.Int(to)
	}
	return resp.Int(-1)
}

func bitOperation(c *call) resp.Value {
	combine := map[string]func(a, b byte) byte{
		"and": func(a, b byte) byte { return a & b }, "or": func(a, b byte) byte { return a | b },
		"xor": func(a, b byte) byte { return a ^ b }, "not": func(_, b byte) byte { return ^b },
	}[c.lowerArg(1)]
	require(combine != nil, errSyntax)
	require(c.lowerArg(1) != "not" || len(c.args) == 4, "ERR BITOP NOT must be called with a single source key.")
	var sources []string
	length, seen := 0, map[string]bool{}
	for i := 3; i < len(c.args); i++ {
		text := stringAnswer(c.findEntry(i, String)).Text
		if !seen[c.args[i]] || c.lowerArg(1) == "xor" {
			sources, length, seen[c.args[i]] = append(sources, text), max(length, len(text)), true
		}
	}
	const maxWork = 1 << 28 // keeps a command below a second
	require(length*len(sources) <= maxWork, "LIMIT the strings are too long together: combine fewer at once")
	b := c.allocValue(length)
	if c.lowerArg(1) != "not" {
		copy(b, sources[0])
		sources = sources[1:]
	}
	for _, text := range sources {
		for i := range b {
			var other byte
			if i < len(text) {
				other = text[i]
			}
			b[i] = combine(b[i], other)
		}
	}
	c.store(2, ifElse(length > 0, &Entry{text: resp.Text(b)}, nil))
	return resp.Int(length)
}

// bitFieldOp is one operation of BITFIELD.
type bitFieldOp struct {
	subcommand, overflow string
	signed               bool
	width, offset        int
	value                int64
}

func (c *call) parseBitFieldOps() (fields []bitFieldOp) {
	overflow := "wrap"
	for i := 2; i < len(c.args); {
		verb := c.lowerArg(i)
		n := map[string]int{"get": 3, "set": 4, "incrby": 4, "overflow": 2}[verb]
		require(n > 0 && i+n <= len(c.args), errSyntax)
		if verb == "overflow" {
			overflow = c.lowerArg(i + 1)
			require(overflow == "wrap" || overflow == "sat" || overflow == "fail", "ERR Invalid OVERFLOW type specified")
			i += n
			continue
		}
		f, kind := bitFieldOp{subcommand: verb, overflow: overflow}, c.args[i+1]
		f.signed = strings.HasPrefix(kind, "i")
		width, err := strconv.Atoi(kind[min(1, len(kind)):])
		require(err == nil && width > 0 && (f.signed && width <= 64 || kind[0] == 'u' && width < 64),
			"ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.")
		f.width, f.offset = width, c.bitOffset(i+2, width)
		if verb != "get" {
			f.value = c.intArg(i + 3)
		}
		fields, i = append(fields, f), i+n
	}
	return fields
}

// truncate returns the low bits of n as the field's type.
func (f *bitFieldOp) truncate(n uint64) int64 {
	if f.signed {
		return int64(n<<(64-f.width)) >> (64 - f.width)
	}
	return int64(n << (64 - f.width) >> (64 - f.width))
}

// newValue returns the value that SET or INCRBY stores in place of old. With OVERFLOW FAIL, there may be none.
func (f *bitFieldOp) newValue(old int64) (n int64, ok bool) {
	exact, wrapped := big.NewInt(f.value), f.truncate(uint64(f.value))
	switch {
	case f.subcommand == "incrby":
		exact, wrapped = exact.Add(exact, big.NewInt(old)), f.truncate(uint64(old+f.value))
	case !f.signed:
		exact.SetUint64(uint64(f.value))
	}
	if exact.IsInt64() && exact.Int64() == wrapped || f.overflow == "wrap" {
		return wrapped, true
	}
	highest := int64(1)<<ifElse(f.signed, f.width-1, f.width) - 1
	return ifElse(exact.Sign() > 0, highest, ifElse(f.signed, -highest-1, 0)), f.overflow == "sat"
}

func bitField(c *call) resp.Value {
	fields, end := c.parseBitFieldOps(), 0
	for i := range fields {
		if f := &fields[i]; f.subcommand != "get" {
			end = max(end, f.offset+f.width)
		}
	}
	require(end == 0 || c.name == "bitfield", "ERR BITFIELD_RO only supports the GET subcommand")
	e, answers := c.stringOrEmpty(), make([]resp.Value, len(fields))
	b := resp.Bytes(e.text)
	if end > 0 {
		b = c.copyGrown(e.text, end)
	}
	for i := range fields {
		f := &fields[i]
		old := f.truncate(bitsAt(resp.Text(b), f.offset, f.width))
		if f.subcommand == "get" {
			answers[i] = resp.Int(old)
		} else if n, ok := f.newValue(old); ok {
			setBitsAt(b, f.offset, f.width, uint64(n))
			answers[i] = resp.Int(ifElse(f.subcommand == "set", old, n))
		}
	}
	if resp.Text(b) != e.text {
		c.storeText(e, resp.Text(b))
	}
	return resp.Array(answers...)
}
