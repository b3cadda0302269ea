package command

import (
	"math"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/tree"
)

func init() {
	define("zadd", -4, updateAccess, zadd).firstMemberArg = 3
	define("zincrby", 4, updateAccess, zadd).firstMemberArg = 3
	define("zrem", -3, updateAccess, removeCommand(SortedSet)).firstMemberArg = 2
	define("zcard", 2, readAccess, lengthCommand(SortedSet))
	define("zscore", 3, readAccess, func(c *call) resp.Value { return lookupMember(c.collectionOrEmpty(1, SortedSet), c.args[2], scoreOf) }).firstMemberArg = 2
	define("zmscore", -3, readAccess, multiLookupCommand(SortedSet, scoreOf)).firstMemberArg = 2
	define("zrank", 3, readAccess, zrank).firstMemberArg = 2
	define("zrevrank", 3, readAccess, zrank).firstMemberArg = 2
	define("zpopmin", -2, updateAccess, zpop)
	define("zpopmax", -2, updateAccess, zpop)
	define("zrandmember", -2, readAccess, randomCommand(SortedSet, "withscores", scoreOf))
	define("zscan", -3, readAccess, scanCommand(SortedSet, nameOf, func(m *member) resp.Value { return scoreOf(m).InRESP2() }))
}

type zaddOptions struct{ nx, xx, gt, lt, countChanged, incr bool }

// zaddOptions returns the options, and the position of the first score.
func (c *call) zaddOptions() (o zaddOptions, first int) {
	o.incr = c.name == "zincrby"
	flags := map[string]*bool{"nx": &o.nx, "xx": &o.xx, "gt": &o.gt, "lt": &o.lt, "ch": &o.countChanged, "incr": &o.incr}
	for first = 2; first < len(c.args) && flags[c.lowerArg(first)] != nil; first++ {
		*flags[c.lowerArg(first)] = true
	}
	rest := len(c.args) - first
	require(rest > 0 && rest%2 == 0, errSyntax)
	require(!o.nx || !o.xx, "ERR XX and NX options at the same time are not compatible")
	require((!o.nx || !o.gt && !o.lt) && (!o.gt || !o.lt), "ERR GT, LT, and/or NX options at the same time are not compatible")
	require(!o.incr || rest == 2, "ERR INCR option supports a single increment-element pair")
	return o, first
}

func zadd(c *call) resp.Value {
	o, first := c.zaddOptions()
	items := make([]member, (len(c.args)-first)/2)
	for i := range items {
		items[i] = member{name: c.args[first+2*i+1], score: c.floatArg(first + 2*i)}
	}
	c.requireElementSizes(first)
	e, added, updated, last := c.collectionOrEmpty(1, SortedSet), 0, 0, resp.Null
	for i, name := range withPrefetch(e.members, c.args[first+1:], 2) {
		if t, ok := e.members.(treeSortedSet); ok && i%(tree.MaxPrefetch/2) == 0 && !o.incr && !o.nx {
			t.prefetchScores(items[i:min(i+tree.MaxPrefetch/2, len(items))])
		}
		score, old := items[i].score, e.members.find(name)
		if old == nil && o.xx || old != nil && o.nx {
			continue
		}
		if old != nil && o.incr {
			score += old.score
			require(!math.IsNaN(score), "ERR resulting score is not a number (NaN)")
		}
		if old != nil && (o.gt && score <= old.score || o.lt && score >= old.score) {
			continue
		}
		last = resp.Double(score)
		switch {
		case old != nil && old.score == score:
		case e.members.put(newScoredMember(name, score)):
			added++
		default:
			updated++
		}
	}
	c.storeIf(added+updated > 0, 1, e)
	switch {
	case o.incr:
		return last
	case o.countChanged:
		return resp.Int(added + updated)
	}
	return resp.Int(added)
}

func zrank(c *call) resp.Value {
	m := c.collectionOrEmpty(1, SortedSet).members
	found := m.find(c.args[2])
	if found == nil {
		return resp.Null
	}
	rank := m.rank(found.score, found.name)
	return resp.Int(ifElse(c.name == "zrevrank", m.len()-1-rank, rank))
}

func zpop(c *call) resp.Value {
	require(len(c.args) <= 3, errSyntax)
	count, kind := int64(1), resp.KindArray
	if len(c.args) == 3 {
		count, kind = c.nonNegativeArg(2, errNegative), resp.KindPairs
	}
	return membersAnswer(kind, c.popScores(1, c.collectionOrEmpty(1, SortedSet), c.name == "zpopmax", count), nameOf, scoreOf)
}

// popScores removes up to count members from one end of the sorted set of argument i, and returns them in that order.
func (c *call) popScores(i int, e *Entry, highest bool, count int64) []member {
	from, to := 0, int(min(count, int64(e.count())))
	if highest {
		from, to = e.count()-to, e.count()
	}
	popped := c.readMembers(e.members, from, to, highest)
	c.removeRange(i, e, from, to)
	return popped
}

// removeRange removes members by rank from the sorted set of argument i. A tree must find each of them by its name too.
// So if few members remain, those become a new collection.
func (c *call) removeRange(i int, e *Entry, from, to int) {
	const fewPages = 1000
	n := e.count()
	switch kept := n - (to - from); {
	case from == to:
		return
	case kept == 0:
		e = nil
	case e.paged && to-from > 4*kept && to-from > c.PageBytes/4 &&
		e.members.estimateBytes(0, n)-e.members.estimateBytes(from, to) < fewPages*c.PageBytes:
		old := e
		e = c.buildCollection(SortedSet, slices.Values(append(c.readMembers(old.members, 0, from, false), c.readMembers(old.members, to, n, false)...)))
		e.Expiry, e.StoredAttributes = old.Expiry, old.StoredAttributes
	default:
		e.members.removeRange(from, to)
	}
	c.store(i, e)
}
