package jsontext_test

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/jsontext"
)

// FuzzString checks that encoding/json reads what AppendString writes, and that no pair of a whole text is called half.
func FuzzString(f *testing.F) {
	for _, text := range []string{"", "plain", "\"\\\n\r\t\x00\x1f\x7f", "<a & b>", "é\u2028😀", `\ud83d`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if !utf8.ValidString(text) {
			t.Skip()
		}
		quoted := jsontext.AppendString(nil, text)
		var back string
		require.NoError(t, json.Unmarshal(quoted, &back))
		require.Equal(t, text, back)
		escaped, err := json.Marshal(text)
		require.NoError(t, err)
		require.False(t, jsontext.HasLoneSurrogate(escaped))
	})
}

// FuzzHalfPair checks HasLoneSurrogate against the replacement characters of encoding/json.
func FuzzHalfPair(f *testing.F) {
	for _, text := range []string{`"\ud83d"`, `"\ud83d\ude00"`, `"\\ud83d"`, `"\ude00\ud83d"`, `"\ud83d\u0061"`, `"\\\ud83d"`, `"\ud83d\ud83d\ude00"`, `"\ud83`, `"\`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		half := jsontext.HasLoneSurrogate([]byte(text))
		var back string
		if json.Unmarshal([]byte(text), &back) != nil || strings.Contains(text, "\ufffd") || !utf8.ValidString(text) ||
			strings.Contains(strings.ToLower(text), `\ufffd`) {
			return // only that it does not panic
		}
		require.Equal(t, strings.Contains(back, "\ufffd"), half, "%s", text)
	})
}
