package script

import (
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/kringdb/kring/gateway/internal/redis/script/lua"
)

// jsonDecoder reads what cjson reads, and has its errors. cjson also takes numbers such as 0x10, +1 and NaN.
type jsonDecoder struct {
	*lua.State
	text string
	pos  int

	// The last token.
	tokenKind  string // cjson's name of it, or what is wrong with it
	tokenStart int
	tokenValue lua.Value
}

// The kinds of tokens.
const (
	jsonString   = "T_STRING"
	jsonEnd      = "T_END"
	jsonComma    = "T_COMMA"
	jsonColon    = "T_COLON"
	objectBegins = "T_OBJ_BEGIN"
	objectEnds   = "T_OBJ_END"
	arrayBegins  = "T_ARR_BEGIN"
	arrayEnds    = "T_ARR_END"
)

var jsonWords = []struct {
	text, kind string
	value      lua.Value
}{
	{",", jsonComma, nil}, {":", jsonColon, nil}, {"{", objectBegins, nil}, {"}", objectEnds, nil}, {"[", arrayBegins, nil},
	{"]", arrayEnds, nil}, {"true", "T_BOOLEAN", true}, {"false", "T_BOOLEAN", false}, {"null", "T_NULL", lua.Null{}},
}

func decodeJSON(c *lua.Call) []lua.Value {
	if len(c.Args) != 1 {
		c.ArgError(1, "expected 1 argument")
	}
	text := c.StringArg(1)
	if len(text) >= 2 && (text[0] == 0 || text[1] == 0) {
		c.Errorf("JSON parser does not support UTF-16 or UTF-32")
	}
	c.CountSteps(len(text) / 8)
	d := jsonDecoder{State: c.State, text: lua.TruncateAtNUL(text)}
	d.advance()
	v := d.decode(0)
	d.advance()
	d.expect(d.tokenKind == jsonEnd, "the end")
	return lua.Values(v)
}

func (d *jsonDecoder) expect(ok bool, what string) {
	if !ok {
		d.Errorf("Expected %s but found %s at character %d", what, d.tokenKind, d.tokenStart+1)
	}
}

// advance reads the next token.
func (d *jsonDecoder) advance() {
	rest := strings.TrimLeft(d.text[d.pos:], " \t\r\n")
	d.pos = len(d.text) - len(rest)
	d.tokenKind, d.tokenStart, d.tokenValue = "invalid token", d.pos, nil
	for _, word := range jsonWords {
		if strings.HasPrefix(rest, word.text) {
			d.tokenKind, d.tokenValue, d.pos = word.kind, word.value, d.pos+len(word.text)
			return
		}
	}
	switch {
	case rest == "":
		d.tokenKind = jsonEnd
	case rest[0] == '"':
		d.readString()
	case strings.IndexByte("+-0123456789iInN", rest[0]) >= 0:
		if n, length := lua.ScanNumber(rest); length > 0 {
			d.tokenKind, d.tokenValue, d.pos = "T_NUMBER", n, d.pos+length
		} else if rest[0] == '+' || rest[0] == '-' {
			d.tokenKind = "invalid number"
		}
	}
}

// decode returns the value that begins with the last token.
func (d *jsonDecoder) decode(depth int) lua.Value {
	d.CountSteps(1)
	if d.tokenKind != objectBegins && d.tokenKind != arrayBegins {
		d.expect(d.tokenValue != nil, "value")
		return d.tokenValue
	}
	if depth == maxJSONDepth {
		d.Errorf("Found too many nested data structures (%d) at character %d", depth+1, d.pos)
	}
	d.ChargeRecursion(depth)
	t, closing, separator := d.NewTable(), arrayEnds, "comma or array end"
	if d.tokenKind == objectBegins {
		closing, separator = objectEnds, "comma or object end"
	}
	d.advance()
	for i := 1; i > 1 || d.tokenKind != closing; i++ {
		var key lua.Value = float64(i)
		if closing == objectEnds {
			d.expect(d.tokenKind == jsonString, "object key string")
			key = d.tokenValue
			d.advance()
			d.expect(d.tokenKind == jsonColon, "colon")
			d.advance()
		}
		d.Set(t, key, d.decode(depth+1))
		d.advance()
		if d.tokenKind == closing {
			break
		}
		d.expect(d.tokenKind == jsonComma, separator)
		d.advance()
	}
	return t
}

func (d *jsonDecoder) readString() {
	out := lua.Builder{State: d.State}
	for d.pos++; ; {
		rest := d.text[d.pos:]
		n := strings.IndexAny(rest, `"\`)
		if n < 0 {
			d.tokenKind, d.tokenStart = "unexpected end of string", len(d.text)
			return
		}
		out.Add(rest[:n])
		d.pos += n
		if rest[n] == '"' {
			d.tokenKind, d.tokenValue, d.pos = jsonString, out.Value(), d.pos+1
			return
		}
		text, length := unescape(rest[n:])
		if length == 0 {
			d.tokenKind, d.tokenStart = "invalid escape code", d.pos
			if strings.HasPrefix(rest[n:], `\u`) {
				d.tokenKind = "invalid unicode escape code"
			}
			return
		}
		out.Add(text)
		d.pos += length
	}
}

// unescape returns the meaning and the length of the escape at the beginning of s. If that is invalid, the length is 0.
func unescape(s string) (text string, length int) {
	const unit = len(`\u0000`)
	if k := strings.Index(escapeLetters, s[1:min(len(s), 2)]); k >= 0 && len(s) > 1 {
		return escapedBytes[k : k+1], 2
	}
	switch r := codeUnit(s); {
	case r < 0:
		return "", 0
	case !utf16.IsSurrogate(r):
		return string(r), unit
	default:
		if r = utf16.DecodeRune(r, codeUnit(s[unit:])); r == utf8.RuneError {
			return "", 0
		}
		return string(r), 2 * unit
	}
}

// codeUnit returns the number in an escape such as \u00e9, or -1.
func codeUnit(s string) rune {
	if digits, ok := strings.CutPrefix(s, `\u`); ok && len(digits) >= 4 {
		if n, err := strconv.ParseUint(digits[:4], 16, 16); err == nil {
			return rune(n)
		}
	}
	return -1
}
