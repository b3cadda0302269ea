package command

import (
	"math"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// This file has the pops that take the first of several keys, or wait for an element.

// Wait describes a blocking command that has found nothing.
type Wait struct {
	Timeout time.Duration // 0: none
	Keys    []string      // the keys whose changes can end the wait
	Args    []string      // the arguments for Resume
	// EndsOnDelete says that the deletion of a key ends the wait too.
	EndsOnDelete bool
}

func init() {
	blocking := func(name string, arity int, run func(*call) resp.Value) *Spec {
		s := define(name, arity, updateAccess, run)
		s.Blocks = true
		return s
	}
	blocking("blpop", -3, func(c *call) resp.Value { return blockingPop(c, left) }).withLastKey(-2)
	blocking("brpop", -3, func(c *call) resp.Value { return blockingPop(c, right) }).withLastKey(-2)
	blocking("bzpopmin", -3, blockingPopScore).withLastKey(-2)
	blocking("bzpopmax", -3, blockingPopScore).withLastKey(-2)
	blocking("brpoplpush", 4, func(c *call) resp.Value { return blockingMove(c, right, left) }).withLastKey(2)
	blocking("blmove", 6, func(c *call) resp.Value { return blockingMove(c, c.listEndArg(3), c.listEndArg(4)) }).withLastKey(2)
	for letter, t := range map[string]Type{"l": List, "z": SortedSet} {
		define(letter+"mpop", -4, updateAccess, func(c *call) resp.Value { return popMany(c, t, 1) }).withNumKeys(1, updateAccess)
		blocking("b"+letter+"mpop", -5, func(c *call) resp.Value { return popMany(c, t, 2) }).withNumKeys(2, updateAccess)
	}
}

// maxBlockTimeout replaces longer timeouts, which a time.Duration cannot hold.
const maxBlockTimeout = MaxTTL * time.Millisecond

// timeoutArg returns the timeout in argument i.
func (c *call) timeoutArg(i int) time.Duration {
	seconds, ok := parseBound(c.args[i])
	require(ok, "ERR timeout is not a float or out of range")
	require(seconds*1000 < math.MaxInt64-float64(c.NowMillis), "ERR timeout is out of range")
	require(seconds >= 0, "ERR timeout is negative")
	return time.Duration(math.Ceil(min(seconds, maxBlockTimeout.Seconds())*1000)) * time.Millisecond
}

// firstNonEmpty returns the first of the arguments from up to to whose key has elements, and its entry. It returns nil if none has.
// A command that waits already ignores a key of another type.
func (c *call) firstNonEmpty(from, to int, t Type) (int, *Entry) {
	for i := from; i < to; i++ {
		if c.readyKey != nil && c.args[i] != *c.readyKey {
			continue
		}
		if e := c.keys.Get(c.args[i]); e != nil && (c.readyKey == nil || e.Type == t) && c.findEntry(i, t).count() > 0 {
			return i, e
		}
	}
	return 0, nil
}

// blockOnKeys says that the command has found nothing in the keys of the arguments from up to to.
func (c *call) blockOnKeys(timeout time.Duration, from, to int) resp.Value {
	c.result.Wait = &Wait{Timeout: timeout, Keys: c.args[from:to], Args: c.args}
	return resp.NullArray
}

// popWithUndo pops from the list of argument i.
func (c *call) popWithUndo(i int, e *Entry, at listEnd, count int64) []string {
	popped := c.pop(e, at, count)
	c.store(i, e)
	c.result.Undo = slices.AppendSeq([]string{ifElse(at == left, "lpush", "rpush"), c.args[i]}, inOrder(popped, true))
	return popped
}

// popScoresWithUndo pops from the sorted set of argument i.
func (c *call) popScoresWithUndo(i int, e *Entry, highest bool, count int64) []member {
	popped := c.popScores(i, e, highest, count)
	c.result.Undo = []string{"zadd", c.args[i], "nx"}
	for _, m := range popped {
		c.result.Undo = append(c.result.Undo, resp.FormatDouble(m.score), m.name)
	}
	return popped
}

func blockingPop(c *call, at listEnd) resp.Value {
	last := len(c.args) - 1
	timeout := c.timeoutArg(last)
	i, e := c.firstNonEmpty(1, last, List)
	if e == nil {
		return c.blockOnKeys(timeout, 1, last)
	}
	return resp.Bulks([]string{c.args[i], c.popWithUndo(i, e, at, 1)[0]})
}

func blockingPopScore(c *call) resp.Value {
	last := len(c.args) - 1
	timeout := c.timeoutArg(last)
	i, e := c.firstNonEmpty(1, last, SortedSet)
	if e == nil {
		return c.blockOnKeys(timeout, 1, last)
	}
	m := &c.popScoresWithUndo(i, e, c.name == "bzpopmax", 1)[0]
	return resp.Array(resp.Bulk(c.args[i]), nameOf(m), scoreOf(m))
}

func blockingMove(c *call, from, to listEnd) resp.Value {
	timeout := c.timeoutArg(len(c.args) - 1)
	if _, e := c.firstNonEmpty(1, 2, List); e == nil {
		c.blockOnKeys(timeout, 1, 2)
		return resp.Null
	}
	return move(c, from, to)
}

// popMany is LMPOP, ZMPOP and their blocking forms. Argument counted is the number of keys.
func popMany(c *call, t Type, counted int) resp.Value {
	const errCount = errorReply("ERR count should be greater than 0")
	first := counted + 1
	where := first + c.keyCount(counted)
	require(where < len(c.args), errSyntax)
	low, high := ifElse(t == List, "left", "min"), ifElse(t == List, "right", "max")
	require(c.lowerArg(where) == low || c.lowerArg(where) == high, errSyntax)
	count := int64(1)
	for i := where + 1; i < len(c.args); i += 2 {
		require(i == where+1 && c.lowerArg(i) == "count" && i+1 < len(c.args), errSyntax)
		count = c.intArgOrFail(i+1, errCount)
		require(count > 0, errCount)
	}
	var timeout time.Duration
	if counted == 2 {
		timeout = c.timeoutArg(1)
	}
	i, e := c.firstNonEmpty(first, where, t)
	switch {
	case e == nil && counted == 2:
		return c.blockOnKeys(timeout, first, where)
	case e == nil:
		return resp.NullArray
	case t == List:
		return resp.Array(resp.Bulk(c.args[i]), resp.Bulks(c.popWithUndo(i, e, c.lowerArg(where) == low, count)))
	}
	var pairs []resp.Value
	for _, m := range c.popScoresWithUndo(i, e, c.lowerArg(where) == high, count) {
		pairs = append(pairs, resp.Array(nameOf(&m), scoreOf(&m)))
	}
	return resp.Array(resp.Bulk(c.args[i]), resp.Array(pairs...))
}
