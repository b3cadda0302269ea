package e2e

import (
	"encoding/json"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring/client"
)

// TestFoldersMatchAModel compares the pages, streams and counts of random listings with a sorted map.
func TestFoldersMatchAModel(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 1, Partitions: 16})
	c, err := client.Open(t.Context(), client.Config{Seeds: client.StaticSeeds(f.bases[0])})
	require.NoError(t, err)
	defer c.Close()
	gateway, err := rest.New(f.bases)
	require.NoError(t, err)
	defer gateway.Close()
	put := func(key string) {
		_, err := c.Put(t.Context(), []byte(key), []byte(key))
		require.NoError(t, err)
	}
	put(ownkeys.PagesPrefix + "hidden/1") // no listing shows this key, or a folder because of it
	r, model := rand.New(rand.NewPCG(1, 2)), map[string]bool{}
	text := func(least, most int) (s string) {
		for range least + r.IntN(most-least+1) {
			s += []string{"/", ".", "a", "\x00", "\xff", "é"}[r.IntN(6)]
		}
		return s
	}
	for range 200 {
		key := text(1, 5)
		put(key)
		model[key] = true
		prefix, separator, start, end := text(0, 1), text(1, 1+r.IntN(2)), text(0, 3*r.IntN(2)), text(0, 3*r.IntN(2))
		var want []string
		for _, key := range slices.Sorted(maps.Keys(model)) {
			if tail, ok := strings.CutPrefix(key, prefix); ok && key >= start && (end == "" || key < end) {
				want = append(want, prefix+strings.SplitAfter(tail, separator)[0])
			}
		}
		want = slices.Compact(want)
		query := url.Values{"prefix": {prefix}, "separator": {separator}, "start": {start}, "end": {end}, "count": {"true"}}
		counted, err := rest.Get[api.KeyCount](t.Context(), gateway, api.KeysPath, query)
		require.NoError(t, err)
		require.EqualValues(t, len(want), counted.Count, query)
		query.Del("count")
		query.Set("values", "true")
		if r.IntN(2) == 0 {
			query.Set("reverse", "true")
			slices.Reverse(want)
		}
		require.Equal(t, want, streamedLevel(t, gateway, query), query)
		requirePagesOfLevel(t, gateway, query, 1+r.IntN(20), want)
	}
	for _, key := range []string{"x/a", "x/b/1", "x/b/2", "x/c"} {
		put(key)
	}
	_, out := f.kring(t, "ls", "x/", "--separator", "/", "--reverse")
	require.Equal(t, "x/c\nx/b/\nx/a\n", out)
}

// nameOfEntry returns the name of a folder, or of a key whose value must be its name.
func nameOfEntry(t *testing.T, k api.Key) string {
	name, value, err := rest.DecodeKeyValue(&k)
	require.NoError(t, err)
	if k.Version != 0 {
		require.Equal(t, name, value)
	}
	return string(name)
}

func streamedLevel(t *testing.T, gateway *rest.Client, query url.Values) (names []string) {
	answer, err := gateway.Do(t.Context(), rest.Request{
		Method: http.MethodGet, Path: api.KeysPath, Query: query, Header: http.Header{"Accept": {"application/x-ndjson"}},
	})
	require.NoError(t, err)
	defer answer.Body.Close()
	for lines := json.NewDecoder(answer.Body); lines.More(); {
		var line struct {
			api.Key
			api.Folder
		}
		require.NoError(t, lines.Decode(&line))
		if line.Version == 0 {
			line.Key = api.Key{Key: line.Prefix, KeyBase64: line.PrefixBase64}
		}
		names = append(names, nameOfEntry(t, line.Key))
	}
	return names
}

func requirePagesOfLevel(t *testing.T, gateway *rest.Client, query url.Values, limit int, want []string) {
	query.Set("limit", strconv.Itoa(limit))
	for part := range slices.Chunk(want, limit) {
		page, err := rest.Get[api.Keys](t.Context(), gateway, api.KeysPath, query)
		require.NoError(t, err)
		names := page.Prefixes
		for _, encoded := range page.PrefixesBase64 {
			names = append(names, nameOfEntry(t, api.Key{KeyBase64: encoded}))
		}
		for _, k := range page.Keys {
			names = append(names, nameOfEntry(t, k))
		}
		require.ElementsMatch(t, part, names, query)
		query.Set("cursor", page.Next)
	}
	require.Empty(t, query.Get("cursor"))
}
