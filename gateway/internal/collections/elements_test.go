package collections

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// page returns the type, the total and the texts of a page in one line.
func (m *memory) page(t *testing.T, key string, from, limit int) string {
	t.Helper()
	p, err := m.Store.Elements(t.Context(), []byte(key), from, limit)
	require.NoError(t, err)
	line := fmt.Sprint(p.Type, " ", p.Total)
	for _, e := range p.Elements {
		line += " |"
		for _, text := range e.Texts {
			line += " " + text.Text + text.Base64
		}
	}
	return line
}

func (m *memory) putFlat(key, kind string, texts ...string) {
	m.version++
	m.values[key] = client.Value{Result: client.Result{Version: m.version}, Value: resp.AppendStrings(nil, texts),
		Attributes: client.Attributes{ContentType: tree.CollectionTypePrefix + kind}}
}

func TestElementsOfFlatCollections(t *testing.T) {
	m := newMemory(t, 1000)
	m.putFlat("h", "hash", "a", "1", "b", "\xff", "c", "3")
	m.putFlat("z", "zset", "a", "1.7e+09", "b", "+Inf")
	m.putFlat("other", "other", "a")
	m.putFlat("odd", "hash", "a")
	require.Equal(t, "hash 3 | b _w", m.page(t, "h", 1, 1))
	require.Equal(t, "hash 3", m.page(t, "h", math.MaxInt32, 100))
	require.Equal(t, "zset 2 | a 1700000000 | b inf", m.page(t, "z", 0, 100))
	require.Equal(t, "string 0", m.page(t, "other", 0, 100))
	for key, code := range map[string]kverr.Code{"odd": kverr.BadRequest, "absent": kverr.NotFound} {
		_, err := m.Store.Elements(t.Context(), []byte(key), 0, 1)
		require.Equal(t, code, kverr.CodeOf(err), key)
	}
}

func entryKey(millis uint64) string {
	return string(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte(streamEntryPrefix), millis), 1))
}

func TestElementsOfTrees(t *testing.T) {
	m := newMemory(t, 1000)
	for i := range 300 {
		name := fmt.Sprintf("m%03d", i)
		m.change("h", "hash", func(t *tree.Tree) { t.Put(name, "v") })
		m.change("s", "set", func(t *tree.Tree) { t.Put(name, "") })
		m.change("z", "zset", func(t *tree.Tree) {
			t.Put(tree.NameKey(name), tree.ByName(name, float64(-i)).Value)
			t.Put(tree.ByScore(name, float64(-i)).Key, "")
		})
		m.change("x", "stream", func(t *tree.Tree) {
			t.Put("g"+name, "a group")
			t.Put(entryKey(uint64(i)), string(resp.AppendStrings(nil, []string{"n", name})))
		})
	}
	require.Equal(t, "hash 300 | m200 v | m201 v", m.page(t, "h", 200, 2))
	require.Equal(t, "set 300 | m299", m.page(t, "s", 299, 2))
	require.Equal(t, "set 300", m.page(t, "s", 300, 2))
	require.Equal(t, "zset 300 | m299 -299", m.page(t, "z", 0, 1))
	require.Equal(t, "stream 300 | 7-1 n m007", m.page(t, "x", 7, 1))

	m.values["copy"] = m.values["h"]
	_, err := m.Store.Elements(t.Context(), []byte("copy"), 0, 1)
	require.ErrorContains(t, err, "cannot be read")
}

func TestElementsOfAChangingTree(t *testing.T) {
	m, pushed, changes := newMemory(t, 1000), 0, 3
	m.advance(&pushed, 500, 0)
	m.beforePages = func() {
		if changes > 0 {
			changes--
			m.advance(&pushed, 0, 1)
		}
	}
	require.Equal(t, "list 497 | 4 | 5", m.page(t, "queue", 0, 2))
}

func TestElementsAreBounded(t *testing.T) {
	m := newMemory(t, 1<<20)
	m.change("l", "list", func(t *tree.Tree) {
		for range 20 {
			t.Insert(0, tree.Item{Value: strings.Repeat("€", 100_000)})
		}
	})
	p, err := m.Store.Elements(t.Context(), []byte("l"), 0, MaxElements)
	require.NoError(t, err)
	require.Len(t, p.Elements, 10)
	require.Equal(t, []api.Text{{Text: strings.Repeat("€", 341), Omitted: 300_000 - 1023}}, p.Elements[0].Texts)

	m.change("x", "stream", func(t *tree.Tree) {
		for i := range uint64(10) {
			t.Put(entryKey(i), string(resp.AppendStrings(nil, strings.Fields(strings.Repeat(strings.Repeat("f", 1024)+" ", 100)))))
		}
	})
	p, err = m.Store.Elements(t.Context(), []byte("x"), 0, MaxElements)
	require.NoError(t, err)
	require.Len(t, p.Elements, 4)
	require.Equal(t, 36, p.Elements[0].Omitted)
}

func FuzzElement(f *testing.F) {
	f.Add(entryKey(1), "*2\r\n$1\r\na\r\n$1\r\nb\r\n")
	f.Fuzz(func(t *testing.T, key, value string) {
		for _, kind := range []string{"hash", "zset", "list", "stream"} {
			var p elementPage
			if err := tree.Try(func() { p.add(textsOf(tree.Item{Key: key, Value: value}, kind)) }); err != nil {
				require.ErrorIs(t, err, tree.ErrInvalid)
			}
			require.LessOrEqual(t, p.bytes, maxTextsPerElement*maxTextBytes)
		}
	})
}
