package command

import (
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

func init() {
	define("sadd", -3, updateAccess, sadd).firstMemberArg = 2
	define("srem", -3, updateAccess, removeCommand(Set)).firstMemberArg = 2
	define("scard", 2, readAccess, lengthCommand(Set))
	define("sismember", 3, readAccess, containsCommand(Set)).firstMemberArg = 2
	define("smismember", -3, readAccess, smismember).firstMemberArg = 2
	define("smembers", 2, readAccess, listAllCommand(Set, resp.KindSet, nameOf))
	define("spop", -2, updateAccess, spop)
	define("srandmember", -2, readAccess, randomCommand(Set, "", nil))
	define("smove", 4, updateAccess, smove).withLastKey(2)
	define("sscan", -3, readAccess, scanCommand(Set, nameOf))
	for name, combine := range setOperations {
		define("s"+name, -2, readAccess, func(c *call) resp.Value {
			return membersAnswer(resp.KindSet, c.buildCollection(Set, combine(c.setOperands(1, len(c.args)), nil)).members.(*flatMembers).all(), nameOf)
		}).withLastKey(-1)
		define("s"+name+"store", -3, updateAccess, func(c *call) resp.Value {
			e := c.buildCollection(Set, combine(c.setOperands(2, len(c.args)), nil))
			c.store(1, e)
			return resp.Int(e.count())
		}).withLastKey(-1).accessOf = storeAccess
	}
	define("sintercard", -3, readAccess, sinterCard).withNumKeys(1, readAccess)
}

func storeAccess(_ []string, i int) Access {
	if i == 1 {
		return ReadsMeta | Writes // an empty result must not delete an absent key
	}
	return readAccess
}

func sadd(c *call) resp.Value {
	c.requireElementSizes(2)
	e, added := c.collectionOrEmpty(1, Set), 0
	for _, name := range withPrefetch(e.members, c.args[2:], 1) {
		if e.members.put(member{name: name}) {
			added++
		}
	}
	c.storeIf(added > 0, 1, e)
	return resp.Int(added)
}

func smismember(c *call) resp.Value {
	e, flags := c.collectionOrEmpty(1, Set), make([]resp.Value, len(c.args)-2)
	for i, name := range withPrefetch(e.members, c.args[2:], 1) {
		flags[i] = resp.BoolInt(e.members.find(name) != nil)
	}
	return resp.Array(flags...)
}

func spop(c *call) resp.Value {
	require(len(c.args) <= 3, errSyntax)
	count := int64(1)
	if len(c.args) == 3 {
		count = c.nonNegativeArg(2, errNegative)
	}
	e := c.collectionOrEmpty(1, Set)
	popped := c.sample(e.members, count)
	if len(popped) == e.count() {
		e.members.removeRange(0, len(popped))
	}
	names := slices.Sorted(mapSeq(slices.Values(popped), func(m member) string { return m.name }))
	for _, name := range withPrefetch(e.members, names, 1) {
		e.members.remove(name)
	}
	c.storeIf(len(popped) > 0, 1, e)
	switch {
	case len(c.args) == 3:
		return membersAnswer(resp.KindSet, popped, nameOf)
	case len(popped) == 0:
		return resp.Null
	}
	return resp.Bulk(popped[0].name)
}

func smove(c *call) resp.Value {
	from, name := c.findEntry(1, Set), c.args[3]
	if from == nil {
		return resp.Int(0)
	}
	to := c.collectionOrEmpty(2, Set)
	if from == to {
		return resp.BoolInt(from.members.find(name) != nil)
	}
	if !from.members.remove(name) {
		return resp.Int(0)
	}
	c.store(1, from)
	c.storeIf(to.members.put(member{name: name}), 2, to)
	return resp.Int(1)
}

// setOperands returns the sets of the arguments from up to to. After the first argument, it omits repeated keys.
func (c *call) setOperands(from, to int) []operand {
	sets, seen := []operand{{Entry: c.collectionOrEmpty(from, Set)}}, map[string]bool{}
	for i := from + 1; i < to; i++ {
		if !seen[c.args[i]] {
			seen[c.args[i]] = true
			sets = append(sets, operand{Entry: c.collectionOrEmpty(i, Set)})
		}
	}
	return sets
}

func sinterCard(c *call) resp.Value {
	keys := c.keyCount(1)
	require(keys <= len(c.args)-2, "ERR Number of keys can't be greater than number of args")
	end, limit := 2+keys, int64(0)
	for i := end; i < len(c.args); i += 2 {
		require(c.lowerArg(i) == "limit" && i+1 < len(c.args), errSyntax)
		limit = c.nonNegativeArg(i+1, "ERR LIMIT can't be negative")
	}
	return countUpTo(intersection(c.setOperands(2, end), nil), limit)
}
