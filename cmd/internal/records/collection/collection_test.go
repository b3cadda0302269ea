package collection

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/tree"
)

type value struct {
	contentType, bytes string
	expires            bool
}

func write(t testing.TB, kind string, maxValue int, texts []string) (values []value) {
	t.Helper()
	w := NewWriter("k", kind, maxValue, func(r records.Record) error {
		var line api.BatchLine
		require.NoError(t, json.Unmarshal(r.Text, &line))
		v := value{contentType: line.ContentType, expires: line.Expires != nil}
		if line.ValueBase64 == nil {
			require.NoError(t, json.Unmarshal(line.Value, &v.bytes))
		} else {
			b, err := base64.RawURLEncoding.DecodeString(*line.ValueBase64)
			require.NoError(t, err)
			v.bytes = string(b)
		}
		values = append(values, v)
		return nil
	})
	w.items.sorter.MaxMemoryBytes = 5000
	for piece := range slices.Chunk(texts, 14) {
		require.NoError(t, w.Add(piece))
	}
	require.NoError(t, w.Finish("", time.Unix(1<<32, 0)))
	require.NoError(t, w.Close())
	return values
}

func readParts(values ...value) (items []tree.Item, err error) {
	var r PartReader
	defer r.Close()
	var part tree.Part
	for _, v := range values {
		var ok bool
		if part, ok = tree.ParsePart(v.bytes); !ok {
			return nil, ErrInvalid
		}
		if err := r.Add(&part); err != nil {
			return nil, err
		}
	}
	_, err = r.Items(&part, func(item tree.Item) { items = append(items, item) })
	return items, err
}

// TestFlatAndTreeAgree writes the same elements in both forms. Their names come in any order, and repeat as in a scan.
func TestFlatAndTreeAgree(t *testing.T) {
	const names, smallValue = 300, 500
	for kind, wanted := range map[string]int{Hash: names, Set: names, SortedSet: 2 * names, List: 2 * names} {
		var texts []string
		for i, n := range rand.New(rand.NewPCG(1, 0)).Perm(2 * names) {
			texts = append(texts, []string{fmt.Sprint("\xff", n%names), fmt.Sprint(i%50 - 25)}[:TextsPerElement(kind)]...)
		}
		flat := write(t, kind, 1<<20, texts)
		require.Len(t, flat, 1)
		require.Equal(t, kind, FlatType(flat[0].contentType))
		var want []tree.Item
		require.NoError(t, ReadFlat(kind, flat[0].bytes, func(item tree.Item) { want = append(want, item) }))
		require.Len(t, want, wanted, kind)

		parts := write(t, kind, smallValue, texts)
		for i, part := range parts {
			last := i == len(parts)-1
			require.Equal(t, value{map[bool]string{false: tree.PartType, true: tree.LastPartType}[last], part.bytes, last}, part)
			require.LessOrEqual(t, len(part.bytes), tree.PartFactor*smallValue)
		}
		got, err := readParts(slices.Concat(parts[:2], parts)...) // a transfer that has begun again
		require.NoError(t, err)
		require.Equal(t, want, got, kind)
		_, err = readParts(slices.Delete(parts, 1, 2)...)
		require.ErrorIs(t, err, ErrInvalid)
	}
}

// After a failed write-back, a file has zeros in place of some of its data.
func TestZerosInATemporaryFileAreAnError(t *testing.T) {
	var r PartReader
	defer r.Close()
	var part tree.Part
	element := strings.Repeat("x", tree.PageBytes)
	for _, v := range write(t, List, 100, []string{element, element, element}) {
		part, _ = tree.ParsePart(v.bytes)
		require.NoError(t, r.Add(&part))
	}
	_, err := r.pages.WriteAt(make([]byte, 8), tree.PageBytes/2)
	require.NoError(t, err)
	_, err = r.Items(&part, func(tree.Item) {})
	require.ErrorContains(t, err, "has lost data")
}

func TestEmptyCollectionHasNoRecord(t *testing.T) {
	require.Empty(t, write(t, Hash, 100, nil))
}

func FuzzArray(f *testing.F) {
	f.Add(string(EncodeArray([]string{"a", "1.5", "", "-inf"})))
	f.Add("*1\r\n$9\r\na\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		texts, ok := parseArray(text)
		if err := ReadFlat(SortedSet, text, func(tree.Item) {}); !ok {
			require.ErrorIs(t, err, ErrInvalid)
			return
		}
		again, ok := parseArray(string(EncodeArray(texts)))
		require.True(t, ok)
		require.Equal(t, texts, again)
	})
}

// FuzzParts: any bytes give an error, or as many items as the head says.
func FuzzParts(f *testing.F) {
	parts := write(f, Set, 100, []string{fmt.Sprintf("%060d", 1), fmt.Sprintf("%060d", 2), fmt.Sprintf("%060d", 3)})
	f.Add(parts[0].bytes, parts[1].bytes)
	f.Add(parts[len(parts)-2].bytes, parts[len(parts)-1].bytes)
	f.Fuzz(func(t *testing.T, first, last string) {
		if items, err := readParts(value{bytes: first}, value{bytes: last}); err == nil {
			part, _ := tree.ParsePart(last)
			head, _ := tree.ParseHead(part.Head)
			count, _ := head.Totals()
			require.Len(t, items, count)
		}
	})
}
