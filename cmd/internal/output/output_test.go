package output

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRowsAlign(t *testing.T) {
	var b bytes.Buffer
	require.NoError(t, WriteTable(&b, []string{"ID", "ZONE", "DISK"}, [][]string{
		{"c1"}, {"node-1", "", "12 MiB"}, {"n2", "rack", "1"}, {"evil\nn3", "x", ""},
	}))
	require.Equal(t, `ID          ZONE  DISK
c1
node-1            12 MiB
n2          rack  1
"evil\nn3"  x
`, b.String())
}

func TestBytes(t *testing.T) {
	object := map[string]any{}
	SetBytesField(object, "key", []byte("a/ü"))
	SetBytesField(object, "value", []byte{0xff, 0})
	text, err := json.Marshal(object)
	require.NoError(t, err)
	require.JSONEq(t, `{"key": "a/ü", "value_base64": "/wA="}`, string(text))
}

func TestCheck(t *testing.T) {
	require.NoError(t, CheckFormat(JSON, Table, JSON))
	require.ErrorContains(t, CheckFormat("xml", Table, JSON), "use table or json")
}

// TestNothingControlsTheTerminal: C0, C1 and bidirectional marks are escaped, and other text stays as it is.
func TestNothingControlsTheTerminal(t *testing.T) {
	for text, want := range map[string][2]string{
		"Straße 😀 א":           {"Straße 😀 א", "Straße 😀 א"},
		"\x1b[31mred\a":        {`"\x1b[31mred\a"`, `\x1b[31mred\a`},
		"a\u009b2J":            {`"a\u009b2J"`, `a\u009b2J`},
		"a\u202egnp.exe":       {`"a\u202egnp.exe"`, `a\u202egnp.exe`},
		"a\u2066\u200fb\u2028": {`"a\u2066\u200fb\u2028"`, `a\u2066\u200fb\u2028`},
		"a\nkring: b":          {`"a\nkring: b"`, `a\nkring: b`},
		"\xff\"":               {`"\xff\""`, `\xff"`},
	} {
		require.Equal(t, want, [2]string{Printable(text), Escape(text)})
	}
	require.Equal(t, "a\n  kring: b\\r", EscapeLines("a\nkring: b\r"))
}
