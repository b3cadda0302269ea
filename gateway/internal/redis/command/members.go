package command

import (
	"cmp"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/tree"
)

// member is a field of a hash, or a member of a set or sorted set.
type member struct {
	name    string
	value   string // the value of a hash's field; in a sorted set, the stored form of score
	score   float64
	removed bool
}

// detachFromPage returns m with copies of its short texts, so that it does not keep its whole page in memory.
func (m member) detachFromPage() member {
	if len(m.name)+len(m.value) < tree.PageBytes/4 {
		m.name, m.value = strings.Clone(m.name), strings.Clone(m.value)
	}
	return m
}

func newScoredMember(name string, score float64) member {
	return member{name: name, score: score, value: strconv.FormatFloat(score, 'g', -1, 64)}
}

// members is a hash, a set or a sorted set. The members of a sorted set have the order of their scores.
type members interface {
	len() int
	// find returns the member with this name, or nil. The pointer is valid until the next change.
	find(name string) *member
	// put adds or replaces a member, and reports whether it is new.
	put(item member) bool
	// remove reports whether the member existed.
	remove(name string) bool
	// rank returns the number of members before the place of this one. Only a sorted set and a tree have it.
	rank(score float64, name string) int

	at(position int) member
	// between returns the members from one position up to another. The loop must not change them.
	between(from, to int, reverse bool) iter.Seq[member]
	// estimateBytes estimates the bytes of the names and values between two positions.
	estimateBytes(from, to int) int
	removeRange(from, to int)

	// prefetch and prefetchAt say which members the next calls need, so that a tree can read their pages together.
	prefetch(names []string)
	prefetchAt(positions []int)
}

func inOrder[T any](items []T, reverse bool) iter.Seq[T] {
	return func(yield func(T) bool) {
		for i := range items {
			if reverse {
				i = len(items) - 1 - i
			}
			if !yield(items[i]) {
				return
			}
		}
	}
}

// withPrefetch returns every step-th name of args with its index among those. It lets m read the pages of the next names together.
func withPrefetch(m members, args []string, step int) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		const batch = tree.MaxPrefetch
		for i := 0; i*step < len(args); i++ {
			if i%batch == 0 && (i+1)*step < len(args) {
				m.prefetch(everyNth(step, args[i*step:min((i+batch)*step, len(args))]))
			}
			if !yield(i, args[i*step]) {
				return
			}
		}
	}
}

func everyNth(step int, args []string) []string {
	if step == 1 {
		return args
	}
	out := make([]string, 0, len(args)/step+1)
	for i := 0; i < len(args); i += step {
		out = append(out, args[i])
	}
	return out
}

// readMembers returns the members between two positions, if an answer can hold them.
func (c *call) readMembers(m members, from, to int, reverse bool) []member {
	c.reserveAnswer(to-from, m.estimateBytes(from, to))
	return slices.AppendSeq(make([]member, 0, to-from), m.between(from, to, reverse))
}

// rangeAnswer returns an answer with the columns of the members between two positions.
func (c *call) rangeAnswer(kind resp.Kind, m members, from, to int, reverse bool, columns ...func(*member) resp.Value) resp.Value {
	c.reserveAnswer((to-from)*len(columns), m.estimateBytes(from, to))
	out := make([]resp.Value, 0, (to-from)*len(columns))
	var current member
	for current = range m.between(from, to, reverse) {
		for _, column := range columns {
			out = append(out, column(&current))
		}
	}
	return resp.Value{Kind: kind, Items: out}
}

func compareByScore(a, b member) int {
	if c := cmp.Compare(a.score, b.score); c != 0 {
		return c
	}
	return strings.Compare(a.name, b.name)
}

// nameOf, valueOf and scoreOf are the columns of an answer that lists members.
func nameOf(m *member) resp.Value  { return resp.Bulk(m.name) }
func valueOf(m *member) resp.Value { return resp.Bulk(m.value) }
func scoreOf(m *member) resp.Value { return resp.Double(m.score) }

// membersAnswer returns an answer with the columns of each member.
func membersAnswer(kind resp.Kind, items []member, columns ...func(*member) resp.Value) resp.Value {
	out := make([]resp.Value, 0, len(items)*len(columns))
	for i := range items {
		for _, column := range columns {
			out = append(out, column(&items[i]))
		}
	}
	return resp.Value{Kind: kind, Items: out}
}
