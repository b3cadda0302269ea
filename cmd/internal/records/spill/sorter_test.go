package spill

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/tree"
)

// TestSorterIsStable sorts in memory, with one merge, and with three passes of merges.
func TestSorterIsStable(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	for _, memory := range []int{0, 20_000, 300} {
		random, s := rand.New(rand.NewPCG(1, 0)), Sorter{MaxMemoryBytes: memory}
		var want, got []tree.Item
		for i := range 2000 {
			want = append(want, tree.Item{Key: strings.Repeat("\x00", random.IntN(2)) + fmt.Sprint(random.IntN(300))[1:], Value: fmt.Sprint(i)})
			require.NoError(t, s.Add(want[i]))
			require.Less(t, s.bytes, cmp.Or(memory, DefaultMemory))
		}
		require.NoError(t, s.Drain(func(item tree.Item) error {
			got = append(got, item)
			return nil
		}))
		require.LessOrEqual(t, len(s.runs.sections), maxMergeFanIn)
		require.NoError(t, s.Close())
		slices.SortStableFunc(want, func(a, b tree.Item) int { return strings.Compare(a.Key, b.Key) })
		require.Equal(t, want, got)
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestSorterReturnsErrors(t *testing.T) {
	s, refused := Sorter{MaxMemoryBytes: 1}, errors.New("refused")
	require.NoError(t, s.Add(tree.Item{}))
	require.ErrorIs(t, s.Drain(func(tree.Item) error { return refused }), refused)
	require.NoError(t, s.Close())
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "none"))
	require.ErrorContains(t, (&Sorter{MaxMemoryBytes: 1}).Add(tree.Item{}), "set TMPDIR")
}
