// Package glob matches the patterns of Redis, for the Redis port and for imports.
package glob

import "strings"

// MaxPatternBytes bounds a pattern. A match takes up to the product of the lengths of pattern and text.
const MaxPatternBytes = 4096

// Match reports whether s matches a pattern with *, ?, [a-z], [^a] and backslashes.
func Match(pattern, s string) bool {
	// After a mismatch, only the last star needs to take another byte. So Match needs no recursion.
	p, i, afterStar, taken := 0, 0, -1, 0
	for i < len(s) {
		if p < len(pattern) && pattern[p] == '*' {
			p++
			afterStar, taken = p, i
			continue
		}
		if length, ok := matchByte(pattern[p:], s[i]); ok {
			p, i = p+length, i+1
			continue
		}
		if afterStar < 0 {
			return false
		}
		taken++
		p, i = afterStar, taken
	}
	return strings.TrimLeft(pattern[p:], "*") == ""
}

// matchByte matches c against the first element of a pattern, and returns the length of that element.
func matchByte(pattern string, c byte) (length int, ok bool) {
	switch {
	case pattern == "":
		return 0, false
	case pattern[0] == '?':
		return 1, true
	case pattern[0] == '[':
		return matchClass(pattern, c)
	case pattern[0] == '\\' && len(pattern) > 1:
		return 2, pattern[1] == c
	}
	return 1, pattern[0] == c
}

func matchClass(pattern string, c byte) (length int, ok bool) {
	i, negated := 1, strings.HasPrefix(pattern, "[^")
	if negated {
		i++
	}
	for i < len(pattern) && pattern[i] != ']' {
		low, high, width := pattern[i], pattern[i], 1
		switch {
		case low == '\\' && i+1 < len(pattern):
			low, high, width = pattern[i+1], pattern[i+1], 2
		case i+2 < len(pattern) && pattern[i+1] == '-':
			low, high, width = min(low, pattern[i+2]), max(low, pattern[i+2]), 3
		}
		ok = ok || low <= c && c <= high
		i += width
	}
	return min(i+1, len(pattern)), ok != negated
}

// LiteralPrefix returns the text with which every match of a pattern begins.
func LiteralPrefix(pattern string) string {
	var prefix []byte
	for i := 0; i < len(pattern) && strings.IndexByte("*?[", pattern[i]) < 0; i++ {
		if pattern[i] == '\\' && i+1 < len(pattern) {
			i++
		}
		prefix = append(prefix, pattern[i])
	}
	return string(prefix)
}
