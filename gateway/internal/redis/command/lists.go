package command

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// end is an end of a list.
type end bool

const (
	left  end = true
	right end = false
)

func init() {
	for letter, at := range map[string]end{"l": left, "r": right} {
		define(letter+"push", -3, update, func(c *call) resp.Value { return push(c, at, c.collection(1, List)) })
		define(letter+"pushx", -3, update, func(c *call) resp.Value { return push(c, at, c.find(1, List)) })
		define(letter+"pop", -2, update, func(c *call) resp.Value { return pop(c, at) })
	}
	define("llen", 2, read, countOf(List))
	define("lrange", 4, read, lrange)
	define("lindex", 3, read, lindex)
	define("lset", 4, update, lset)
	define("linsert", 5, update, linsert)
	define("ltrim", 4, update, ltrim)
	define("lrem", 4, update, lrem)
	define("lpos", -3, read, lpos)
	define("rpoplpush", 3, update, func(c *call) resp.Value { return move(c, right, left) }).upTo(2)
	define("lmove", 5, update, func(c *call) resp.Value { return move(c, c.end(3), c.end(4)) }).upTo(2)
}

func (c *call) end(i int) end {
	word := c.word(i)
	require(word == "left" || word == "right", errSyntax)
	return word == "left"
}

// push adds elements one after the other.
func (e *Entry) push(at end, elements ...string) {
	if at == right {
		e.list.splice(e.count(), e.count(), elements...)
		return
	}
	e.list.splice(0, 0, slices.Collect(inOrder(elements, true))...)
}

// elements returns those between two positions, if an answer can hold them.
func (c *call) elements(l sequence, from, to int, reverse bool) []string {
	if to-from > 1 {
		c.reserve(to-from, l.weight(from, to))
	}
	return slices.AppendSeq(make([]string, 0, to-from), l.between(from, to, reverse))
}

// pop removes up to count elements, and returns them in the order of their removal.
func (c *call) pop(e *Entry, at end, count int64) []string {
	from, to := 0, int(min(count, int64(e.count())))
	if at == right {
		from, to = e.count()-to, e.count()
	}
	popped := c.elements(e.list, from, to, at == right)
	e.list.splice(from, to)
	return popped
}

func push(c *call, at end, e *Entry) resp.Value {
	if e == nil {
		return resp.Int(0)
	}
	c.requireElements(2)
	e.push(at, c.args[2:]...)
	c.store(1, e)
	return resp.Int(e.count())
}

func pop(c *call, at end) resp.Value {
	c.requireArity(len(c.args) <= 3)
	count, absent := int64(1), resp.Null
	if len(c.args) == 3 {
		count, absent = c.natural(2, errNegative), resp.NullArray
	}
	e := c.collection(1, List)
	if e.count() == 0 {
		return absent
	}
	popped := c.pop(e, at, count)
	c.storeIf(count > 0, 1, e)
	if len(c.args) == 3 {
		return resp.Bulks(popped)
	}
	return resp.Bulk(popped[0])
}

func move(c *call, from, to end) resp.Value {
	source := c.collection(1, List)
	if source.count() == 0 {
		return resp.Null
	}
	target := c.collection(2, List)
	element := c.pop(source, from, 1)[0]
	target.push(to, element)
	c.store(1, source)
	c.store(2, target)
	return resp.Bulk(element)
}

func lrange(c *call) resp.Value {
	start, stop := c.integer(2), c.integer(3)
	list := c.collection(1, List).list
	from, to := span(start, stop, list.len())
	return resp.Bulks(c.elements(list, from, to, false))
}

// position converts the index in the second argument.
func (c *call) position(e *Entry) (int, bool) {
	i := c.integer(2)
	if i < 0 {
		i += int64(e.count())
	}
	return int(i), i >= 0 && i < int64(e.count())
}

func lindex(c *call) resp.Value {
	if e := c.find(1, List); e != nil {
		if i, ok := c.position(e); ok {
			return resp.Bulk(c.elements(e.list, i, i+1, false)[0])
		}
	}
	return resp.Null
}

func lset(c *call) resp.Value {
	e := c.find(1, List)
	require(e != nil, errNoSuchKey)
	i, ok := c.position(e)
	require(ok, "ERR index out of range")
	c.requireElements(3)
	e.list.splice(i, i+1, c.args[3])
	c.store(1, e)
	return resp.OK
}

// positionsOf returns the positions of an element, from one end of a list on. It looks at no more than most elements.
func positionsOf(l sequence, element string, from end, most int) iter.Seq[int] {
	return func(yield func(int) bool) {
		first, last, position, step := 0, most, 0, 1
		if from == right {
			first, last, position, step = l.len()-most, l.len(), l.len()-1, -1
		}
		for s := range l.between(first, last, from == right) {
			if s == element && !yield(position) {
				return
			}
			position += step
		}
	}
}

func linsert(c *call) resp.Value {
	where := c.word(2)
	require(where == "before" || where == "after", errSyntax)
	e := c.find(1, List)
	if e == nil {
		return resp.Int(0)
	}
	c.requireElements(4)
	at := -1
	for i := range positionsOf(e.list, c.args[3], left, e.count()) {
		at = pick(where == "after", i+1, i)
		break
	}
	if at < 0 {
		return resp.Int(-1)
	}
	e.list.splice(at, at, c.args[4])
	c.store(1, e)
	return resp.Int(e.count())
}

func ltrim(c *call) resp.Value {
	start, stop := c.integer(2), c.integer(3)
	e := c.collection(1, List)
	switch from, to := span(start, stop, e.count()); {
	case to-from == e.count():
	case from == to:
		c.store(1, nil)
	default:
		e.list.splice(to, e.count())
		e.list.splice(0, from)
		c.store(1, e)
	}
	return resp.OK
}

func lrem(c *call) resp.Value {
	count := c.integer(2)
	e, removed := c.collection(1, List), int64(0)
	var runs [][2]int // of neighbouring matches
	for i := range positionsOf(e.list, c.args[3], count >= 0, e.count()) {
		if n := len(runs); n > 0 && (runs[n-1][1] == i || runs[n-1][0] == i+1) {
			runs[n-1] = [2]int{min(runs[n-1][0], i), max(runs[n-1][1], i+1)}
		} else {
			runs = append(runs, [2]int{i, i + 1})
		}
		if len(runs)*resp.ItemBytes > c.MaxAnswer {
			c.reserve(len(runs), 0)
		}
		removed++
		if removed == count || -removed == count {
			break
		}
	}
	for run := range inOrder(runs, count >= 0) {
		e.list.splice(run[0], run[1])
	}
	c.storeIf(removed > 0, 1, e)
	return resp.Int(removed)
}

func lpos(c *call) resp.Value {
	rank, count, maxLen := int64(1), int64(-1), int64(0)
	for i := 3; i < len(c.args); i += 2 {
		require(i+1 < len(c.args), errSyntax)
		switch c.word(i) {
		case "rank":
			rank = c.integer(i + 1)
			require(rank != math.MinInt64, "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
			require(rank != 0, "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative "+
				"to start from the end of the list")
		case "count":
			count = c.natural(i+1, "ERR COUNT can't be negative")
		case "maxlen":
			maxLen = c.natural(i+1, "ERR MAXLEN can't be negative")
		default:
			panic(errSyntax)
		}
	}
	list, skip := c.collection(1, List).list, max(rank, -rank)-1
	var found []resp.Value
	for i := range positionsOf(list, c.args[2], rank > 0, int(min(cmp.Or(maxLen, math.MaxInt64), int64(list.len())))) {
		switch {
		case skip > 0:
			skip--
			continue
		case count < 0:
			return resp.Int(i)
		case len(found)*resp.ItemBytes > c.MaxAnswer:
			c.reserve(len(found), 0)
		}
		found = append(found, resp.Int(i))
		if int64(len(found)) == count {
			break
		}
	}
	if count < 0 {
		return resp.Null
	}
	return resp.Array(found...)
}
