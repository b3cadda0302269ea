package lua

import (
	"math"
	"strconv"
	"strings"
)

// directive is what follows a percent sign. Its meaning is that of C's printf, from which package fmt differs in many details.
type directive struct {
	flags     string
	width     int
	precision int // -1: none
	verb      byte
}

func format(c *Call) []Value {
	out, rest := Builder{State: c.State}, c.String(1)
	for argument := 2; ; {
		c.Step(4)
		text, after, found := strings.Cut(rest, "%")
		out.Add(text)
		if !found {
			return Values(out.Value())
		}
		if rest, found = strings.CutPrefix(after, "%"); found {
			out.Add("%")
			continue
		}
		if argument > len(c.Args) {
			c.ArgError(argument, "no value")
		}
		var d directive
		d, rest = parseDirective(c, rest)
		d.write(c, &out, argument)
		argument++
	}
}

func parseDirective(c *Call, text string) (d directive, rest string) {
	number := func() int {
		n := span(text[:min(len(text), 2)], digits)
		value := decimal(text[:n])
		text = text[n:]
		return value
	}
	d.flags = text[:span(text, "-+ #0")]
	if len(d.flags) > 5 {
		c.Errorf("invalid format (repeated flags)")
	}
	text = text[len(d.flags):]
	d.width, d.precision = number(), -1
	if strings.HasPrefix(text, ".") {
		text = text[1:]
		d.precision = number()
	}
	if text == "" {
		return d, ""
	}
	if isDigit(text[0]) {
		c.Errorf("invalid format (width or precision too long)")
	}
	d.verb = text[0]
	return d, text[1:]
}

func (d directive) has(flag byte) bool { return strings.IndexByte(d.flags, flag) >= 0 }

var quoter = strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`)

func (d directive) write(c *Call, out *Builder, argument int) {
	switch d.verb {
	case 'd', 'i':
		n := ToInteger(c.Number(argument))
		out.Add(d.integer(d.sign(n < 0), strings.TrimPrefix(strconv.FormatInt(n, 10), "-")))
	case 'o', 'u', 'x', 'X':
		out.Add(d.unsigned(c.Number(argument)))
	case 'e', 'E', 'f', 'g', 'G':
		out.Add(d.float(c.Number(argument)))
	case 'c':
		code := ToInteger(c.Number(argument))
		if code != int64(int32(code)) {
			code = 0
		}
		out.Add(BeforeZero(d.pad("", string([]byte{byte(code)}), false)))
	case 'q':
		s := c.String(argument)
		c.Charge(4 * len(s))
		out.Add(`"` + quoter.Replace(s) + `"`)
	case 's':
		s := c.String(argument)
		if d.precision >= 0 {
			s = s[:min(len(s), d.precision)]
		}
		if len(s) < 100 { // Lua passes only these to C
			s = d.pad("", BeforeZero(s), false)
		}
		out.Add(s)
	default:
		c.Errorf("invalid option '%%%s' to 'format'", BeforeZero(string([]byte{d.verb})))
	}
}

func (d directive) sign(negative bool) string {
	switch {
	case negative:
		return "-"
	case d.has('+'):
		return "+"
	case d.has(' '):
		return " "
	}
	return ""
}

// pad fills the width. With zeros, the flag 0 puts them between the prefix and the text.
func (d directive) pad(prefix, text string, zeros bool) string {
	missing := max(d.width-len(prefix)-len(text), 0)
	switch {
	case d.has('-'):
		return prefix + text + strings.Repeat(" ", missing)
	case zeros && d.has('0'):
		return prefix + strings.Repeat("0", missing) + text
	}
	return strings.Repeat(" ", missing) + prefix + text
}

func (d directive) integer(prefix, text string) string {
	if text == "0" && d.precision == 0 {
		text = ""
	}
	text = strings.Repeat("0", max(d.precision-len(text), 0)) + text
	if d.verb == 'o' && d.has('#') && !strings.HasPrefix(text, "0") {
		text = "0" + text
	}
	return d.pad(prefix, text, d.precision < 0)
}

func (d directive) unsigned(f float64) string {
	n, prefix, base := uint64(ToInteger(f)), "", 16
	if f >= 1<<63 {
		n = uint64(ToInteger(f-1<<63)) ^ 1<<63
	}
	switch {
	case d.verb == 'o':
		base = 8
	case d.verb == 'u':
		base = 10
	case d.has('#') && n != 0:
		prefix = "0x"
	}
	return d.inCase(d.integer(prefix, strconv.FormatUint(n, base)))
}

func (d directive) inCase(text string) string {
	if d.verb < 'a' {
		return strings.ToUpper(text)
	}
	return text
}

func (d directive) float(f float64) string {
	sign, verb, precision := d.sign(math.Signbit(f)), d.verb|0x20, d.precision
	f = math.Abs(f)
	if math.IsInf(f, 0) || math.IsNaN(f) {
		return d.inCase(d.pad(sign, FormatNumber(f, 1), false))
	}
	if precision < 0 {
		precision = 6
	}
	if verb == 'g' {
		precision = max(precision, 1)
	}
	if verb == 'g' && d.has('#') { // keeps the zeros at the end
		verb, precision = 'e', precision-1
		_, text, _ := strings.Cut(strconv.FormatFloat(f, verb, precision, 64), "e")
		if exponent, err := strconv.Atoi(text); err == nil && exponent >= -4 && exponent <= precision {
			verb, precision = 'f', precision-exponent
		}
	}
	text := strconv.FormatFloat(f, verb, precision, 64)
	if d.has('#') && precision == 0 {
		n := span(text, digits)
		text = text[:n] + "." + text[n:]
	}
	return d.inCase(d.pad(sign, text, true))
}
