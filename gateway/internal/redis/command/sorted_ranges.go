package command

import (
	"cmp"
	"math"
	"sort"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// rangeKind says what the two ends of a range in a sorted set are.
type rangeKind uint8

const (
	byRanks rangeKind = iota
	byScores
	byNames
)

func init() {
	define("zrange", -4, readAccess, zrange(rangeOptions{}))
	define("zrevrange", -4, readAccess, zrange(rangeOptions{reverse: true}))
	define("zrangebyscore", -4, readAccess, zrange(rangeOptions{kind: byScores}))
	define("zrevrangebyscore", -4, readAccess, zrange(rangeOptions{kind: byScores, reverse: true}))
	define("zrangebylex", -4, readAccess, zrange(rangeOptions{kind: byNames}))
	define("zrevrangebylex", -4, readAccess, zrange(rangeOptions{kind: byNames, reverse: true}))
	define("zrangestore", -5, updateAccess, zrangeStore).withLastKey(2).accessOf = storeAccess
	define("zcount", 4, readAccess, zcount(byScores))
	define("zlexcount", 4, readAccess, zcount(byNames))
	define("zremrangebyrank", 4, updateAccess, zremRange(byRanks))
	define("zremrangebyscore", 4, updateAccess, zremRange(byScores))
	define("zremrangebylex", 4, updateAccess, zremRange(byNames))
}

// selectRange returns the sorted set of argument i, and the ranks of the range in the next two arguments. With reverse, the
// arguments describe the range from its high end.
func (c *call) selectRange(i int, by rangeKind, reverse bool) (e *Entry, from, to int) {
	if by == byRanks {
		start, stop := c.intArg(i+1), c.intArg(i+2)
		e = c.collectionOrEmpty(i, SortedSet)
		from, to = sliceBounds(start, stop, e.count())
		if reverse {
			from, to = e.count()-to, e.count()-from
		}
		return e, from, to
	}
	low, high := parseRangeBound(by, c.args[i+1]), parseRangeBound(by, c.args[i+2])
	if reverse {
		low, high = high, low
	}
	e = c.collectionOrEmpty(i, SortedSet)
	from = low.rank(e.members, low.exclusive)
	return e, from, max(from, high.rank(e.members, !high.exclusive))
}

// rangeBound is one end of a range of scores or names.
type rangeBound struct {
	// rank returns the number of members below the end. With after, it also counts those at the end.
	rank      func(m members, after bool) int
	exclusive bool // the range excludes the end
}

func parseRangeBound(by rangeKind, s string) (end rangeBound) {
	var rest string
	rest, end.exclusive = strings.CutPrefix(s, "(")
	switch {
	case by == byScores:
		score, ok := parseBound(cmp.Or(rest, "0"))
		require(ok, "ERR min or max is not a float")
		end.rank = func(m members, after bool) int { return rankOfScore(m, score, after) }
	case s == "-":
		end.rank = func(members, bool) int { return 0 }
	case s == "+":
		end.rank = func(m members, _ bool) int { return m.len() }
	default:
		require(end.exclusive || strings.HasPrefix(s, "["), "ERR min or max not valid string range item")
		end.rank = func(m members, after bool) int { return rankOfName(m, s[1:]+ifElse(after, "\x00", "")) }
	}
	return end
}

func rankOfScore(m members, score float64, after bool) int {
	switch {
	case after && math.IsInf(score, 1):
		return m.len()
	case after:
		return m.rank(math.Nextafter(score, math.Inf(1)), "")
	case math.IsInf(score, -1):
		return 0
	}
	return m.rank(score, "")
}

// rankOfName expects that all members have one score, as Redis does.
func rankOfName(m members, name string) int {
	if n := m.len(); n > 0 && m.at(0).score == m.at(n-1).score {
		return m.rank(m.at(0).score, name)
	}
	return sort.Search(m.len(), func(i int) bool { return m.at(i).name >= name })
}

type rangeOptions struct {
	kind                rangeKind
	reverse, withScores bool
	offset, limit       int64 // a negative limit means all
}

func (c *call) rangeOptions(first int, o rangeOptions) rangeOptions {
	o.limit = -1
	stores := c.name == "zrangestore"
	free := stores || c.name == "zrange" // the other commands have their rangeKind and direction in their names
	for i := first; i < len(c.args); i++ {
		switch word := c.lowerArg(i); {
		case word == "withscores" && !stores:
			o.withScores = true
		case word == "limit" && i+2 < len(c.args):
			o.offset, o.limit = c.intArg(i+1), c.intArg(i+2)
			i += 2
		case word == "rev" && free && !o.reverse:
			o.reverse = true
		case word == "byscore" && free && o.kind == byRanks:
			o.kind = byScores
		case word == "bylex" && free && o.kind == byRanks:
			o.kind = byNames
		default:
			panic(errSyntax)
		}
	}
	require(o.limit == -1 || o.kind != byRanks, errSyntax+", LIMIT is only supported in combination with either BYSCORE or BYLEX")
	require(!o.withScores || o.kind != byNames, errSyntax+", WITHSCORES not supported in combination with BYLEX")
	return o
}

// limitedRange is selectRange with the options that follow the range.
func (c *call) limitedRange(i int, preset rangeOptions) (o rangeOptions, e *Entry, from, to int) {
	o = c.rangeOptions(i+3, preset)
	e, from, to = c.selectRange(i, o.kind, o.reverse)
	n := int64(to - from)
	skipped := ifElse(o.offset < 0, n, min(o.offset, n))
	if o.kind == byRanks {
		skipped = 0
	}
	n = ifElse(o.limit < 0, n-skipped, min(o.limit, n-skipped))
	if o.reverse {
		return o, e, to - int(skipped+n), to - int(skipped)
	}
	return o, e, from + int(skipped), from + int(skipped+n)
}

func zrange(preset rangeOptions) func(*call) resp.Value {
	return func(c *call) resp.Value {
		o, e, from, to := c.limitedRange(1, preset)
		if o.withScores {
			return c.rangeAnswer(resp.KindPairs, e.members, from, to, o.reverse, nameOf, scoreOf)
		}
		return c.rangeAnswer(resp.KindArray, e.members, from, to, o.reverse, nameOf)
	}
}

func zrangeStore(c *call) resp.Value {
	_, source, from, to := c.limitedRange(2, rangeOptions{})
	c.store(1, c.buildCollection(SortedSet, source.members.between(from, to, false)))
	return resp.Int(to - from)
}

func zcount(by rangeKind) func(*call) resp.Value {
	return func(c *call) resp.Value {
		_, from, to := c.selectRange(1, by, false)
		return resp.Int(to - from)
	}
}

func zremRange(by rangeKind) func(*call) resp.Value {
	return func(c *call) resp.Value {
		e, from, to := c.selectRange(1, by, false)
		c.removeRange(1, e, from, to)
		return resp.Int(to - from)
	}
}
