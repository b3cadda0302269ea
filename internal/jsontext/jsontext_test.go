package jsontext_test

import (
	"encoding/json"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/jsontext"
)

// FuzzString checks that Unquote returns what AppendString got, and that AppendWebString equals json.Marshal.
func FuzzString(f *testing.F) {
	for _, text := range []string{"", "plain", "\"\\\n\r\t\x00\x1f\x7f", "<a & b>", "é\u2028😀", `\ud83d`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if !utf8.ValidString(text) {
			t.Skip()
		}
		back, err := jsontext.Unquote(jsontext.AppendString(nil, text))
		require.NoError(t, err)
		require.Equal(t, text, string(back))
		want, err := json.Marshal(text)
		require.NoError(t, err)
		require.Equal(t, "<"+string(want), string(jsontext.AppendWebString([]byte("<"), text)))
	})
}

func TestAttributesThatAreNotUTF8(t *testing.T) {
	got := jsontext.AppendAttributes(nil, "text/K\xf6ln\x85", "", map[string]string{"b": "ö", "a": "1", "c": "\xf6"})
	require.Equal(t,
		`,"content_type":"text/Köln\u0085","meta":{"a":"1","b":"ö"},"meta_base64":{"c":"9g"}`, string(got))
}
