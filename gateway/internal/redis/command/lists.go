package command

import (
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

// splice replaces the elements from up to to.
func (e *Entry) splice(from, to int, with ...string) {
	e.bytes += sizeOf(with) - sizeOf(e.list[from:to])
	e.list = slices.Replace(e.list, from, to, with...)
}

// push adds elements one after the other.
func (e *Entry) push(at end, elements ...string) {
	if at == right {
		e.splice(len(e.list), len(e.list), elements...)
		return
	}
	e.splice(0, 0, elements...)
	slices.Reverse(e.list[:len(elements)])
}

// pop removes up to count elements, and returns them in the order of their removal.
func (e *Entry) pop(at end, count int64) []string {
	from, to := 0, int(min(count, int64(len(e.list))))
	if at == right {
		from, to = len(e.list)-to, len(e.list)
	}
	popped := slices.Clone(e.list[from:to])
	if at == right {
		slices.Reverse(popped)
	}
	e.splice(from, to)
	return popped
}

func push(c *call, at end, e *Entry) resp.Value {
	if e == nil {
		return resp.Int(0)
	}
	e.push(at, c.args[2:]...)
	c.store(1, e)
	return resp.Int(len(e.list))
}

func pop(c *call, at end) resp.Value {
	c.requireArity(len(c.args) <= 3)
	count, absent := int64(1), resp.Null
	if len(c.args) == 3 {
		count, absent = c.natural(2, errNegative), resp.NullArray
	}
	e := c.collection(1, List)
	if len(e.list) == 0 {
		return absent
	}
	popped := e.pop(at, count)
	c.storeIf(count > 0, 1, e)
	if len(c.args) == 3 {
		return resp.Bulks(popped)
	}
	return resp.Bulk(popped[0])
}

func move(c *call, from, to end) resp.Value {
	source := c.collection(1, List)
	if len(source.list) == 0 {
		return resp.Null
	}
	target := c.collection(2, List)
	element := source.pop(from, 1)[0]
	target.push(to, element)
	c.store(1, source)
	c.store(2, target)
	return resp.Bulk(element)
}

func lrange(c *call) resp.Value {
	start, stop := c.integer(2), c.integer(3)
	list := c.collection(1, List).list
	from, to := span(start, stop, len(list))
	return resp.Bulks(list[from:to])
}

// position converts the index in the second argument.
func (c *call) position(e *Entry) (int, bool) {
	i := c.integer(2)
	if i < 0 {
		i += int64(len(e.list))
	}
	return int(i), i >= 0 && i < int64(len(e.list))
}

func lindex(c *call) resp.Value {
	if e := c.find(1, List); e != nil {
		if i, ok := c.position(e); ok {
			return resp.Bulk(e.list[i])
		}
	}
	return resp.Null
}

func lset(c *call) resp.Value {
	e := c.find(1, List)
	require(e != nil, errNoSuchKey)
	i, ok := c.position(e)
	require(ok, "ERR index out of range")
	e.splice(i, i+1, c.args[3])
	c.store(1, e)
	return resp.OK
}

func linsert(c *call) resp.Value {
	where := c.word(2)
	require(where == "before" || where == "after", errSyntax)
	e := c.find(1, List)
	if e == nil {
		return resp.Int(0)
	}
	i := slices.Index(e.list, c.args[3])
	if i < 0 {
		return resp.Int(-1)
	}
	if where == "after" {
		i++
	}
	e.splice(i, i, c.args[4])
	c.store(1, e)
	return resp.Int(len(e.list))
}

func ltrim(c *call) resp.Value {
	start, stop := c.integer(2), c.integer(3)
	e := c.collection(1, List)
	if from, to := span(start, stop, len(e.list)); to-from < len(e.list) {
		e.setList(e.list[from:to])
		c.store(1, e)
	}
	return resp.OK
}

func lrem(c *call) resp.Value {
	count := c.integer(2)
	e, removed := c.collection(1, List), int64(0)
	if count < 0 {
		slices.Reverse(e.list)
	}
	e.setList(slices.DeleteFunc(e.list, func(s string) bool {
		if s != c.args[3] || count != 0 && (removed == count || -removed == count) {
			return false
		}
		removed++
		return true
	}))
	if count < 0 {
		slices.Reverse(e.list)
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
	order, skip := slices.All[[]string], rank-1
	if rank < 0 {
		order, skip = slices.Backward[[]string], -rank-1
	}
	var found []resp.Value
	var seen int64
	for i, s := range order(c.collection(1, List).list) {
		if maxLen > 0 && seen == maxLen || count > 0 && int64(len(found)) == count {
			break
		}
		seen++
		switch {
		case s != c.args[2]:
		case skip > 0:
			skip--
		case count < 0:
			return resp.Int(i)
		default:
			found = append(found, resp.Int(i))
		}
	}
	if count < 0 {
		return resp.Null
	}
	return resp.Array(found...)
}
