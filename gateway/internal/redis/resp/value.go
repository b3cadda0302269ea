// Package resp is the wire format of Redis: Reader parses commands, and Value encodes answers in RESP2 or RESP3.
package resp

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"unsafe"
)

// Kind is the type of a Value. RESP2 has fewer types than RESP3: Append maps the others to them.
type Kind uint8

// The kinds of a Value.
const (
	KindNull      Kind = iota
	KindNullArray      // differs from KindNull only in RESP2
	KindStatus
	KindError
	KindInt
	KindBool
	KindBulk
	KindVerbatim
	KindBigNumber
	KindDouble
	KindArray
	KindSet
	KindMap   // Items has names and values in turns
	KindPairs // like KindMap, but RESP3 shows it as an array of arrays with two items
	KindTable // like KindMap, but RESP2 shows it as an array of arrays with two items
	KindPush
)

// Value is an answer.
type Value struct {
	Kind  Kind
	Int   int64 // the value of KindInt and KindBool; for KindDouble, the bits of the number
	Text  string
	Items []Value
}

// Answers that many commands give.
var (
	OK        = Status("OK")
	Null      = Value{}
	NullArray = Value{Kind: KindNullArray}
)

func Status(s string) Value        { return Value{Kind: KindStatus, Text: s} }
func Bulk(s string) Value          { return Value{Kind: KindBulk, Text: s} }
func Double(f float64) Value       { return Value{Kind: KindDouble, Int: int64(math.Float64bits(f))} }
func Array(items ...Value) Value   { return Value{Kind: KindArray, Items: items} }
func Map(items ...Value) Value     { return Value{Kind: KindMap, Items: items} }
func Push(items ...Value) Value    { return Value{Kind: KindPush, Items: items} }
func Int[N int | int64](n N) Value { return Value{Kind: KindInt, Int: int64(n)} }

// BoolInt returns the integer 1 or 0.
func BoolInt(b bool) Value {
	if b {
		return Int(1)
	}
	return Int(0)
}

// Error returns an error answer. The text begins with a code, such as ERR.
func Error(text string) Value { return Value{Kind: KindError, Text: text} }

// Errorf is Error with a format.
func Errorf(format string, args ...any) Value { return Error(fmt.Sprintf(format, args...)) }

// Bulks returns an array of bulk strings.
func Bulks(texts []string) Value {
	items := make([]Value, len(texts))
	for i, s := range texts {
		items[i] = Bulk(s)
	}
	return Array(items...)
}

// IsError reports whether v is an error.
func (v Value) IsError() bool { return v.Kind == KindError }

// Float returns the number of a KindDouble.
func (v Value) Float() float64 { return math.Float64frombits(uint64(v.Int)) }

// ItemOverheadBytes is the memory of a Value without its text and items. No encoding of a Value adds more than this.
const ItemOverheadBytes = 56

// Size returns an upper bound for the memory of v, and for the length of its encoding.
func (v Value) Size() int {
	n := ItemOverheadBytes + len(v.Text)
	for i := range v.Items {
		n += v.Items[i].Size()
	}
	return n
}

// Append appends the encoding of v in protocol 2 or 3.
func (v Value) Append(b []byte, protocol int) []byte {
	if protocol == 2 {
		v = v.InRESP2()
	}
	switch v.Kind {
	case KindNull, KindNullArray:
		return append(b, nullOf(v.Kind, protocol)...)
	case KindStatus:
		return appendLine(b, '+', v.Text)
	case KindError:
		return appendLine(b, '-', v.Text)
	case KindBigNumber:
		return appendLine(b, '(', v.Text)
	case KindDouble:
		return appendLine(b, ',', FormatDouble(v.Float()))
	case KindBool:
		return appendLine(b, '#', [...]string{"f", "t"}[v.Int])
	case KindInt:
		return AppendHeader(b, ':', v.Int)
	case KindBulk:
		return AppendBulk(b, v.Text)
	case KindVerbatim:
		return append(append(append(AppendHeader(b, '=', int64(len(v.Text)+4)), "txt:"...), v.Text...), "\r\n"...)
	case KindArray:
		b = AppendHeader(b, '*', int64(len(v.Items)))
	case KindSet:
		b = AppendHeader(b, '~', int64(len(v.Items)))
	case KindPush:
		b = AppendHeader(b, '>', int64(len(v.Items)))
	case KindMap, KindTable:
		b = AppendHeader(b, '%', int64(len(v.Items)/2))
	case KindPairs:
		b = AppendHeader(b, '*', int64(len(v.Items)/2))
	}
	for i := range v.Items {
		if v.Kind == KindPairs && i%2 == 0 {
			b = AppendHeader(b, '*', 2)
		}
		b = v.Items[i].Append(b, protocol)
	}
	return b
}

// InRESP2 returns v with a kind that RESP2 has. It does not change the kinds of the items.
func (v Value) InRESP2() Value {
	switch v.Kind {
	case KindBool:
		v.Kind = KindInt
	case KindVerbatim, KindBigNumber:
		v.Kind = KindBulk
	case KindDouble:
		return Bulk(FormatDouble(v.Float()))
	case KindTable:
		rows := make([]Value, len(v.Items)/2)
		for i := range rows {
			rows[i] = Array(v.Items[2*i], v.Items[2*i+1])
		}
		return Array(rows...)
	case KindSet, KindMap, KindPairs, KindPush:
		v.Kind = KindArray
	}
	return v
}

func nullOf(kind Kind, protocol int) string {
	switch {
	case protocol == 3:
		return "_\r\n"
	case kind == KindNullArray:
		return "*-1\r\n"
	}
	return "$-1\r\n"
}

// AppendHeader appends a line with a type and a number.
func AppendHeader(b []byte, kind byte, n int64) []byte {
	return append(strconv.AppendInt(append(b, kind), n, 10), "\r\n"...)
}

// AppendBulk appends a bulk string.
func AppendBulk(b []byte, s string) []byte {
	return append(append(AppendHeader(b, '$', int64(len(s))), s...), "\r\n"...)
}

// BulkSize returns how many bytes AppendBulk appends for a string of n bytes.
func BulkSize(n int) int {
	size := n + len("$0\r\n\r\n")
	for ; n >= 10; n /= 10 {
		size++
	}
	return size
}

// appendLine replaces line breaks in text, because they would end the answer early.
func appendLine(b []byte, kind byte, text string) []byte {
	b = append(b, kind)
	for i := range len(text) {
		c := text[i]
		if c == '\r' || c == '\n' {
			c = ' '
		}
		b = append(b, c)
	}
	return append(b, "\r\n"...)
}

// FormatDouble prints a score as Redis 7.0 does: with 17 digits.
func FormatDouble(f float64) string {
	if math.IsInf(f, 0) || math.IsNaN(f) {
		return strings.ToLower(strings.TrimPrefix(strconv.FormatFloat(f, 'g', -1, 64), "+"))
	}
	return strconv.FormatFloat(f, 'g', 17, 64)
}

// ParseInt accepts only the shortest form of a number: no spaces, no plus sign and no leading zeros.
func ParseInt(s string) (int64, bool) {
	digits := strings.TrimPrefix(s, "-")
	if len(s) > 20 || digits == "" || digits[0] == '+' || digits[0] == '0' && s != "0" {
		return 0, false
	}
	n, err := strconv.ParseInt(s, 10, 64)
	return n, err == nil
}

// Text returns b as a string without a copy. The caller must not change b afterwards.
func Text(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Bytes returns s as a slice without a copy. The caller must not change the slice.
func Bytes(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// AppendStrings appends an array of bulk strings: the form of commands, and of the values that the frontend stores.
func AppendStrings(b []byte, texts []string) []byte {
	b = AppendHeader(b, '*', int64(len(texts)))
	for _, s := range texts {
		b = AppendBulk(b, s)
	}
	return b
}

// ParseStrings is the inverse of AppendStrings. The strings share memory with s.
func ParseStrings(s string) (texts []string, ok bool) {
	n, s, ok := cutHeader(s, '*')
	if !ok || n > len(s)/BulkSize(0) {
		return nil, false
	}
	texts = make([]string, n)
	for i := range texts {
		var size int
		size, s, ok = cutHeader(s, '$')
		if !ok || !strings.HasPrefix(s[size:], "\r\n") {
			return nil, false
		}
		texts[i], s = s[:size], s[size+2:]
	}
	return texts, s == ""
}

// cutHeader removes a line with a type and a number from s. The number is at most the length of the rest.
func cutHeader(s string, kind byte) (n int, rest string, ok bool) {
	line, rest, found := strings.Cut(s, "\r\n")
	if !found || line == "" || line[0] != kind {
		return 0, "", false
	}
	number, ok := ParseInt(line[1:])
	return int(number), rest, ok && number >= 0 && number <= int64(len(rest))
}
