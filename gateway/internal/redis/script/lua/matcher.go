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
func (m *matcher) next(start int, anchored bool) (from, to int, ok bool) {
	for from = start; from <= len(m.s); from++ {
		m.captures = m.captures[:0]
		if to = m.match(from, 0); to != noMatch {
			return from, to, true
		}
		if anchored {
			break
		}
	}
	return 0, 0, false
}

// captureValues returns the captures, or the match if the pattern has none.
func (m *matcher) captureValues(from, to int) []Value {
	out := make([]Value, max(len(m.captures), 1))
	for i := range out {
		out[i] = m.captureValue(i, from, to)
	}
	return out
}

// captureValue returns one of the values.
func (m *matcher) captureValue(i, from, to int) Value {
	switch {
	case i < len(m.captures):
		from, to = m.captures[i].from, m.captures[i].to
	case i > 0:
		m.Errorf("invalid capture index")
	}
	switch to {
	case captureOpen:
		m.Errorf("unfinished capture")
	case capturePosition:
		return float64(from + 1)
	}
	m.ChargeMemory(stringBytes)
	return m.s[from:to]
}

// match matches the pattern from j against the text from i. It returns the end of the match in the text, or noMatch.
func (m *matcher) match(i, j int) int {
	m.recursionDepth++
	m.ChargeRecursion(m.recursionDepth)
	end := m.matchItems(i, j)
	m.recursionDepth--
	return end
}

func (m *matcher) matchItems(i, j int) int {
	for i != noMatch && j < len(m.pattern) {
		m.CountSteps(1)
		rest := m.pattern[j:]
		switch {
		case rest[0] == '(' || rest[0] == ')':
			return m.matchCapture(i, j)
		case rest == "$" && i < len(m.s):
			return noMatch
		case rest == "$":
			return i
		case len(rest) > 1 && rest[0] == '%' && strings.IndexByte("bf0123456789", rest[1]) >= 0:
			i, j = m.matchSpecial(i, j)
		default:
			class := m.classAt(j)
			j += len(class)
			if j < len(m.pattern) && strings.IndexByte("?*+-", m.pattern[j]) >= 0 {
				return m.matchRepeated(i, j+1, class, m.pattern[j])
			}
			if !m.classMatchesAt(i, class) {
				return noMatch
			}
			i++
		}
	}
	return i
}

// matchCapture opens or closes a capture. If the rest of the pattern does not match, it undoes that.
func (m *matcher) matchCapture(i, j int) int {
	if m.pattern[j] == ')' {
		n := len(m.captures) - 1
		for n >= 0 && m.captures[n].to != captureOpen {
			n--
		}
		if n < 0 {
			m.Errorf("invalid pattern capture")
		}
		m.captures[n].to = i
		end := m.match(i, j+1)
		if end == noMatch {
			m.captures[n].to = captureOpen
		}
		return end
	}
	if len(m.captures) == maxCaptures {
		m.Errorf("too many captures")
	}
	c, width := captureSpan{i, captureOpen}, 1
	if strings.HasPrefix(m.pattern[j:], "()") {
		c.to, width = capturePosition, 2
	}
	m.captures = append(m.captures, c)
	end := m.match(i, j+width)
	if end == noMatch {
		m.captures = m.captures[:len(m.captures)-1]
	}
	return end
}

// matchSpecial matches %bxy, %f[set] or %1. It returns the positions after it, in the text and in the pattern.
func (m *matcher) matchSpecial(i, j int) (int, int) {
	switch rest := m.pattern[j+2:]; m.pattern[j+1] {
	case 'b':
		if len(rest) < 2 {
			m.Errorf("unbalanced pattern")
		}
		return m.matchBalanced(i, rest[0], rest[1]), j + 4
	case 'f':
		if !strings.HasPrefix(rest, "[") {
			m.Errorf("missing '[' after '%%f' in pattern")
		}
		class := m.classAt(j + 2)
		if inClass(class, m.byteAt(i-1)) || !inClass(class, m.byteAt(i)) {
			return noMatch, j
		}
		return i, j + 2 + len(class)
	}
	n := int(m.pattern[j+1]) - '1'
	if n < 0 || n >= len(m.captures) || m.captures[n].to == captureOpen {
		m.Errorf("invalid capture index")
	}
	if m.captures[n].to == capturePosition {
		return noMatch, j
	}
	text := m.s[m.captures[n].from:m.captures[n].to]
	m.CountSteps(len(text) / 256)
	if !strings.HasPrefix(m.s[i:], text) {
		return noMatch, j
	}
	return i + len(text), j + 2
}

// byteAt returns 0 outside the text.
func (m *matcher) byteAt(i int) byte {
	if i < 0 || i >= len(m.s) {
		return 0
	}
	return m.s[i]
}

func (m *matcher) matchBalanced(i int, opening, closing byte) int {
	if i == len(m.s) || m.s[i] != opening {
		return noMatch
	}
	for level, k := 1, i+1; k < len(m.s); k++ {
		m.CountSteps(1)
		switch m.s[k] {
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
func (m *matcher) matchRepeated(i, j int, class string, quantifier byte) int {
	if quantifier == '-' {
		for ; ; i++ {
			if end := m.match(i, j); end != noMatch || !m.classMatchesAt(i, class) {
				return end
			}
		}
	}
	least, count := 0, 0
	if quantifier == '+' {
		least = 1
	}
	for m.classMatchesAt(i+count, class) && (quantifier != '?' || count == 0) {
		count++
	}
	for ; count >= least; count-- {
		if end := m.match(i+count, j); end != noMatch {
			return end
		}
	}
	return noMatch
}

// classMatchesAt reports whether the text has a byte of the class at i.
func (m *matcher) classMatchesAt(i int, class string) bool {
	m.CountSteps(1 + len(class)/8)
	return i < len(m.s) && inClass(class, m.s[i])
}

// classAt returns the part of the pattern at j that matches one byte.
func (m *matcher) classAt(j int) string {
	rest := m.pattern[j:]
	switch {
	case rest == "%":
		m.Errorf("malformed pattern (ends with '%%')")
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
			m.CountSteps(k / 8)
			return rest[:k+1]
		}
	}
	m.Errorf("malformed pattern (missing ']')")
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
