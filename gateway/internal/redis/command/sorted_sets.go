package command

import (
	"math"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

func init() {
	define("zadd", -4, update, zadd)
	define("zincrby", 4, update, zadd)
	define("zrem", -3, update, removeFrom(SortedSet))
	define("zcard", 2, read, countOf(SortedSet))
	define("zscore", 3, read, func(c *call) resp.Value { return lookUp(c.collection(1, SortedSet), c.args[2], scoreOf) })
	define("zmscore", -3, read, lookUpAll(SortedSet, scoreOf))
	define("zrank", 3, read, zrank)
	define("zrevrank", 3, read, zrank)
	define("zpopmin", -2, update, zpop)
	define("zpopmax", -2, update, zpop)
	define("zrandmember", -2, read, randomOf(SortedSet, "withscores", scoreOf))
	define("zscan", -3, read, scanOf(SortedSet, nameOf, func(m *member) resp.Value { return scoreOf(m).InRESP2() }))
}

type zaddOptions struct{ nx, xx, gt, lt, changed, incr bool }

// zaddOptions returns the options, and the position of the first score.
func (c *call) zaddOptions() (o zaddOptions, first int) {
	o.incr = c.name == "zincrby"
	flags := map[string]*bool{"nx": &o.nx, "xx": &o.xx, "gt": &o.gt, "lt": &o.lt, "ch": &o.changed, "incr": &o.incr}
	for first = 2; first < len(c.args) && flags[c.word(first)] != nil; first++ {
		*flags[c.word(first)] = true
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
	scores := make([]float64, (len(c.args)-first)/2)
	for i := range scores {
		scores[i] = c.float(first + 2*i)
	}
	e, added, updated, last := c.collection(1, SortedSet), 0, 0, resp.Null
	for i, score := range scores {
		name := c.args[first+2*i+1]
		old := e.members.find(name)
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
		case e.members.put(scored(name, score)):
			added++
		default:
			updated++
		}
	}
	c.storeIf(added+updated > 0, 1, e)
	switch {
	case o.incr:
		return last
	case o.changed:
		return resp.Int(added + updated)
	}
	return resp.Int(added)
}

func zrank(c *call) resp.Value {
	items := c.collection(1, SortedSet).members.all()
	rank := slices.IndexFunc(items, func(m member) bool { return m.name == c.args[2] })
	switch {
	case rank < 0:
		return resp.Null
	case c.name == "zrevrank":
		return resp.Int(len(items) - 1 - rank)
	}
	return resp.Int(rank)
}

func zpop(c *call) resp.Value {
	require(len(c.args) <= 3, errSyntax)
	count, kind := int64(1), resp.KindArray
	if len(c.args) == 3 {
		count, kind = c.natural(2, errNegative), resp.KindPairs
	}
	e := c.collection(1, SortedSet)
	items := e.members.all()
	popped := make([]member, min(count, int64(len(items))))
	for i := range popped {
		item := &items[i]
		if c.name == "zpopmax" {
			item = &items[len(items)-1-i]
		}
		popped[i] = *item
		e.members.drop(item)
	}
	c.storeIf(len(popped) > 0, 1, e)
	return listing(kind, popped, nameOf, scoreOf)
}
