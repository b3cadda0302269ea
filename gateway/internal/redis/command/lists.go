package command

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// listEnd is an end of a list.
type listEnd bool

const (
	left  listEnd = true
	right listEnd = false
)

func init() {
	for letter, at := range map[string]listEnd{"l": left, "r": right} {
		define(letter+"push", -3, updateAccess, func(c *call) resp.Value { return push(c, at, c.collectionOrEmpty(1, List)) })
		define(letter+"pushx", -3, updateAccess, func(c *call) resp.Value { return push(c, at, c.findEntry(1, List)) })
		define(letter+"pop", -2, updateAccess, func(c *call) resp.Value { return pop(c, at) })
	}
	define("llen", 2, readAccess, lengthCommand(List))
	define("lrange", 4, readAccess, lrange)
	define("lindex", 3, readAccess, lindex)
	define("lset", 4, updateAccess, lset)
	define("linsert", 5, updateAccess, linsert)
	define("ltrim", 4, updateAccess, ltrim)
	define("lrem", 4, updateAccess, lrem)
	define("lpos", -3, readAccess, lpos)
	define("rpoplpush", 3, updateAccess, func(c *call) resp.Value { return move(c, right, left) }).withLastKey(2)
	define("lmove", 5, updateAccess, func(c *call) resp.Value { return move(c, c.listEndArg(3), c.listEndArg(4)) }).withLastKey(2)
}

func (c *call) listEndArg(i int) listEnd {
	word := c.lowerArg(i)
	require(word == "left" || word == "right", errSyntax)
	return word == "left"
}

// push adds elements one after the other.
func (e *Entry) push(at listEnd, elements ...string) {
	if at == right {
		e.list.splice(e.count(), e.count(), elements...)
		return
	}
	e.list.splice(0, 0, slices.Collect(inOrder(elements, true))...)
}

// readElements returns the elements between two positions, if an answer can hold them.
func (c *call) readElements(l sequence, from, to int, reverse bool) []string {
	if to-from > 1 {
		c.reserveAnswer(to-from, l.estimateBytes(from, to))
	}
	return slices.AppendSeq(make([]string, 0, to-from), l.between(from, to, reverse))
}

// pop removes up to count elements, and returns them in the order of their removal.
func (c *call) pop(e *Entry, at listEnd, count int64) []string {
	from, to := 0, int(min(count, int64(e.count())))
	if at == right {
		from, to = e.count()-to, e.count()
	}
	popped := c.readElements(e.list, from, to, at == right)
	e.list.splice(from, to)
	return popped
}

func push(c *call, at listEnd, e *Entry) resp.Value {
	if e == nil {
		return resp.Int(0)
	}
	c.requireElementSizes(2)
	e.push(at, c.args[2:]...)
	c.store(1, e)
	return resp.Int(e.count())
}

func pop(c *call, at listEnd) resp.Value {
	c.requireArity(len(c.args) <= 3)
	count, absent := int64(1), resp.Null
	if len(c.args) == 3 {
		count, absent = c.nonNegativeArg(2, errNegative), resp.NullArray
	}
	e := c.collectionOrEmpty(1, List)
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

func move(c *call, from, to listEnd) resp.Value {
	source := c.collectionOrEmpty(1, List)
	if source.count() == 0 {
		return resp.Null
	}
	target := c.collectionOrEmpty(2, List)
	element := c.pop(source, from, 1)[0]
	target.push(to, element)
	c.store(1, source)
	c.store(2, target)
	return resp.Bulk(element)
}

func lrange(c *call) resp.Value {
	start, stop := c.intArg(2), c.intArg(3)
	list := c.collectionOrEmpty(1, List).list
	from, to := sliceBounds(start, stop, list.len())
	return resp.Bulks(c.readElements(list, from, to, false))
}

// listIndexArg converts the index in the second argument.
func (c *call) listIndexArg(e *Entry) (int, bool) {
	i := c.intArg(2)
	if i < 0 {
		i += int64(e.count())
	}
	return int(i), i >= 0 && i < int64(e.count())
}

func lindex(c *call) resp.Value {
	if e := c.findEntry(1, List); e != nil {
		if i, ok := c.listIndexArg(e); ok {
			return resp.Bulk(c.readElements(e.list, i, i+1, false)[0])
		}
	}
	return resp.Null
}

func lset(c *call) resp.Value {
	e := c.findEntry(1, List)
	require(e != nil, errNoSuchKey)
	i, ok := c.listIndexArg(e)
	require(ok, "ERR index out of range")
	c.requireElementSizes(3)
	e.list.splice(i, i+1, c.args[3])
	c.store(1, e)
	return resp.OK
}

// positionsOf returns the positions of an element, from one end of a list on. It looks at no more than most elements.
func positionsOf(l sequence, element string, from listEnd, most int) iter.Seq[int] {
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
	where := c.lowerArg(2)
	require(where == "before" || where == "after", errSyntax)
	e := c.findEntry(1, List)
	if e == nil {
		return resp.Int(0)
	}
	c.requireElementSizes(4)
	at := -1
	for i := range positionsOf(e.list, c.args[3], left, e.count()) {
		at = ifElse(where == "after", i+1, i)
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
	start, stop := c.intArg(2), c.intArg(3)
	e := c.collectionOrEmpty(1, List)
	switch from, to := sliceBounds(start, stop, e.count()); {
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
	count := c.intArg(2)
	e, removed := c.collectionOrEmpty(1, List), int64(0)
	var runs [][2]int // ranges of neighbouring matches
	for i := range positionsOf(e.list, c.args[3], count >= 0, e.count()) {
		if n := len(runs); n > 0 && (runs[n-1][1] == i || runs[n-1][0] == i+1) {
			runs[n-1] = [2]int{min(runs[n-1][0], i), max(runs[n-1][1], i+1)}
		} else {
			runs = append(runs, [2]int{i, i + 1})
		}
		if len(runs)*resp.ItemOverheadBytes > c.MaxAnswerBytes {
			c.reserveAnswer(len(runs), 0)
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
		switch c.lowerArg(i) {
		case "rank":
			rank = c.intArg(i + 1)
			require(rank != math.MinInt64, "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
			require(rank != 0, "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative "+
				"to start from the end of the list")
		case "count":
			count = c.nonNegativeArg(i+1, "ERR COUNT can't be negative")
		case "maxlen":
			maxLen = c.nonNegativeArg(i+1, "ERR MAXLEN can't be negative")
		default:
			panic(errSyntax)
		}
	}
	list, skip := c.collectionOrEmpty(1, List).list, max(rank, -rank)-1
	var found []resp.Value
	for i := range positionsOf(list, c.args[2], rank > 0, int(min(cmp.Or(maxLen, math.MaxInt64), int64(list.len())))) {
		switch {
		case skip > 0:
			skip--
			continue
		case count < 0:
			return resp.Int(i)
		case len(found)*resp.ItemOverheadBytes > c.MaxAnswerBytes:
			c.reserveAnswer(len(found), 0)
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
