package command

import (
	"iter"
	"slices"

	"github.com/kringdb/kring/internal/tree"
)

// treeMembers holds a large hash or set, in the order of the names. Programs usually number their names, so a bulk load
// changes few pages at a time.
type treeMembers struct{ *tree.Tree }

func memberOf(item tree.Item) member { return member{name: item.Key, value: item.Value} }

func (t treeMembers) len() int                        { return t.Len() }
func (t treeMembers) remove(name string) bool         { return t.Delete(name) }
func (t treeMembers) rank(_ float64, name string) int { return t.Rank(name) }
func (t treeMembers) at(position int) member          { return memberOf(t.At(position)) }
func (t treeMembers) estimateBytes(from, to int) int  { return t.Weight(from, to) }
func (t treeMembers) removeRange(from, to int)        { t.Remove(from, to) }
func (t treeMembers) prefetch(names []string)         { t.Prefetch(names) }
func (t treeMembers) prefetchAt(positions []int)      { t.PrefetchAt(positions) }

func (t treeMembers) find(name string) *member {
	if value, found := t.Get(name); found {
		return &member{name: name, value: value}
	}
	return nil
}

func (t treeMembers) put(item member) bool {
	if old, found := t.Get(item.name); found && old == item.value {
		return false
	}
	return t.Put(item.name, item.value)
}

func (t treeMembers) between(from, to int, reverse bool) iter.Seq[member] {
	return mapSeq(t.Between(from, to, reverse), memberOf)
}

func mapSeq[A, B any](all iter.Seq[A], convert func(A) B) iter.Seq[B] {
	return func(yield func(B) bool) {
		for a := range all {
			if !yield(convert(a)) {
				return
			}
		}
	}
}

// treeSortedSet holds a large sorted set. The first half of its items is in the order of names, and the second in that of scores.
type treeSortedSet struct{ *tree.Tree }

func memberParser(parse func(tree.Item) (string, float64, bool)) func(tree.Item) member {
	return func(item tree.Item) member {
		name, score, ok := parse(item)
		if !ok {
			tree.Fail(tree.ErrInvalid)
		}
		return member{name: name, score: score}
	}
}

var parseNameItem, parseScoreItem = memberParser(tree.ParseByName), memberParser(tree.ParseByScore)

func (t treeSortedSet) len() int                       { return t.Len() / 2 }
func (t treeSortedSet) at(position int) member         { return parseScoreItem(t.At(t.len() + position)) }
func (t treeSortedSet) estimateBytes(from, to int) int { return t.Weight(t.len()+from, t.len()+to) }

func (t treeSortedSet) find(name string) *member {
	key := tree.NameKey(name)
	if value, found := t.Get(key); found {
		return new(parseNameItem(tree.Item{Key: key, Value: value}))
	}
	return nil
}

func (t treeSortedSet) put(item member) bool {
	old := t.find(item.name)
	if old != nil {
		t.Delete(tree.ByScore(item.name, old.score).Key)
	}
	for _, both := range []tree.Item{tree.ByName(item.name, item.score), tree.ByScore(item.name, item.score)} {
		t.Put(both.Key, both.Value)
	}
	return old == nil
}

func (t treeSortedSet) remove(name string) bool {
	old := t.find(name)
	return old != nil && t.Delete(tree.NameKey(name)) && t.Delete(tree.ByScore(name, old.score).Key)
}

func (t treeSortedSet) rank(score float64, name string) int {
	return min(max(t.Rank(tree.ByScore(name, score).Key)-t.len(), 0), t.len())
}

func (t treeSortedSet) between(from, to int, reverse bool) iter.Seq[member] {
	return mapSeq(t.Between(t.len()+from, t.len()+to, reverse), parseScoreItem)
}

// removeRange removes the items by name in their order. It then changes each page once, and at once to its final size.
func (t treeSortedSet) removeRange(from, to int) {
	t.Reserve(t.estimateBytes(from, to))
	keys := slices.Sorted(mapSeq(t.between(from, to, false), func(m member) string { return tree.NameKey(m.name) }))
	t.Remove(t.len()+from, t.len()+to)
	if t.DeleteAll(keys) != len(keys) {
		tree.Fail(tree.ErrInvalid)
	}
}

func (t treeSortedSet) prefetch(names []string) {
	t.Prefetch(slices.Collect(mapSeq(slices.Values(names), tree.NameKey)))
}

// prefetchScores is prefetch for the positions by score: the old ones of the members, and their new ones.
func (t treeSortedSet) prefetchScores(items []member) {
	var keys []string
	for _, item := range items {
		keys = append(keys, tree.ByScore(item.name, item.score).Key)
		if old := t.find(item.name); old != nil {
			keys = append(keys, tree.ByScore(item.name, old.score).Key)
		}
	}
	t.Prefetch(keys)
}

func (t treeSortedSet) prefetchAt(positions []int) {
	t.PrefetchAt(slices.Collect(mapSeq(slices.Values(positions), func(position int) int { return t.len() + position })))
}
