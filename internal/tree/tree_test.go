package tree

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// store is a Host with a map of keys. It counts what a tree does.
type store struct {
	values                   map[string]string
	requests, pages          int
	keys, bytes, memoryTaken int
}

func newStore() *store { return &store{values: map[string]string{}} }

func (s *store) Read(pages []Page) (values []string, _ error) {
	s.requests, s.pages = s.requests+1, s.pages+len(pages)
	for _, p := range pages {
		values = append(values, s.values[p.Key])
	}
	return values, nil
}

func (s *store) Charge(keys, bytes int) error {
	s.keys, s.bytes = s.keys+keys, s.bytes+bytes
	return nil
}

func (s *store) ReserveMemory(bytes int) error {
	s.memoryTaken += bytes
	return nil
}

// commit stores a tree at the key "k", and opens it again.
func (s *store) commit(t *testing.T, tree *Tree) *Tree {
	t.Helper()
	most := tree.HeadBytes()
	head, writes := tree.Flush("k")
	keys, bytes, seen := 0, 0, map[string]bool{}
	for _, w := range writes {
		require.False(t, seen[w.Key], "%s is written twice", w.Key)
		seen[w.Key] = true
		if w.Key != tree.Name.AnchorKey() {
			keys, bytes = keys+1, bytes+max(len(w.Value)-16, 0)
		}
		s.values[w.Key] = string(w.Value)
		if w.Delete {
			delete(s.values, w.Key)
		}
	}
	require.Equal(t, keys, s.keys, "charged keys")
	require.LessOrEqual(t, bytes, s.bytes, "charged bytes")
	require.LessOrEqual(t, len(head), most+len(tree.Name))
	*s = store{values: s.values}
	return Open("k", string(head), s, tree.pageBytes)
}

// sweep follows the marks.
func (s *store) sweep(t *testing.T, name Name) {
	var drop func(number uint64)
	drop = func(number uint64) {
		below, _, ok := Children(s.values[name.PageKey(number)])
		require.True(t, ok)
		for _, n := range below {
			drop(n)
		}
		delete(s.values, name.PageKey(number))
	}
	for key := range s.values {
		if _, number, _ := ParseKey(key); key == name.GarbageMarkKey(number) {
			drop(number)
			delete(s.values, key)
		}
	}
}

func (t *Tree) pagesBelow(n *node) (pages int) {
	for i := range n.children {
		pages += 1 + t.pagesBelow(t.child(n, i))
	}
	return pages
}

// TestRandomChanges compares a tree with a slice. After a sweep, the store must have exactly the pages of the tree.
func TestRandomChanges(t *testing.T) {
	for seed := range uint64(24) {
		random, keyed := rand.New(rand.NewPCG(seed, 0)), seed%2 == 0
		s, model := newStore(), []Item{}
		tree := New(s, []int{64, 200, 1000}[seed%3])
		for step := range 1500 {
			item := Item{Value: strings.Repeat("v", random.IntN(1+random.IntN(2)*random.IntN(3)*150)) + fmt.Sprint(step)}
			from := random.IntN(len(model) + 1)
			to := from + random.IntN(min(len(model)-from, 1<<random.IntN(10))+1)
			if keyed {
				item.Key = strings.Repeat("k", random.IntN(3)*40) + fmt.Sprint(random.IntN(300))
			}
			i, found := slices.BinarySearchFunc(model, item, func(a, b Item) int { return cmp.Compare(a.Key, b.Key) })
			switch choice := random.IntN(100); {
			case choice < 3:
				tree.Remove(from, to)
				model = slices.Delete(model, from, to)
			case choice < 10:
				tree = s.commit(t, tree)
			case choice < 15:
				want := append([]Item(nil), model[from:to]...)
				require.Equal(t, (&node{items: want}).computeSize(), tree.Weight(from, to))
				require.Equal(t, want, slices.Collect(tree.Between(from, to, false)))
				slices.Reverse(want)
				require.Equal(t, want, slices.Collect(tree.Between(from, to, true)))
			case !keyed:
				items := slices.Repeat([]Item{item}, 1+random.IntN(2)*random.IntN(8))
				tree.Insert(from, items...)
				model = slices.Insert(model, from, items...)
			case choice < 40:
				require.Equal(t, i, tree.Rank(item.Key))
				require.Equal(t, found, tree.Delete(item.Key))
				model = slices.DeleteFunc(model, func(other Item) bool { return other.Key == item.Key })
			case found:
				require.False(t, tree.Put(item.Key, item.Value))
				model[i] = item
			default:
				require.True(t, tree.Put(item.Key, item.Value))
				model = slices.Insert(model, i, item)
			}
			require.Equal(t, len(model), tree.Len(), "seed %d, step %d", seed, step)
		}
		tree = s.commit(t, tree)
		s.sweep(t, tree.Name)
		require.Equal(t, model, slices.AppendSeq([]Item{}, tree.Between(0, tree.Len(), false)))
		require.Len(t, s.values, tree.pagesBelow(tree.root)+1, "pages and the anchor")
		tree.Remove(0, tree.Len())
		s.sweep(t, s.commit(t, tree).Name)
		require.Len(t, s.values, 1)
	}
}

func TestWorkDoesNotGrowWithTheTree(t *testing.T) {
	const items = 200_000
	s, name := newStore(), func(i int) string { return fmt.Sprintf("member:%07d", i) }
	tree := New(s, PageBytes)
	for i := range items {
		tree.Put(name(i), "a value of some bytes")
	}
	tree = s.commit(t, tree)
	require.Equal(t, 2, tree.root.height)

	tree.Put(name(123_456), "other")
	require.Equal(t, []int{3, 2}, []int{s.pages, s.keys}, "pages that were read with the anchor, and pages to write")
	tree = s.commit(t, tree)

	var keys []string
	for i := range MaxPrefetch {
		keys = append(keys, name(i*2000))
	}
	tree.Prefetch(keys)
	for _, key := range keys {
		require.Equal(t, key, tree.At(tree.Rank(key)).Key)
	}
	require.Equal(t, 3, s.requests, "the anchor and two levels")

	require.Len(t, slices.Collect(tree.Between(0, items, false)), items)
	require.Less(t, s.memoryTaken, 4*maxReadBytes)
	require.Less(t, s.requests, 200)
	tree = s.commit(t, tree)

	tree.Remove(10, items-10)
	require.Less(t, s.pages, 8)
	require.Less(t, s.keys, 400)
}

func TestHeadsThatDoNotOwnTheirPages(t *testing.T) {
	s := newStore()
	tree := New(s, 64)
	tree.Insert(0, slices.Repeat([]Item{{Value: "element"}}, 100)...)
	tree = s.commit(t, tree)
	old := string(tree.Encode())
	require.ErrorIs(t, Try(func() { Open("copy", old, s, 64) }), ErrForeign)
	tree.Remove(0, 1)
	s.commit(t, tree)
	require.ErrorIs(t, Try(func() { Open("k", old, s, 64).At(0) }), ErrChanged)
}

func TestScoresKeepTheirOrderAndSign(t *testing.T) {
	scores := []float64{math.Inf(-1), -1e300, -1, -5e-324, math.Copysign(0, -1), 0, 5e-324, 1.5, math.Inf(1)}
	last := ""
	for i, score := range scores {
		item := ByScore(fmt.Sprint(i), score)
		require.Greater(t, item.Key, last)
		last = item.Key
		name, parsed, ok := ParseByScore(item)
		require.Equal(t, []any{fmt.Sprint(i), math.Float64bits(score), true}, []any{name, math.Float64bits(parsed), ok})
	}
}

// FuzzStoredForms reads and changes a tree with any head and page. REST clients can store both.
func FuzzStoredForms(f *testing.F) {
	s := newStore()
	seed := New(s, 64)
	for i := range 8 {
		seed.Put(fmt.Sprint(i), "a value")
	}
	head, writes := seed.Flush("k")
	f.Add(string(head), string(writes[1].Value), writes[1].Key)
	f.Fuzz(func(t *testing.T, head, page, key string) {
		s := newStore()
		for _, w := range writes {
			s.values[w.Key] = string(w.Value)
		}
		s.values[key] = page
		if name, number, ok := ParseKey(key); ok {
			require.Contains(t, []string{name.AnchorKey(), name.PageKey(number), name.GarbageMarkKey(number)}, key)
		}
		Children(page)
		err := Try(func() {
			tree := Open("k", head, s, 64)
			require.Len(t, slices.Collect(tree.Between(0, tree.Len(), true)), tree.Len())
			tree.Put("3", "other")
			tree.Delete("0")
			tree.Remove(0, tree.Len()/2)
			tree.Flush("k")
		})
		require.Contains(t, []error{nil, ErrInvalid, ErrChanged, ErrForeign}, err)
	})
}
