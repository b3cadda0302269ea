package command

import (
	"math/big"
	"strconv"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

func init() {
	define("hset", -4, update, hset).names = 2
	define("hmset", -4, update, hset).names = 2
	define("hsetnx", 4, update, hsetIfAbsent).names = 2
	define("hget", 3, read, func(c *call) resp.Value { return lookUp(c.collection(1, Hash), c.args[2], valueOf) }).names = 2
	define("hmget", -3, read, lookUpAll(Hash, valueOf)).names = 2
	define("hdel", -3, update, removeFrom(Hash)).names = 2
	define("hlen", 2, read, countOf(Hash))
	define("hstrlen", 3, read, func(c *call) resp.Value { return resp.Int(len(lookUp(c.collection(1, Hash), c.args[2], valueOf).Text)) }).names = 2
	define("hexists", 3, read, contains(Hash)).names = 2
	define("hkeys", 2, read, listAll(Hash, resp.KindArray, nameOf))
	define("hvals", 2, read, listAll(Hash, resp.KindArray, valueOf))
	define("hgetall", 2, read, listAll(Hash, resp.KindMap, nameOf, valueOf))
	define("hincrby", 4, update, hincrBy).names = 2
	define("hincrbyfloat", 4, update, hincrByFloat).names = 2
	define("hrandfield", -2, read, randomOf(Hash, "withvalues", valueOf))
	define("hscan", -3, read, scanOf(Hash, nameOf, valueOf))
}

func hset(c *call) resp.Value {
	c.requireArity(len(c.args)%2 == 0)
	c.requireElements(2)
	e, added := c.collection(1, Hash), 0
	for i, name := range expected(e.members, c.args[2:], 2) {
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
	if c.collection(1, Hash).members.find(c.args[2]) != nil {
		return resp.Int(0)
	}
	return hset(c)
}

func hincrBy(c *call) resp.Value {
	c.requireElements(2)
	delta, e := c.integer(3), c.collection(1, Hash)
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
	delta := parseLong(c.args[3], errNotFloat)
	require(!delta.IsInf(), "ERR value is NaN or Infinity")
	c.requireElements(2)
	e, old := c.collection(1, Hash), new(big.Float)
	if field := e.members.find(c.args[2]); field != nil {
		old = parseLong(field.value, "ERR hash value is not a float")
	}
	sum := addLongs(old, delta)
	e.members.put(member{name: c.args[2], value: sum})
	c.store(1, e)
	return resp.Bulk(sum)
}
