package resp

import (
	"strconv"
	"strings"
)

const spaces = " \t\r\n\v\f"

// splitWords splits an inline command at spaces. A word may end with a part in single or double quotes.
func splitWords(line string) (words []string, ok bool) {
	for {
		line = strings.TrimLeft(line, spaces)
		if line == "" {
			return words, true
		}
		end := strings.IndexAny(line, spaces+`"'`)
		if end < 0 {
			return append(words, line), true
		}
		word := line[:end]
		line = line[end:]
		if line[0] == '"' || line[0] == '\'' {
			var quoted string
			quoted, line, ok = cutQuoted(line)
			if !ok || line != "" && !strings.Contains(spaces, line[:1]) {
				return nil, false
			}
			word += quoted
		}
		words = append(words, word)
	}
}

// cutQuoted removes the quoted text at the beginning of s. Double quotes allow escapes such as \n and \x00. Single
// quotes allow only \'.
func cutQuoted(s string) (text, rest string, ok bool) {
	quote := s[0]
	var b []byte
	for i := 1; i < len(s); i++ {
		c := s[i]
		switch {
		case c == quote:
			return string(b), s[i+1:], true
		case c != '\\' || i+1 == len(s):
		case quote == '"':
			var n int
			c, n = unescape(s[i+1:])
			i += n
		case s[i+1] == quote:
			c = quote
			i++
		}
		b = append(b, c)
	}
	return "", "", false
}

// unescape returns the byte that the text after a backslash stands for, and the length of that text.
func unescape(s string) (c byte, length int) {
	if len(s) >= 3 && s[0] == 'x' {
		if n, err := strconv.ParseUint(s[1:3], 16, 8); err == nil {
			return byte(n), 3
		}
	}
	if i := strings.IndexByte("nrtba", s[0]); i >= 0 {
		return "\n\r\t\b\a"[i], 1
	}
	return s[0], 1
}
