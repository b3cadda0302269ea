package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// startCluster runs a whole cluster in this process, and returns the address of its gateway.
func startCluster(t testing.TB, nodes int, partitions uint32) string {
	t.Helper()
	layout, err := local.NewTopology(local.TopologySpec{Dir: t.TempDir(), Coordinators: 1, Nodes: nodes, Gateways: 1, Partitions: partitions})
	require.NoError(t, err)
	c := local.New(layout, local.InProcess{Logger: slog.New(slog.DiscardHandler), Version: "test"})
	require.NoError(t, c.StartAll())
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, c.WaitHealthy(ctx))
	return layout.FirstWithRole(local.Gateway).Endpoint()
}

// stored is a value with its attributes.
type stored struct {
	Value, ContentType, ContentEncoding string
	Meta                                map[string]string
}

// anything returns bytes as users store them: text, markup, zeros, JSON, and no text at all.
func anything(random *rand.Rand, most int) []byte {
	n := 1 + random.IntN(most)
	switch random.IntN(5) {
	case 0:
		return bytes.Repeat([]byte{byte(random.IntN(256))}, n)
	case 1:
		return []byte(`{"a": [1.50, "<b>&\u2028\\"]}`)[:min(n, 20)]
	case 2:
		return bytes.Repeat([]byte("<td>ä\"\\\r\n</td>"), n/16+1)
	case 3:
		return append([]byte("\ufeff"), bytes.Repeat([]byte("x,;\t"), n/4)...)
	}
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(random.Uint32())
	}
	return b
}

// header returns bytes that an HTTP header can carry.
func header(random *rand.Rand) string {
	b := make([]byte, random.IntN(20))
	for i := range b {
		b[i] = byte(' ' + random.IntN(256-' '))
		if b[i] == 0x7f {
			b[i] = '\t'
		}
	}
	return string(b)
}

// TestExportsImportEverywhere: what one cluster exports, a cluster of another size imports, whatever the keys and values
// hold.
func TestExportsImportEverywhere(t *testing.T) {
	slowtest.Mark(t)
	seed := uint64(26)
	random := rand.New(rand.NewPCG(seed, seed))
	want := map[string]stored{"zeros": {Value: string(make([]byte, 1<<20))}, "empty": {}}
	for range 300 {
		s := stored{Value: string(anything(random, 3000))}
		if random.IntN(2) == 0 {
			s.ContentType, s.Meta = "text/x; a=\"<&>\"", map[string]string{"owner": "a\\b <c>", "n": "1", "any": header(random)}
		}
		want[string(anything(random, 60))] = s
	}
	var lines []byte
	for key, s := range want {
		value := base64.RawURLEncoding.EncodeToString([]byte(s.Value))
		encoded := map[string]string{}
		for name, text := range s.Meta {
			encoded[name] = base64.RawURLEncoding.EncodeToString([]byte(text))
		}
		line, err := json.Marshal(api.BatchLine{
			KeyBase64: base64.RawURLEncoding.EncodeToString([]byte(key)), ValueBase64: &value, ContentType: s.ContentType, MetaBase64: encoded,
		})
		require.NoError(t, err)
		lines = append(append(lines, line...), '\n')
	}
	file := filepath.Join(t.TempDir(), "all.ndjson")
	require.NoError(t, os.WriteFile(file, lines, 0o600))
	for _, address := range []string{startCluster(t, 1, 16), startCluster(t, 3, 8)} {
		code, _, errs := kring("import", file, "--addr", address)
		require.Equal(t, exit.OK, code, errs)
		code, _, errs = kring("export", "--addr", address, "--file", file, "--summary")
		require.Equal(t, exit.OK, code, errs)
		require.Equal(t, want, readExport(t, file))
	}
}

func readExport(t *testing.T, file string) map[string]stored {
	t.Helper()
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	got := map[string]stored{}
	for line := range bytes.Lines(text) {
		type listed = api.Key // so that its field Key is not hidden
		var k struct {
			listed
			api.KeyTotal
		}
		require.NoError(t, json.Unmarshal(line, &k))
		if k.Complete {
			require.EqualValues(t, len(got), k.Keys)
			return got
		}
		decode := func(plain, encoded string) string {
			b, err := base64.RawURLEncoding.DecodeString(encoded)
			require.NoError(t, err)
			return plain + string(b)
		}
		for name, text := range k.MetaBase64 {
			if k.Meta == nil {
				k.Meta = map[string]string{}
			}
			k.Meta[name] = decode("", text)
		}
		value := ""
		if k.Value != nil {
			value = *k.Value
		}
		got[decode(k.Key, k.KeyBase64)] = stored{
			Value: decode(value, k.ValueBase64), ContentType: k.ContentType, ContentEncoding: k.ContentEncoding, Meta: k.Meta,
		}
	}
	t.Fatal("the export does not end with a summary")
	return nil
}
