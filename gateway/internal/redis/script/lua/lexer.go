package lua

import (
	"fmt"
	"strings"
)

// The kinds of tokens that have a value. The kind of a keyword or an operator is its text.
const (
	tokenName   = "<name>"
	tokenString = "<string>"
	tokenNumber = "<number>"
	tokenEnd    = "<eof>"
)

type token struct {
	kind  string
	text  string // the form that errors show
	value Value  // set for a string or a number
	line  int    // the line in which the token ends
}

var keywords = func() map[string]bool {
	set := map[string]bool{}
	for word := range strings.FieldsSeq("and break do else elseif end false for function if in local nil not or repeat return then true until while") {
		set[word] = true
	}
	return set
}()

// SyntaxError says why a text is no program.
type SyntaxError string

func (e SyntaxError) Error() string { return string(e) }

// lexer splits a text into tokens. It panics with a SyntaxError.
type lexer struct {
	sourceName string
	rest       string
	line       int
}

func (l *lexer) fail(message, near string) {
	if near != "" {
		message += " near '" + TruncateAtNUL(near) + "'"
	}
	panic(SyntaxError(fmt.Sprintf("%s:%d: %s", l.sourceName, l.line, message)))
}

func (l *lexer) consume(n int) string {
	text := l.rest[:n]
	l.rest = l.rest[n:]
	return text
}

func isDigit(c byte) bool  { return c-'0' < 10 }
func isLetter(c byte) bool { return c|0x20-'a' < 26 || c == '_' }

func wordLength(s string) (n int) {
	for n < len(s) && (isLetter(s[n]) || isDigit(s[n])) {
		n++
	}
	return n
}

// skipNewline skips a line break in any of its four forms, if one comes next.
func (l *lexer) skipNewline() bool {
	switch {
	case strings.HasPrefix(l.rest, "\r\n"), strings.HasPrefix(l.rest, "\n\r"):
		l.consume(2)
	case strings.HasPrefix(l.rest, "\n"), strings.HasPrefix(l.rest, "\r"):
		l.consume(1)
	default:
		return false
	}
	l.line++
	return true
}

func (l *lexer) next() token {
	l.skipSpaces()
	t := l.scan()
	t.line = l.line
	return t
}

func (l *lexer) skipSpaces() {
	for {
		l.consume(prefixLenIn(l.rest, " \t\v\f"))
		if l.skipNewline() {
			continue
		}
		if !strings.HasPrefix(l.rest, "--") {
			return
		}
		l.consume(2)
		if n := l.longBracketLen(); n > 0 {
			l.scanLongString(n, "comment")
		} else if end := strings.IndexAny(l.rest, "\r\n"); end >= 0 {
			l.consume(end)
		} else {
			l.rest = ""
		}
	}
}

func (l *lexer) scan() token {
	if l.rest == "" {
		return token{kind: tokenEnd, text: tokenEnd}
	}
	switch c := l.rest[0]; {
	case isLetter(c):
		word := l.consume(wordLength(l.rest))
		if keywords[word] {
			return token{kind: word, text: word}
		}
		return token{kind: tokenName, text: word}
	case isDigit(c), c == '.' && len(l.rest) > 1 && isDigit(l.rest[1]):
		return l.scanNumeral()
	case c == '"' || c == '\'':
		return l.scanQuoted()
	case l.longBracketLen() > 0:
		opening := l.rest[:l.longBracketLen()]
		text := l.scanLongString(len(opening), "string")
		return token{kind: tokenString, text: opening + text + strings.ReplaceAll(opening, "[", "]"), value: text}
	case strings.HasPrefix(l.rest, "[="):
		l.fail("invalid long string delimiter", l.rest[:1+prefixLenIn(l.rest[1:], "=")])
	case c < ' ' || c == 0x7f:
		return token{kind: l.consume(1), text: fmt.Sprintf("char(%d)", c)}
	}
	for _, operator := range [...]string{"...", "..", "==", "~=", "<=", ">="} {
		if strings.HasPrefix(l.rest, operator) {
			return token{kind: l.consume(len(operator)), text: operator}
		}
	}
	text := l.consume(1)
	return token{kind: text, text: text}
}

func (l *lexer) scanNumeral() token {
	n := prefixLenIn(l.rest, digits+".")
	if hasPrefixFold(l.rest[n:], "e") {
		n += 1 + min(prefixLenIn(l.rest[n+1:], "+-"), 1)
	}
	text := l.consume(n + wordLength(l.rest[n:]))
	f, ok := parseNumber(text)
	if !ok {
		l.fail("malformed number", text)
	}
	return token{kind: tokenNumber, text: text, value: f}
}

// longBracketLen returns the length of an opening such as [==[, or 0 if none comes next.
func (l *lexer) longBracketLen() int {
	if !strings.HasPrefix(l.rest, "[") {
		return 0
	}
	if n := 1 + prefixLenIn(l.rest[1:], "="); strings.HasPrefix(l.rest[n:], "[") {
		return n + 1
	}
	return 0
}

func (l *lexer) scanLongString(opening int, what string) string {
	closing := strings.ReplaceAll(l.consume(opening), "[", "]")
	l.skipNewline()
	var text []byte
	for !strings.HasPrefix(l.rest, closing) {
		switch {
		case l.rest == "":
			l.fail("unfinished long "+what, tokenEnd)
		case l.skipNewline():
			text = append(text, '\n')
		default:
			text = append(text, l.consume(1)...)
		}
	}
	l.consume(len(closing))
	return string(text)
}

func (l *lexer) scanQuoted() token {
	text := []byte(l.consume(1))
	for {
		switch {
		case l.rest == "":
			l.fail("unfinished string", tokenEnd)
		case l.rest[0] == '\n' || l.rest[0] == '\r':
			l.fail("unfinished string", string(text))
		case l.rest[0] == text[0]:
			whole := string(text) + l.consume(1)
			return token{kind: tokenString, text: whole, value: whole[1:len(text)]}
		case l.rest[0] == '\\':
			l.consume(1)
			text = l.appendEscape(text)
		default:
			text = append(text, l.consume(1)...)
		}
	}
}

func (l *lexer) appendEscape(text []byte) []byte {
	switch {
	case l.rest == "":
		return text
	case l.skipNewline():
		return append(text, '\n')
	case isDigit(l.rest[0]):
		code := parseDigits(l.consume(prefixLenIn(l.rest[:min(len(l.rest), 3)], digits)))
		if code > 0xff {
			l.fail("escape sequence too large", string(text))
		}
		return append(text, byte(code))
	}
	c := l.consume(1)[0]
	if i := strings.IndexByte("abfnrtv", c); i >= 0 {
		c = "\a\b\f\n\r\t\v"[i]
	}
	return append(text, c)
}

// parseDigits returns the value of a few digits.
func parseDigits(text string) (n int) {
	for _, c := range text {
		n = 10*n + int(c-'0')
	}
	return n
}
