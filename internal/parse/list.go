package parse

import (
	"net/netip"
	"strings"
	"unicode"
)

// List splits a list at commas, semicolons, white space and line ends. Items may be quoted. As in YAML and JSON,
// brackets may enclose the list, and its lines may begin with a dash and end with a comment.
func List(s string) []string {
	var items []string
	for line := range strings.FieldsFuncSeq(withoutBrackets(s), func(r rune) bool { return r == '\n' || r == '\r' }) {
		line = strings.TrimSpace(line)
		if rest, found := strings.CutPrefix(line, "-"); found && strings.TrimLeftFunc(rest, unicode.IsSpace) != rest {
			line = strings.TrimSpace(rest)
		}
		for line != "" && line[0] != '#' {
			var item string
			if item, line = cutItem(line); item != "" {
				items = append(items, item)
			}
		}
	}
	return items
}

// cutItem removes one item and the separators after it from the front of line. The line must not begin with white
// space.
func cutItem(line string) (item, rest string) {
	if quote := line[0]; quote == '"' || quote == '\'' {
		if end := strings.IndexByte(line[1:], quote); end >= 0 {
			return strings.TrimSpace(line[1 : end+1]), afterSeparator(line[end+2:])
		}
	}
	end := strings.IndexFunc(line, isSeparator)
	if end < 0 {
		return line, ""
	}
	return line[:end], afterSeparator(line[end:])
}

func isSeparator(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) }

func afterSeparator(s string) string { return strings.TrimLeftFunc(s, isSeparator) }

// withoutBrackets removes the brackets around a whole list. It keeps those around IPv6 addresses.
func withoutBrackets(s string) string {
	s = strings.TrimSpace(s)
	inner, begins := strings.CutPrefix(s, "[")
	inner, ends := strings.CutSuffix(inner, "]")
	if !begins || !ends {
		return s
	}
	if _, err := netip.ParseAddr(inner); err == nil {
		return s
	}
	depth := 0
	for _, r := range inner {
		switch r {
		case '[':
			depth++
		case ']':
			depth--
		}
		if depth < 0 { // [::1],[::2]
			return s
		}
	}
	return inner
}
