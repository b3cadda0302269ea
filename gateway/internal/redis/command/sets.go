package command

import (
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

func init() {
	define("sadd", -3, update, sadd).names = 2
	define("srem", -3, update, removeFrom(Set)).names = 2
	define("scard", 2, read, countOf(Set))
	define("sismember", 3, read, contains(Set)).names = 2
	define("smismember", -3, read, smismember).names = 2
	define("smembers", 2, read, listAll(Set, resp.KindSet, nameOf))
	define("spop", -2, update, spop)
	define("srandmember", -2, read, randomOf(Set, "", nil))
	define("smove", 4, update, smove).upTo(2)
	define("sscan", -3, read, scanOf(Set, nameOf))
	for name, combine := range combinations {
		define("s"+name, -2, read, func(c *call) resp.Value {
			return listing(resp.KindSet, c.gather(Set, combine(c.sets(1, len(c.args)), nil)).members.(*flatMembers).all(), nameOf)
		}).upTo(-1)
		define("s"+name+"store", -3, update, func(c *call) resp.Value {
			e := c.gather(Set, combine(c.sets(2, len(c.args)), nil))
			c.store(1, e)
			return resp.Int(e.count())
		}).upTo(-1).accessOf = storeAccess
	}
	define("sintercard", -3, read, sinterCard).counted(1, read)
}

func storeAccess(_ []string, i int) Access {
	if i == 1 {
		return Looks | Writes // an empty result must not delete an absent key
	}
	return read
}

func sadd(c *call) resp.Value {
	c.requireElements(2)
	e, added := c.collection(1, Set), 0
	for _, name := range expected(e.members, c.args[2:], 1) {
		if e.members.put(member{name: name}) {
			added++
		}
	}
	c.storeIf(added > 0, 1, e)
	return resp.Int(added)
}

func smismember(c *call) resp.Value {
	e, flags := c.collection(1, Set), make([]resp.Value, len(c.args)-2)
	for i, name := range expected(e.members, c.args[2:], 1) {
		flags[i] = resp.Flag(e.members.find(name) != nil)
	}
	return resp.Array(flags...)
}

func spop(c *call) resp.Value {
	require(len(c.args) <= 3, errSyntax)
	count := int64(1)
	if len(c.args) == 3 {
		count = c.natural(2, errNegative)
	}
	e := c.collection(1, Set)
	popped := c.sample(e.members, count)
	if len(popped) == e.count() {
		e.members.removeRange(0, len(popped))
	}
	names := slices.Sorted(mapped(slices.Values(popped), func(m member) string { return m.name }))
	for _, name := range expected(e.members, names, 1) {
		e.members.remove(name)
	}
	c.storeIf(len(popped) > 0, 1, e)
	switch {
	case len(c.args) == 3:
		return listing(resp.KindSet, popped, nameOf)
	case len(popped) == 0:
		return resp.Null
	}
	return resp.Bulk(popped[0].name)
}

func smove(c *call) resp.Value {
	from, name := c.find(1, Set), c.args[3]
	if from == nil {
		return resp.Int(0)
	}
	to := c.collection(2, Set)
	if from == to {
		return resp.Flag(from.members.find(name) != nil)
	}
	if !from.members.remove(name) {
		return resp.Int(0)
	}
	c.store(1, from)
	c.storeIf(to.members.put(member{name: name}), 2, to)
	return resp.Int(1)
}

// sets returns the sets of the arguments from up to to. After the first argument, it omits repeated keys.
func (c *call) sets(from, to int) []operand {
	sets, seen := []operand{{Entry: c.collection(from, Set)}}, map[string]bool{}
	for i := from + 1; i < to; i++ {
		if !seen[c.args[i]] {
			seen[c.args[i]] = true
			sets = append(sets, operand{Entry: c.collection(i, Set)})
		}
	}
	return sets
}

func sinterCard(c *call) resp.Value {
	keys := c.keyCount(1)
	require(keys <= len(c.args)-2, "ERR Number of keys can't be greater than number of args")
	end, limit := 2+keys, int64(0)
	for i := end; i < len(c.args); i += 2 {
		require(c.word(i) == "limit" && i+1 < len(c.args), errSyntax)
		limit = c.natural(i+1, "ERR LIMIT can't be negative")
	}
	return countUpTo(intersection(c.sets(2, end), nil), limit)
}
