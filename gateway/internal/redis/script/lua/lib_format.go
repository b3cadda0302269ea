package lua

import (
	"math"
	"strconv"
	"strings"
)

// formatDirective is what follows a percent sign. Its meaning is that of C's printf, from which package fmt differs in many details.
type formatDirective struct {
	flags     string
	width     int
	precision int // -1: none
	verb      byte
}

func format(c *Call) []Value {
	out, rest := Builder{State: c.State}, c.StringArg(1)
	for argument := 2; ; {
		c.CountSteps(4)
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
		var d formatDirective
		d, rest = parseDirective(c, rest)
		d.write(c, &out, argument)
		argument++
	}
}

func parseDirective(c *Call, text string) (d formatDirective, rest string) {
	number := func() int {
		n := prefixLenIn(text[:min(len(text), 2)], digits)
		value := parseDigits(text[:n])
		text = text[n:]
		return value
	}
	d.flags = text[:prefixLenIn(text, "-+ #0")]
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

func (d formatDirective) hasFlag(flag byte) bool { return strings.IndexByte(d.flags, flag) >= 0 }

var quoter = strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`)

func (d formatDirective) write(c *Call, out *Builder, argument int) {
	switch d.verb {
	case 'd', 'i':
		n := ToInteger(c.NumberArg(argument))
		out.Add(d.integer(d.sign(n < 0), strings.TrimPrefix(strconv.FormatInt(n, 10), "-")))
	case 'o', 'u', 'x', 'X':
		out.Add(d.unsigned(c.NumberArg(argument)))
	case 'e', 'E', 'f', 'g', 'G':
		out.Add(d.float(c.NumberArg(argument)))
	case 'c':
		code := ToInteger(c.NumberArg(argument))
		if code != int64(int32(code)) {
			code = 0
		}
		out.Add(TruncateAtNUL(d.pad("", string([]byte{byte(code)}), false)))
	case 'q':
		s := c.StringArg(argument)
		c.ChargeMemory(4 * len(s))
		out.Add(`"` + quoter.Replace(s) + `"`)
	case 's':
		s := c.StringArg(argument)
		if d.precision >= 0 {
			s = s[:min(len(s), d.precision)]
		}
		if len(s) < 100 { // Lua passes only these to C
			s = d.pad("", TruncateAtNUL(s), false)
		}
		out.Add(s)
	default:
		c.Errorf("invalid option '%%%s' to 'format'", TruncateAtNUL(string([]byte{d.verb})))
	}
}

func (d formatDirective) sign(negative bool) string {
	switch {
	case negative:
		return "-"
	case d.hasFlag('+'):
		return "+"
	case d.hasFlag(' '):
		return " "
	}
	return ""
}

// pad fills the width. With zeros, the flag 0 puts them between the prefix and the text.
func (d formatDirective) pad(prefix, text string, zeros bool) string {
	missing := max(d.width-len(prefix)-len(text), 0)
	switch {
	case d.hasFlag('-'):
		return prefix + text + strings.Repeat(" ", missing)
	case zeros && d.hasFlag('0'):
		return prefix + strings.Repeat("0", missing) + text
	}
	return strings.Repeat(" ", missing) + prefix + text
}

func (d formatDirective) integer(prefix, text string) string {
	if text == "0" && d.precision == 0 {
		text = ""
	}
	text = strings.Repeat("0", max(d.precision-len(text), 0)) + text
	if d.verb == 'o' && d.hasFlag('#') && !strings.HasPrefix(text, "0") {
		text = "0" + text
	}
	return d.pad(prefix, text, d.precision < 0)
}

func (d formatDirective) unsigned(f float64) string {
	n, prefix, base := uint64(ToInteger(f)), "", 16
	if f >= 1<<63 {
		n = uint64(ToInteger(f-1<<63)) ^ 1<<63
	}
	switch {
	case d.verb == 'o':
		base = 8
	case d.verb == 'u':
		base = 10
	case d.hasFlag('#') && n != 0:
		prefix = "0x"
	}
	return d.applyCase(d.integer(prefix, strconv.FormatUint(n, base)))
}

func (d formatDirective) applyCase(text string) string {
	if d.verb < 'a' {
		return strings.ToUpper(text)
	}
	return text
}

func (d formatDirective) float(f float64) string {
	sign, verb, precision := d.sign(math.Signbit(f)), d.verb|0x20, d.precision
	f = math.Abs(f)
	if math.IsInf(f, 0) || math.IsNaN(f) {
		return d.applyCase(d.pad(sign, FormatNumber(f, 1), false))
	}
	if precision < 0 {
		precision = 6
	}
	if verb == 'g' {
		precision = max(precision, 1)
	}
	if verb == 'g' && d.hasFlag('#') { // keeps the zeros at the end
		verb, precision = 'e', precision-1
		_, text, _ := strings.Cut(strconv.FormatFloat(f, verb, precision, 64), "e")
		if exponent, err := strconv.Atoi(text); err == nil && exponent >= -4 && exponent <= precision {
			verb, precision = 'f', precision-exponent
		}
	}
	text := strconv.FormatFloat(f, verb, precision, 64)
	if d.hasFlag('#') && precision == 0 {
		n := prefixLenIn(text, digits)
		text = text[:n] + "." + text[n:]
	}
	return d.applyCase(d.pad(sign, text, true))
}
