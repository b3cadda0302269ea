package command

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/tree"
)

// This file has intersections, unions and differences, of sets and of sorted sets.

func init() {
	for name := range setOperations {
		define("z"+name, -3, readAccess, func(c *call) resp.Value {
			o := c.combineOptions(1, name)
			items := c.buildCollection(SortedSet, setOperations[name](o.operands, o.aggregate)).members.(*flatMembers).all()
			if o.withScores {
				return membersAnswer(resp.KindPairs, items, nameOf, scoreOf)
			}
			return membersAnswer(resp.KindArray, items, nameOf)
		}).withNumKeys(1, readAccess)
		define("z"+name+"store", -4, updateAccess, func(c *call) resp.Value {
			o := c.combineOptions(2, name)
			e := c.buildCollection(SortedSet, setOperations[name](o.operands, o.aggregate))
			c.store(1, e)
			return resp.Int(e.count())
		}).withNumKeys(2, readAccess)
	}
	define("zintercard", -3, readAccess, func(c *call) resp.Value {
		o := c.combineOptions(1, "card")
		return countUpTo(intersection(o.operands, nil), o.limit)
	}).withNumKeys(1, readAccess)
}

// operand is a set or a sorted set with the factor of its scores. The members of a set have the score 1.
type operand struct {
	*Entry
	weight float64
}

func (o operand) scoreOf(m *member) float64 {
	if o.Type == Set {
		return o.weight
	}
	return o.weight * m.score
}

// batches returns all members, in groups whose pages another tree can hold.
func (o operand) batches() iter.Seq[[]member] {
	return func(yield func([]member) bool) {
		var batch []member
		for m := range o.members.between(0, o.count(), false) {
			m.score = zeroIfNaN(o.scoreOf(&m))
			batch = append(batch, m)
			if len(batch) < tree.MaxPrefetch {
				continue
			}
			if !yield(batch) {
				return
			}
			batch = batch[:0]
		}
		yield(batch)
	}
}

// filter keeps the members of a batch for which keep returns true. keep gets what o has of each, or nil.
func (o operand) filter(batch []member, keep func(m, found *member) bool) []member {
	o.members.prefetch(slices.Collect(mapSeq(slices.Values(batch), func(m member) string { return m.name })))
	kept := batch[:0]
	for i := range batch {
		if keep(&batch[i], o.members.find(batch[i].name)) {
			kept = append(kept, batch[i])
		}
	}
	return kept
}

func zeroIfNaN(score float64) float64 {
	if math.IsNaN(score) {
		return 0
	}
	return score
}

// aggregate combines two scores of a member. It is nil for sets.
type aggregate func(a, b float64) float64

var aggregates = map[string]aggregate{
	"sum": func(a, b float64) float64 { return zeroIfNaN(a + b) },
	"min": func(a, b float64) float64 { return ifElse(b < a, b, a) },
	"max": func(a, b float64) float64 { return ifElse(b > a, b, a) },
}

func ifElse[T any](first bool, a, b T) T {
	if first {
		return a
	}
	return b
}

var setOperations = map[string]func([]operand, aggregate) iter.Seq[member]{"inter": intersection, "union": union, "diff": difference}

// sortedBySize sorts operands as Redis does. The order decides how a sum is rounded.
func sortedBySize(operands []operand) []operand {
	return slices.SortedStableFunc(slices.Values(operands), func(a, b operand) int { return cmp.Compare(a.count(), b.count()) })
}

// filterMembers returns the members of first that keep accepts for each of the others.
func filterMembers(first operand, others []operand, keep func(other operand, m, found *member) bool) iter.Seq[member] {
	return func(yield func(member) bool) {
		for batch := range first.batches() {
			for _, other := range others {
				batch = other.filter(batch, func(m, found *member) bool { return keep(other, m, found) })
			}
			for _, m := range batch {
				if !yield(m) {
					return
				}
			}
		}
	}
}

func intersection(operands []operand, combine aggregate) iter.Seq[member] {
	operands = sortedBySize(operands)
	return filterMembers(operands[0], operands[1:], func(other operand, m, found *member) bool {
		if found != nil && combine != nil {
			m.score = combine(m.score, other.scoreOf(found))
		}
		return found != nil
	})
}

func difference(operands []operand, _ aggregate) iter.Seq[member] {
	return filterMembers(operands[0], operands[1:], func(_ operand, _, found *member) bool { return found == nil })
}

// union returns a member again for each further operand that has it, with the aggregate so far.
func union(operands []operand, combine aggregate) iter.Seq[member] {
	if combine != nil {
		operands = sortedBySize(operands)
	}
	return func(yield func(member) bool) {
		scores := map[string]float64{}
		for _, o := range operands {
			for m := range filterMembers(o, nil, nil) {
				m = m.detachFromPage()
				if old, seen := scores[m.name]; seen {
					m.score = combine(old, m.score)
				}
				if combine != nil {
					scores[m.name] = m.score
				}
				if !yield(m) {
					return
				}
			}
		}
	}
}

// buildCollection returns a new flat collection with all members. It refuses more than an answer can hold.
func (c *call) buildCollection(t Type, all iter.Seq[member]) *Entry {
	const portion, perMember = 1 << 20, 3 * resp.ItemOverheadBytes // perMember includes the index and the answer
	out, bytes, taken := newCollection(t), 0, portion/16
	for m := range all {
		m = m.detachFromPage()
		if t == SortedSet {
			m = newScoredMember(m.name, m.score)
		}
		if !out.members.put(m) {
			continue
		}
		bytes += len(m.name) + perMember
		if bytes > c.MaxAnswerBytes {
			c.reserveAnswer(0, bytes)
		}
		if bytes > taken {
			must(c.Host.ReserveMemory(bytes - taken + portion))
			taken = bytes + portion
		}
	}
	return out
}

// countUpTo counts members. A limit of 0 means all.
func countUpTo(all iter.Seq[member], limit int64) resp.Value {
	var n int64
	for range all {
		n++
		if n == limit {
			break
		}
	}
	return resp.Int(n)
}

type combineOptions struct {
	operands   []operand
	aggregate  aggregate
	withScores bool
	limit      int64
}

// combineOptions parses a command on several sorted sets. Argument i is their number.
func (c *call) combineOptions(i int, kind string) combineOptions {
	keys := c.intArg(i)
	require(keys >= 1, errorReply("ERR at least 1 input key is needed for '"+c.name+"' command"))
	require(keys < int64(len(c.args)-i), errSyntax)
	o := combineOptions{operands: make([]operand, keys), aggregate: aggregates["sum"]}
	for j := range o.operands {
		e := c.keys.Get(c.args[i+1+j])
		o.operands[j] = operand{c.collectionOrEmpty(i+1+j, ifElse(e != nil && e.Type == Set, Set, SortedSet)), 1}
	}
	weighs, stores := kind == "inter" || kind == "union", i == 2
	for i += 1 + len(o.operands); i < len(c.args); i++ {
		switch word, left := c.lowerArg(i), len(c.args)-1-i; {
		case word == "weights" && weighs && left >= len(o.operands):
			for j := range o.operands {
				i++
				var ok bool
				o.operands[j].weight, ok = parseFloat(c.args[i])
				require(ok, "ERR weight value is not a float")
			}
		case word == "aggregate" && weighs && left > 0:
			i++
			o.aggregate = aggregates[c.lowerArg(i)]
			require(o.aggregate != nil, errSyntax)
		case word == "withscores" && !stores && kind != "card":
			o.withScores = true
		case word == "limit" && kind == "card" && left > 0:
			i++
			o.limit = c.nonNegativeArg(i, "ERR LIMIT can't be negative")
		default:
			panic(errSyntax)
		}
	}
	return o
}
