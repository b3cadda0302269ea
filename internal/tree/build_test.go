package tree

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestBuilder builds trees of all heights. Each must have its items, use all its pages, and accept changes.
func TestBuilder(t *testing.T) {
	const pageBytes = 200
	for seed := range uint64(60) {
		random, keyed := rand.New(rand.NewPCG(seed, 0)), seed%2 == 0
		var items []Item
		for i := range random.IntN(1 << (seed / 2 % 14)) {
			item := Item{Value: strings.Repeat("v", random.IntN(1+random.IntN(2)*random.IntN(3)*pageBytes))}
			if keyed {
				item.Key = strings.Repeat("k", int(seed%3)*pageBytes) + fmt.Sprintf("%05d", i)
			}
			items = append(items, item)
		}
		var pages []Entry
		b := NewBuilder(pageBytes, func(e Entry) error {
			pages = append(pages, e)
			return nil
		})
		for _, item := range items {
			require.NoError(t, b.Add(item))
			for _, open := range b.openNodes {
				require.LessOrEqual(t, open.dirty.size, openPages*pageBytes)
			}
		}
		encoded, err := b.Finish("k", "meta")
		require.NoError(t, err)
		head, ok := ParseHead(string(encoded))
		require.True(t, ok)
		s := newStore()
		s.values[head.Name.AnchorKey()] = string(Anchor{Stamp: head.AnchorStamp, Key: "k"}.Encode())
		for _, e := range pages {
			s.values[head.Name.PageKey(e.Number)] = e.Page
		}
		tree := Open("k", string(encoded), s, pageBytes)
		require.Equal(t, "meta", tree.Meta)
		require.False(t, tree.tooLargeForHead(tree.root))
		require.Equal(t, len(pages), tree.pagesBelow(tree.root))
		require.Equal(t, items, slices.Collect(tree.Between(0, tree.Len(), false)))
		for i := 0; keyed && i < len(items); i++ {
			require.Equal(t, i, tree.Rank(items[i].Key))
		}
		added := Item{Key: "z", Value: strings.Repeat("v", pageBytes)}
		tree.Remove(len(items)/3, len(items)/2)
		tree.Put(added.Key, added.Value)
		tree = s.commit(t, tree)
		require.Equal(t, append(slices.Delete(items, len(items)/3, len(items)/2), added), slices.Collect(tree.Between(0, tree.Len(), false)))
	}
}
