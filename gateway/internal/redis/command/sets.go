package command

import (
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

func init() {
	define("sadd", -3, update, sadd)
	define("srem", -3, update, removeFrom(Set))
	define("scard", 2, read, countOf(Set))
	define("sismember", 3, read, contains(Set))
	define("smismember", -3, read, smismember)
	define("smembers", 2, read, listAll(Set, resp.KindSet, nameOf))
	define("spop", -2, update, spop)
	define("srandmember", -2, read, randomOf(Set, "", nil))
	define("smove", 4, update, smove).upTo(2)
	define("sscan", -3, read, scanOf(Set, nameOf))
	for name, combine := range map[string]func([]*Entry) *Entry{"sinter": intersection, "sunion": union, "sdiff": difference} {
		define(name, -2, read, func(c *call) resp.Value {
			return listing(resp.KindSet, combine(c.sets(1, len(c.args))).members.all(), nameOf)
		}).upTo(-1)
		define(name+"store", -3, update, func(c *call) resp.Value {
			e := combine(c.sets(2, len(c.args)))
			c.store(1, e)
			return resp.Int(e.count())
		}).upTo(-1).accessOf = storeAccess
	}
	card := define("sintercard", -3, read, sinterCard).upTo(-1)
	card.First, card.accessOf = 2, func(args []string, i int) Access {
		if n, ok := resp.ParseInt(args[1]); ok && int64(i-2) < n {
			return read
		}
		return 0
	}
}

func storeAccess(_ []string, i int) Access {
	if i == 1 {
		return Writes
	}
	return read
}

func sadd(c *call) resp.Value {
	e, added := c.collection(1, Set), 0
	for _, name := range c.args[2:] {
		if e.members.put(member{name: name}) {
			added++
		}
	}
	c.storeIf(added > 0, 1, e)
	return resp.Int(added)
}

func smismember(c *call) resp.Value {
	e, flags := c.collection(1, Set), make([]resp.Value, len(c.args)-2)
	for i, name := range c.args[2:] {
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
	popped := c.sample(e.members.all(), count)
	for i := range popped {
		e.members.remove(popped[i].name)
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
func (c *call) sets(from, to int) []*Entry {
	sets, seen := []*Entry{c.collection(from, Set)}, map[string]bool{}
	for i := from + 1; i < to; i++ {
		if !seen[c.args[i]] {
			seen[c.args[i]] = true
			sets = append(sets, c.collection(i, Set))
		}
	}
	return sets
}

// filter returns the members of the first set, except those for which another set gives an unwanted result.
func filter(sets []*Entry, unwanted func(found bool) bool) *Entry {
	out := newCollection(Set)
	for _, m := range sets[0].members.all() {
		if !slices.ContainsFunc(sets[1:], func(e *Entry) bool { return unwanted(e.members.find(m.name) != nil) }) {
			out.members.put(m)
		}
	}
	return out
}

func intersection(sets []*Entry) *Entry { return filter(sets, func(found bool) bool { return !found }) }
func difference(sets []*Entry) *Entry   { return filter(sets, func(found bool) bool { return found }) }

func union(sets []*Entry) *Entry {
	out := newCollection(Set)
	for _, e := range sets {
		for _, m := range e.members.all() {
			out.members.put(m)
		}
	}
	return out
}

func sinterCard(c *call) resp.Value {
	const errKeys = refusal("ERR numkeys should be greater than 0")
	keys := c.integerOr(1, errKeys)
	require(keys > 0, errKeys)
	require(keys <= int64(len(c.args)-2), "ERR Number of keys can't be greater than number of args")
	end, limit := 2+int(keys), int64(0)
	for i := end; i < len(c.args); i += 2 {
		require(c.word(i) == "limit" && i+1 < len(c.args), errSyntax)
		limit = c.natural(i+1, "ERR LIMIT can't be negative")
	}
	n := int64(intersection(c.sets(2, end)).count())
	if limit > 0 {
		n = min(n, limit)
	}
	return resp.Int(n)
}
