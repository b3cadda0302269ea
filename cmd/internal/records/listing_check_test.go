package records

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/tree"
)

func TestOnlyExportedKeysIgnoreADefaultTTL(t *testing.T) {
	for line, permanent := range map[string]bool{
		`{"key":"a","version":1,"bytes":1,"value":"1"}`:                                  true,
		`{"key":"a","bytes":0,"value":"","expires":null}`:                                true,
		`{"key":"a","version":1,"bytes":1,"value":"1","expires":"2100-01-01T00:00:00Z"}`: false,
		`{"key":"a","version":1,"bytes":1,"value":"1","ttl":"1h"}`:                       false,
		`{"key":"a","value":"1"}`:                                                        false,
	} {
		for _, prefix := range []string{"", "p/"} {
			o, _ := options(func(o *Options) { o.Prefix = prefix })
			f, err := Open(strings.NewReader(line), o)
			require.NoError(t, err)
			r, err := f.Next()
			require.NoError(t, err)
			require.Equal(t, permanent, strings.HasSuffix(string(r.Text), `,"ttl":"none"}`+"\n"), string(r.Text))
		}
	}
}

func TestExportsOfEarlierReleases(t *testing.T) {
	const (
		key     = `{"key":"a","version":1,"bytes":1,"value":"1"}` + "\n"
		part    = `{"key":"b","version":1,"bytes":1,"value":"1","content_type":"` + tree.PartType + `"}` + "\n"
		last    = `{"key":"b","version":1,"bytes":1,"value":"1","content_type":"` + tree.LastPartType + `"}` + "\n"
		summary = `{"complete":true,"keys":2}` + "\n"
	)
	o, _ := options(nil)
	for _, file := range []string{key, key + part + last, key + part + last + summary + key + key + summary} {
		_, err := read(file, o)
		require.NoError(t, err, file)
	}
	for file, why := range map[string]string{
		key + part:                        "line 2 is a part of a collection whose last part is missing",
		key + summary:                     "the file is not complete",
		key + `{"key":"a","op":"delete"}`: "import only stores",
		"":                                "its export may have failed",
	} {
		_, err := read(file, o)
		require.ErrorContains(t, err, why, file)
	}
}
