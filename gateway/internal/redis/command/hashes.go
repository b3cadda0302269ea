package command

import (
	"math/big"
	"strconv"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

func init() {
	define("hset", -4, updateAccess, hset).firstMemberArg = 2
	define("hmset", -4, updateAccess, hset).firstMemberArg = 2
	define("hsetnx", 4, updateAccess, hsetIfAbsent).firstMemberArg = 2
	define("hget", 3, readAccess, func(c *call) resp.Value { return lookupMember(c.collectionOrEmpty(1, Hash), c.args[2], valueOf) }).firstMemberArg = 2
	define("hmget", -3, readAccess, multiLookupCommand(Hash, valueOf)).firstMemberArg = 2
	define("hdel", -3, updateAccess, removeCommand(Hash)).firstMemberArg = 2
	define("hlen", 2, readAccess, lengthCommand(Hash))
	define("hstrlen", 3, readAccess, func(c *call) resp.Value {
		return resp.Int(len(lookupMember(c.collectionOrEmpty(1, Hash), c.args[2], valueOf).Text))
	}).firstMemberArg = 2
	define("hexists", 3, readAccess, containsCommand(Hash)).firstMemberArg = 2
	define("hkeys", 2, readAccess, listAllCommand(Hash, resp.KindArray, nameOf))
	define("hvals", 2, readAccess, listAllCommand(Hash, resp.KindArray, valueOf))
	define("hgetall", 2, readAccess, listAllCommand(Hash, resp.KindMap, nameOf, valueOf))
	define("hincrby", 4, updateAccess, hincrBy).firstMemberArg = 2
	define("hincrbyfloat", 4, updateAccess, hincrByFloat).firstMemberArg = 2
	define("hrandfield", -2, readAccess, randomCommand(Hash, "withvalues", valueOf))
	define("hscan", -3, readAccess, scanCommand(Hash, nameOf, valueOf))
}

func hset(c *call) resp.Value {
	c.requireArity(len(c.args)%2 == 0)
	c.requireElementSizes(2)
	e, added := c.collectionOrEmpty(1, Hash), 0
	for i, name := range withPrefetch(e.members, c.args[2:], 2) {
		if e.members.put(member{name: name, value: c.args[3+2*i]}) {
			added++
		}
	}
	c.store(1, e)
	if c.name == "hmset" {
		return resp.OK
	}
	return resp.Int(added)
}

func hsetIfAbsent(c *call) resp.Value {
	if c.collectionOrEmpty(1, Hash).members.find(c.args[2]) != nil {
		return resp.Int(0)
	}
	return hset(c)
}

func hincrBy(c *call) resp.Value {
	c.requireElementSizes(2)
	delta, e := c.intArg(3), c.collectionOrEmpty(1, Hash)
	var n int64
	if field := e.members.find(c.args[2]); field != nil {
		var ok bool
		n, ok = resp.ParseInt(field.value)
		require(ok, "ERR hash value is not an integer")
	}
	n = addInts(n, delta)
	e.members.put(member{name: c.args[2], value: strconv.FormatInt(n, 10)})
	c.store(1, e)
	return resp.Int(n)
}

func hincrByFloat(c *call) resp.Value {
	delta := parseLongDouble(c.args[3], errNotFloat)
	require(!delta.IsInf(), "ERR value is NaN or Infinity")
	c.requireElementSizes(2)
	e, old := c.collectionOrEmpty(1, Hash), new(big.Float)
	if field := e.members.find(c.args[2]); field != nil {
		old = parseLongDouble(field.value, "ERR hash value is not a float")
	}
	sum := addLongDoubles(old, delta)
	e.members.put(member{name: c.args[2], value: sum})
	c.store(1, e)
	return resp.Bulk(sum)
}
