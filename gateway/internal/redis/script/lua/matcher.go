package lua

import "strings"

// matcher matches Lua's patterns by backtracking. That can take exponential time, so it counts its steps.
type matcher struct {
	*State
	s, pattern     string
	captures       []captureSpan
	recursionDepth int
}

type captureSpan struct {
	from, to int // to is captureOpen or capturePosition if the capture has no text
}

const (
	noMatch         = -1
	captureOpen     = -1
	capturePosition = -2
	maxCaptures     = 32
)

// next returns the first match that begins at or after start.
func (p *matcher) next(start int, anchored bool) (from, to int, ok bool) {
	for from = start; from <= len(p.s); from++ {
		p.captures = p.captures[:0]
		if to = p.match(from, 0); to != noMatch {
			return from, to, true
		}
		if anchored {
			break
		}
	}
	return 0, 0, false
}

// captureValues returns the captures, or the match if the pattern has none.
func (p *matcher) captureValues(from, to int) []Value {
	out := make([]Value, max(len(p.captures), 1))
	for i := range out {
		out[i] = p.captureValue(i, from, to)
	}
	return out
}

// captureValue returns one of the values.
func (p *matcher) captureValue(i, from, to int) Value {
	switch {
	case i < len(p.captures):
		from, to = p.captures[i].from, p.captures[i].to
	case i > 0:
		p.Errorf("invalid capture index")
	}
	switch to {
	case captureOpen:
		p.Errorf("unfinished capture")
	case capturePosition:
		return float64(from + 1)
	}
	p.ChargeMemory(stringBytes)
	return p.s[from:to]
}

// match matches the pattern from j against the text from i. It returns the end of the match in the text, or noMatch.
func (p *matcher) match(i, j int) int {
	p.recursionDepth++
	p.ChargeRecursion(p.recursionDepth)
	end := p.matchItems(i, j)
	p.recursionDepth--
	return end
}

func (p *matcher) matchItems(i, j int) int {
	for i != noMatch && j < len(p.pattern) {
		p.CountSteps(1)
		rest := p.pattern[j:]
		switch {
		case rest[0] == '(' || rest[0] == ')':
			return p.matchCapture(i, j)
		case rest == "$" && i < len(p.s):
			return noMatch
		case rest == "$":
			return i
		case len(rest) > 1 && rest[0] == '%' && strings.IndexByte("bf0123456789", rest[1]) >= 0:
			i, j = p.matchSpecial(i, j)
		default:
			class := p.classAt(j)
			j += len(class)
			if j < len(p.pattern) && strings.IndexByte("?*+-", p.pattern[j]) >= 0 {
				return p.matchRepeated(i, j+1, class, p.pattern[j])
			}
			if !p.classMatchesAt(i, class) {
				return noMatch
			}
			i++
		}
	}
	return i
}

// matchCapture opens or closes a capture. If the rest of the pattern does not match, it undoes that.
func (p *matcher) matchCapture(i, j int) int {
	if p.pattern[j] == ')' {
		n := len(p.captures) - 1
		for n >= 0 && p.captures[n].to != captureOpen {
			n--
		}
		if n < 0 {
			p.Errorf("invalid pattern capture")
		}
		p.captures[n].to = i
		end := p.match(i, j+1)
		if end == noMatch {
			p.captures[n].to = captureOpen
		}
		return end
	}
	if len(p.captures) == maxCaptures {
		p.Errorf("too many captures")
	}
	c, width := captureSpan{i, captureOpen}, 1
	if strings.HasPrefix(p.pattern[j:], "()") {
		c.to, width = capturePosition, 2
	}
	p.captures = append(p.captures, c)
	end := p.match(i, j+width)
	if end == noMatch {
		p.captures = p.captures[:len(p.captures)-1]
	}
	return end
}

// matchSpecial matches %bxy, %f[set] or %1. It returns the positions after it, in the text and in the pattern.
func (p *matcher) matchSpecial(i, j int) (int, int) {
	switch rest := p.pattern[j+2:]; p.pattern[j+1] {
	case 'b':
		if len(rest) < 2 {
			p.Errorf("unbalanced pattern")
		}
		return p.matchBalanced(i, rest[0], rest[1]), j + 4
	case 'f':
		if !strings.HasPrefix(rest, "[") {
			p.Errorf("missing '[' after '%%f' in pattern")
		}
		class := p.classAt(j + 2)
		if inClass(class, p.byteAt(i-1)) || !inClass(class, p.byteAt(i)) {
			return noMatch, j
		}
		return i, j + 2 + len(class)
	}
	n := int(p.pattern[j+1]) - '1'
	if n < 0 || n >= len(p.captures) || p.captures[n].to == captureOpen {
		p.Errorf("invalid capture index")
	}
	if p.captures[n].to == capturePosition {
		return noMatch, j
	}
	text := p.s[p.captures[n].from:p.captures[n].to]
	p.CountSteps(len(text) / 256)
	if !strings.HasPrefix(p.s[i:], text) {
		return noMatch, j
	}
	return i + len(text), j + 2
}

// byteAt returns 0 outside the text.
func (p *matcher) byteAt(i int) byte {
	if i < 0 || i >= len(p.s) {
		return 0
	}
	return p.s[i]
}

func (p *matcher) matchBalanced(i int, opening, closing byte) int {
	if i == len(p.s) || p.s[i] != opening {
		return noMatch
	}
	for level, k := 1, i+1; k < len(p.s); k++ {
		p.CountSteps(1)
		switch p.s[k] {
		case closing:
			level--
		case opening:
			level++
		}
		if level == 0 {
			return k + 1
		}
	}
	return noMatch
}

// matchRepeated matches a class with its quantifier, and then the pattern from j.
func (p *matcher) matchRepeated(i, j int, class string, quantifier byte) int {
	if quantifier == '-' {
		for ; ; i++ {
			if end := p.match(i, j); end != noMatch || !p.classMatchesAt(i, class) {
				return end
			}
		}
	}
	least, count := 0, 0
	if quantifier == '+' {
		least = 1
	}
	for p.classMatchesAt(i+count, class) && (quantifier != '?' || count == 0) {
		count++
	}
	for ; count >= least; count-- {
		if end := p.match(i+count, j); end != noMatch {
			return end
		}
	}
	return noMatch
}

// classMatchesAt reports whether the text has a byte of the class at i.
func (p *matcher) classMatchesAt(i int, class string) bool {
	p.CountSteps(1 + len(class)/8)
	return i < len(p.s) && inClass(class, p.s[i])
}

// classAt returns the part of the pattern at j that matches one byte.
func (p *matcher) classAt(j int) string {
	rest := p.pattern[j:]
	switch {
	case rest == "%":
		p.Errorf("malformed pattern (ends with '%%')")
	case rest[0] == '%':
		return rest[:2]
	case rest[0] != '[':
		return rest[:1]
	}
	first := 1
	if strings.HasPrefix(rest, "[^") {
		first = 2
	}
	for k := first; k < len(rest); k++ {
		switch {
		case rest[k] == '%':
			k++
		case rest[k] == ']' && k > first:
			p.CountSteps(k / 8)
			return rest[:k+1]
		}
	}
	p.Errorf("malformed pattern (missing ']')")
	return ""
}

func inClass(class string, c byte) bool {
	switch class[0] {
	case '.':
		return true
	case '%':
		return inNamedClass(class[1], c)
	case '[':
		set, negated := strings.CutPrefix(class[1:len(class)-1], "^")
		return inSet(set, c) != negated
	}
	return class[0] == c
}

func inSet(set string, c byte) bool {
	for set != "" {
		found, width := set[0] == c, 1
		switch {
		case set[0] == '%' && len(set) > 1:
			found, width = inNamedClass(set[1], c), 2
		case len(set) > 2 && set[1] == '-':
			found, width = set[0] <= c && c <= set[2], 3
		}
		if found {
			return true
		}
		set = set[width:]
	}
	return false
}

// namedClasses has the sets of %a, %d and so on. A capital letter names the complement.
var namedClasses = map[byte]string{
	'a': "a-zA-Z", 'c': "\x00-\x1f\x7f", 'd': "0-9", 'l': "a-z", 'p': "!-/:-@[-`{-~", 's': " \t-\r", 'u': "A-Z", 'w': "a-zA-Z0-9",
	'x': "0-9a-fA-F", 'z': "\x00",
}

func inNamedClass(name, c byte) bool {
	const lower = 'a' - 'A'
	if set, ok := namedClasses[name|lower]; ok {
		return inSet(set, c) == (name&lower != 0)
	}
	return name == c
}
