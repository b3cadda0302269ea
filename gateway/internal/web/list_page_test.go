package web

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/jsonout"
	"github.com/kringdb/kring/internal/jsontext"
	"github.com/kringdb/kring/ring/client"
)

// FuzzPageText compares a page with what encoding/json writes for it.
func FuzzPageText(f *testing.F) {
	var ascii []byte
	for c := range byte(0x80) {
		ascii = append(ascii, c)
	}
	for _, text := range []string{"", "plain", string(ascii), "é€\u2027\u2028\u2029\u202a😀\ufffd", "\xff", "\xe2\x80"} {
		f.Add(text, "value", "")
		f.Add("key", text, "next")
		f.Add(`"value":`, strings.Repeat(text, 20_000/(len(text)+1)), "")
		f.Add("key", "value", text)
	}
	f.Fuzz(func(t *testing.T, key, value, other string) {
		for _, a := range []client.Attributes{
			{}, {ContentType: other}, {ContentEncoding: other}, {Metadata: map[string]string{"value": other}}, {Expires: time.Unix(1e9, 0)},
			{ContentType: other, Expires: time.UnixMilli(1e12 + 120)},
		} {
			for keys := range 4 {
				item := client.Item{Key: []byte(key), Version: 7, Size: uint64(len(value)), Value: []byte(value), Attributes: a}
				page, want := newPageEncoder(), api.Keys{Keys: []api.Key{}, Next: jsontext.HeaderText(other)}
				page.MaxInlineBytes = keys % 2 * inlinePageBytes
				for i := range keys {
					require.NoError(t, page.add(&item, i != 1))
					want.Keys = append(want.Keys, viewKey(&item, i != 1))
				}
				text, err := json.MarshalIndent(want, "", "  ")
				require.NoError(t, err)
				page.nextCursor = want.Next
				require.Equal(t, string(text)+"\n", string(encoded(page.finish())))
				page.release()
			}
		}
	})
}

func encoded(text *jsonout.Text) (all []byte) {
	for piece := range text.Pieces {
		all = append(all, piece...)
	}
	return all
}
