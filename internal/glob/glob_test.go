package glob

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMatch(t *testing.T) {
	for _, c := range []struct {
		pattern, text, prefix string
		want                  bool
	}{
		{"*", "", "", true}, {"a*c", "abbc", "a", true}, {"a*c", "abcd", "a", false}, {"h?llo", "hello", "h", true},
		{"h[^e]llo", "hello", "h", false}, {"[c-a]", "b", "", true}, {`a\*b*`, "a*b", "a*b", true}, {`a\*`, "ab", "a*", false},
		{`[\]]`, "]", "", true}, {"[a", "a", "", true}, {`a\`, `a\`, `a\`, true},
		{strings.Repeat("a*", 50) + "b", strings.Repeat("a", 4000), "a", false}, // exponential with recursion
	} {
		require.Equal(t, c.want, Match(c.pattern, c.text), c.pattern)
		require.Equal(t, c.prefix, LiteralPrefix(c.pattern))
	}
}

// FuzzLiteralPrefix checks what the rights to a pattern rest on.
func FuzzLiteralPrefix(f *testing.F) {
	f.Add(`a\?[b-c]*`, "a?bcd")
	f.Fuzz(func(t *testing.T, pattern, text string) {
		require.True(t, !Match(pattern, text) || strings.HasPrefix(text, LiteralPrefix(pattern)))
	})
}
