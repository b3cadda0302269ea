package output

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// isControlRune reports whether r can move the cursor of a terminal, begin a line, or reverse the reading direction: C0 and C1
// control characters, line separators, and bidirectional marks.
func isControlRune(r rune) bool {
	switch {
	case r < ' ', r >= 0x7f && r < 0xa0:
		return true
	case r == 0x061c, r == 0x200e, r == 0x200f, r >= 0x2028 && r <= 0x202e, r >= 0x2066 && r <= 0x2069:
		return true
	}
	return false
}

// isPlainText reports whether a terminal shows s as it is.
func isPlainText(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, isControlRune)
}

// Printable returns s if it is plain text, otherwise s quoted in Go syntax.
func Printable(s string) string {
	if isPlainText(s) {
		return s
	}
	return strconv.Quote(s)
}

// Escape returns s with escapes in place of the characters that control a terminal, such as \x1b, and of bytes that are
// not UTF-8. It is for sentences with text of others, where quotes would not help.
func Escape(s string) string {
	if isPlainText(s) {
		return s
	}
	var out strings.Builder
	for i := 0; i < len(s); {
		r, size := utf8.DecodeRuneInString(s[i:])
		part := s[i : i+size]
		if isControlRune(r) || r == utf8.RuneError && size == 1 {
			part = strconv.Quote(part)
			part = part[1 : len(part)-1]
		}
		out.WriteString(part)
		i += size
	}
	return out.String()
}

// EscapeLines is Escape for a message of several lines. It indents all but the first, so that text of others cannot look like a
// message of its own.
func EscapeLines(s string) string {
	lines := strings.Split(s, "\n")
	for i := range lines {
		lines[i] = Escape(lines[i])
	}
	return strings.Join(lines, "\n  ")
}
