package command

import (
	"cmp"
	"slices"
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
	define("zcount", 4, read, zcount(byScores))
	define("zlexcount", 4, read, zcount(byNames))
	define("zremrangebyrank", 4, update, zremRange(byRanks))
	define("zremrangebyscore", 4, update, zremRange(byScores))
	define("zremrangebylex", 4, update, zremRange(byNames))
}

// selectRange returns the sorted set, and its members in the range of the second and third arguments. The members are in
// ascending order. With reverse, the arguments describe the range from its high end.
func (c *call) selectRange(by axis, reverse bool) (*Entry, []member) {
	if by == byRanks {
		start, stop := c.integer(2), c.integer(3)
		e := c.collection(1, SortedSet)
		items := e.members.all()
		from, to := span(start, stop, len(items))
		if reverse {
			from, to = len(items)-to, len(items)-from
		}
		return e, items[from:to]
	}
	low, high := parseEnd(by, c.args[2]), parseEnd(by, c.args[3])
	if reverse {
		low, high = high, low
	}
	e := c.collection(1, SortedSet)
	items := e.members.all()
	from := sort.Search(len(items), func(i int) bool { return low.compare(&items[i]) >= low.open })
	to := sort.Search(len(items), func(i int) bool { return high.compare(&items[i]) > -high.open })
	return e, items[from:max(from, to)]
}

// rangeEnd is one end of a range of scores or names.
type rangeEnd struct {
	compare func(*member) int // -1 if the member is below the end, 0 if it is at the end, and 1 if it is above
	open    int               // 1 if the range excludes the end, else 0
}

func parseEnd(by axis, s string) (end rangeEnd) {
	rest, open := strings.CutPrefix(s, "(")
	if open {
		end.open = 1
	}
	switch {
	case by == byScores:
		score, ok := parseBound(cmp.Or(rest, "0"))
		require(ok, "ERR min or max is not a float")
		end.compare = func(m *member) int { return cmp.Compare(m.score, score) }
	case s == "-":
		end.compare = func(*member) int { return 1 }
	case s == "+":
		end.compare = func(*member) int { return -1 }
	default:
		require(open || strings.HasPrefix(s, "["), "ERR min or max not valid string range item")
		end.compare = func(m *member) int { return strings.Compare(m.name, s[1:]) }
	}
	return end
}

type rangeOptions struct {
	axis            axis
	reverse, scores bool
	offset, limit   int64 // a negative limit means all
}

func (c *call) rangeOptions(o rangeOptions) rangeOptions {
	o.limit = -1
	free := c.name == "zrange" // the other commands have their axis and direction in their names
	for i := 4; i < len(c.args); i++ {
		switch word := c.word(i); {
		case word == "withscores":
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

func zrange(preset rangeOptions) func(*call) resp.Value {
	return func(c *call) resp.Value {
		o := c.rangeOptions(preset)
		_, items := c.selectRange(o.axis, o.reverse)
		if o.reverse {
			items = slices.Clone(items)
			slices.Reverse(items)
		}
		switch {
		case o.axis == byRanks:
		case o.offset < 0 || o.offset >= int64(len(items)):
			items = nil
		default:
			items = items[o.offset:]
		}
		if o.limit >= 0 && o.limit < int64(len(items)) {
			items = items[:o.limit]
		}
		if o.scores {
			return listing(resp.KindPairs, items, nameOf, scoreOf)
		}
		return listing(resp.KindArray, items, nameOf)
	}
}

func zcount(by axis) func(*call) resp.Value {
	return func(c *call) resp.Value {
		_, items := c.selectRange(by, false)
		return resp.Int(len(items))
	}
}

func zremRange(by axis) func(*call) resp.Value {
	return func(c *call) resp.Value {
		e, items := c.selectRange(by, false)
		for i := range items {
			e.members.drop(&items[i])
		}
		c.storeIf(len(items) > 0, 1, e)
		return resp.Int(len(items))
	}
}
