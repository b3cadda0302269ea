package web

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// filled starts a gateway over these keys: a/00 to a/24, and one that is not text.
func filled(t *testing.T) (h *harness, keys []string) {
	h = start(t)
	for i := range 25 {
		keys = append(keys, fmt.Sprintf("a/%02d", i))
	}
	keys = append(keys, "b\xff")
	for i, key := range keys {
		options := []client.Option{client.WithAttributes(client.Attributes{ContentType: "text/plain"})}
		if i == 3 {
			options = []client.Option{client.WithAttributes(client.Attributes{Expires: time.Unix(2e9, 0)})}
		}
		_, err := h.twin.Put(t.Context(), []byte(key), []byte(key+"="), options...)
		require.NoError(t, err)
	}
	return h, keys
}

func keyOf(t testing.TB, k *api.Key) string {
	if k.KeyBase64 == "" {
		return k.Key
	}
	b, err := exchange.DecodeBase64(k.KeyBase64)
	require.NoError(t, err)
	return string(b)
}

// pages follows the cursors of a listing to its end.
func (h *harness) pages(query string) (keys []string, pages int) {
	h.t.Helper()
	cursor := ""
	for {
		var page api.Keys
		h.json(api.KeysPath+"?"+query+"&cursor="+url.QueryEscape(cursor), &page)
		for i := range page.Keys {
			keys = append(keys, keyOf(h.t, &page.Keys[i]))
		}
		pages++
		if page.Next == "" {
			return keys, pages
		}
		cursor = page.Next
	}
}

func TestListPages(t *testing.T) {
	h, all := filled(t)
	for query, want := range map[string][]string{
		"limit=4":                          all,
		"limit=26":                         all,
		"prefix=a/1&limit=3":               all[10:20],
		"start=a/05&end=a/08":              all[5:8],
		"prefix_base64=Yv8":                all[25:],
		"prefix=c":                         nil,
		"prefix=a/2&start=a/22&limit=1":    all[22:25],
		"start_base64=YS8yNA&end_base64=Y": nil,
	} {
		if want == nil && query != "prefix=c" {
			a := h.do(http.MethodGet, api.KeysPath+"?"+query, nil)
			require.Equal(t, 400, a.StatusCode, query)
			continue
		}
		got, _ := h.pages(query)
		require.Equal(t, want, got, query)
		slices.Reverse(want)
		got, _ = h.pages(query + "&reverse=true")
		require.Equal(t, want, got, query+" in reverse")
		slices.Reverse(want)
	}
	_, pages := h.pages("limit=13")
	require.Equal(t, 2, pages, "a full last page needs no empty one behind it")

	var page api.Keys
	a := h.json(api.KeysPath+"?limit=4&values=yes", &page)
	require.Equal(t, "a/03=", *page.Keys[3].Value)
	require.Equal(t, "text/plain", page.Keys[0].ContentType)
	require.Equal(t, time.Unix(2e9, 0).UTC(), *page.Keys[3].Expires)
	require.EqualValues(t, 5, page.Keys[0].Bytes)
	require.Contains(t, a.Header.Get("Link"), `rel="next"`)

	var n api.KeyCount
	h.json(api.KeysPath+"?prefix=a/1&count=true", &n)
	require.EqualValues(t, 10, n.Count)
}

func TestListRefusals(t *testing.T) {
	h, _ := filled(t)
	var page api.Keys
	h.json(api.KeysPath+"?limit=2&prefix=a", &page)
	for query, detail := range map[string]string{
		"limit=0":                                "from 1 to 10000",
		"limit=10001":                            "from 1 to 10000",
		"limit=x":                                "from 1 to 10000",
		"cursor=x":                               "is none",
		"prefix=b&cursor=" + page.Next:           "another listing",
		"prefix=a&reverse=1&cursor=" + page.Next: "another listing",
		"prefix=b&prefix_base64=YQ":              "not both",
		"perfix=a":                               "unknown query parameter",
		"values=perhaps":                         "true or false",
	} {
		a := h.do(http.MethodGet, api.KeysPath+"?"+query, nil)
		require.Equal(t, 400, a.StatusCode, query)
		require.Contains(t, a.problem(t).Detail, detail, query)
	}
	require.Equal(t, 405, h.do(http.MethodPut, api.KeysPath, nil).StatusCode)
}

func TestListStreams(t *testing.T) {
	h, all := filled(t)
	a := h.do(http.MethodGet, api.KeysPath, nil, "Accept: application/x-ndjson")
	require.Equal(t, 200, a.StatusCode)
	require.Equal(t, "application/x-ndjson", a.Header.Get("Content-Type"))
	var got []string
	for lines := bufio.NewScanner(bytes.NewReader(a.body)); lines.Scan(); {
		var k api.Key
		require.NoError(t, json.Unmarshal(lines.Bytes(), &k), lines.Text())
		require.Positive(t, k.Version)
		got = append(got, keyOf(t, &k))
	}
	require.Equal(t, all, got)
	a = h.do(http.MethodGet, api.KeysPath+"?prefix=nothing", nil, "Accept: application/x-ndjson")
	require.Equal(t, 200, a.StatusCode)
	require.Empty(t, a.body)
}

// TestAListingThatFailsIsAnError also before its first line.
func TestAListingThatFailsIsAnError(t *testing.T) {
	h, _ := filled(t)
	h.twin.before = func(context.Context, string, []byte) error { return kverr.New(kverr.Unavailable, "no primary") }
	for _, header := range []string{"Accept: */*", "Accept: application/x-ndjson"} {
		a := h.do(http.MethodGet, api.KeysPath, nil, header)
		require.Equal(t, 503, a.StatusCode)
		require.Equal(t, "unavailable", a.problem(t).Code)
	}
}
