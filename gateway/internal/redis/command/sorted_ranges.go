package command

import (
	"cmp"
	"math"
	"sort"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// axis says what the two ends of a range in a sorted set are.
type axis uint8

const (
	byRanks axis = iota
	byScores
	byNames
)

func init() {
	define("zrange", -4, read, zrange(rangeOptions{}))
	define("zrevrange", -4, read, zrange(rangeOptions{reverse: true}))
	define("zrangebyscore", -4, read, zrange(rangeOptions{axis: byScores}))
	define("zrevrangebyscore", -4, read, zrange(rangeOptions{axis: byScores, reverse: true}))
	define("zrangebylex", -4, read, zrange(rangeOptions{axis: byNames}))
	define("zrevrangebylex", -4, read, zrange(rangeOptions{axis: byNames, reverse: true}))
	define("zrangestore", -5, update, zrangeStore).upTo(2).accessOf = storeAccess
	define("zcount", 4, read, zcount(byScores))
	define("zlexcount", 4, read, zcount(byNames))
	define("zremrangebyrank", 4, update, zremRange(byRanks))
	define("zremrangebyscore", 4, update, zremRange(byScores))
	define("zremrangebylex", 4, update, zremRange(byNames))
}

// selectRange returns the sorted set of argument i, and the ranks of the range in the next two arguments. With reverse, the
// arguments describe the range from its high end.
func (c *call) selectRange(i int, by axis, reverse bool) (e *Entry, from, to int) {
	if by == byRanks {
		start, stop := c.integer(i+1), c.integer(i+2)
		e = c.collection(i, SortedSet)
		from, to = span(start, stop, e.count())
		if reverse {
			from, to = e.count()-to, e.count()-from
		}
		return e, from, to
	}
	low, high := parseEnd(by, c.args[i+1]), parseEnd(by, c.args[i+2])
	if reverse {
		low, high = high, low
	}
	e = c.collection(i, SortedSet)
	from = low.rank(e.members, low.open)
	return e, from, max(from, high.rank(e.members, !high.open))
}

// rangeEnd is one end of a range of scores or names.
type rangeEnd struct {
	// rank returns the number of members below the end. With after, it also counts those at the end.
	rank func(m members, after bool) int
	open bool // the range excludes the end
}

func parseEnd(by axis, s string) (end rangeEnd) {
	var rest string
	rest, end.open = strings.CutPrefix(s, "(")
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
		require(end.open || strings.HasPrefix(s, "["), "ERR min or max not valid string range item")
		end.rank = func(m members, after bool) int { return rankOfName(m, s[1:]+pick(after, "\x00", "")) }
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
	axis            axis
	reverse, scores bool
	offset, limit   int64 // a negative limit means all
}

func (c *call) rangeOptions(first int, o rangeOptions) rangeOptions {
	o.limit = -1
	stores := c.name == "zrangestore"
	free := stores || c.name == "zrange" // the other commands have their axis and direction in their names
	for i := first; i < len(c.args); i++ {
		switch word := c.word(i); {
		case word == "withscores" && !stores:
			o.scores = true
		case word == "limit" && i+2 < len(c.args):
			o.offset, o.limit = c.integer(i+1), c.integer(i+2)
			i += 2
		case word == "rev" && free && !o.reverse:
			o.reverse = true
		case word == "byscore" && free && o.axis == byRanks:
			o.axis = byScores
		case word == "bylex" && free && o.axis == byRanks:
			o.axis = byNames
		default:
			panic(errSyntax)
		}
	}
	require(o.limit == -1 || o.axis != byRanks, errSyntax+", LIMIT is only supported in combination with either BYSCORE or BYLEX")
	require(!o.scores || o.axis != byNames, errSyntax+", WITHSCORES not supported in combination with BYLEX")
	return o
}

// limitedRange is selectRange with the options that follow the range.
func (c *call) limitedRange(i int, preset rangeOptions) (o rangeOptions, e *Entry, from, to int) {
	o = c.rangeOptions(i+3, preset)
	e, from, to = c.selectRange(i, o.axis, o.reverse)
	n := int64(to - from)
	skipped := pick(o.offset < 0, n, min(o.offset, n))
	if o.axis == byRanks {
		skipped = 0
	}
	n = pick(o.limit < 0, n-skipped, min(o.limit, n-skipped))
	if o.reverse {
		return o, e, to - int(skipped+n), to - int(skipped)
	}
	return o, e, from + int(skipped), from + int(skipped+n)
}

func zrange(preset rangeOptions) func(*call) resp.Value {
	return func(c *call) resp.Value {
		o, e, from, to := c.limitedRange(1, preset)
		if o.scores {
			return c.list(resp.KindPairs, e.members, from, to, o.reverse, nameOf, scoreOf)
		}
		return c.list(resp.KindArray, e.members, from, to, o.reverse, nameOf)
	}
}

func zrangeStore(c *call) resp.Value {
	_, source, from, to := c.limitedRange(2, rangeOptions{})
	c.store(1, c.gather(SortedSet, source.members.between(from, to, false)))
	return resp.Int(to - from)
}

func zcount(by axis) func(*call) resp.Value {
	return func(c *call) resp.Value {
		_, from, to := c.selectRange(1, by, false)
		return resp.Int(to - from)
	}
}

func zremRange(by axis) func(*call) resp.Value {
	return func(c *call) resp.Value {
		e, from, to := c.selectRange(1, by, false)
		c.removeRange(1, e, from, to)
		return resp.Int(to - from)
	}
}
