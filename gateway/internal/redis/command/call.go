package command

import (
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// Keys is the database that a command runs on.
type Keys interface {
	// Get returns the entry of a key whose Access has Looks. It returns nil if the key is absent.
	Get(key string) *Entry
	// Put says that a command has created or changed an entry. A nil entry deletes the key.
	Put(key string, e *Entry)
}

// Env is what commands need besides their keys.
type Env struct {
	Now       int64 // Unix milliseconds
	MaxValue  int   // bytes; only commands that could allocate far more than their arguments check it
	MaxAnswer int   // bytes; likewise
}

// call is one run of a command.
//
// A command has many checks, and each ends it with an error. So a failed check panics with a refusal, and Run recovers
// it. A command makes all checks before its first change.
type call struct {
	Env
	keys Keys
	name string
	args []string
}

type refusal string

// Errors of many commands.
const (
	errSyntax    = refusal("ERR syntax error")
	errWrongType = refusal("WRONGTYPE Operation against a key holding the wrong kind of value")
	errNotInt    = refusal("ERR value is not an integer or out of range")
	errNotFloat  = refusal("ERR value is not a valid float")
	errNegative  = refusal("ERR value is out of range, must be positive")
	errNoSuchKey = refusal("ERR no such key")
	errOverflow  = refusal("ERR increment or decrement would overflow")
)

// Run applies a command whose arguments fit its arity. If the answer is an error, no key has changed.
func (s *Spec) Run(env Env, keys Keys, args []string) (answer resp.Value) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case refusal:
			answer = resp.Error(string(r))
		default:
			panic(r)
		}
	}()
	return s.run(&call{Env: env, keys: keys, name: s.Name, args: args})
}

// require ends the command with an error unless ok is true.
func require(ok bool, otherwise refusal) {
	if !ok {
		panic(otherwise)
	}
}

func (c *call) requireArity(ok bool) {
	if !ok {
		panic(refusal(WrongArity(c.name).Text))
	}
}

// word returns argument i in lower case, to compare it with the names of options.
func (c *call) word(i int) string { return strings.ToLower(c.args[i]) }

func (c *call) integer(i int) int64 { return c.integerOr(i, errNotInt) }

func (c *call) integerOr(i int, otherwise refusal) int64 {
	n, ok := resp.ParseInt(c.args[i])
	require(ok, otherwise)
	return n
}

// natural returns argument i, which must be an integer of 0 or more.
func (c *call) natural(i int, otherwise refusal) int64 {
	n := c.integerOr(i, otherwise)
	require(n >= 0, otherwise)
	return n
}

func (c *call) float(i int) float64 {
	f, ok := parseFloat(c.args[i])
	require(ok, errNotFloat)
	return f
}

// find returns the entry of the key in argument i, or nil. The entry must have type t.
func (c *call) find(i int, t Type) *Entry {
	e := c.keys.Get(c.args[i])
	if e == nil {
		return nil
	}
	require(e.Type == t, errWrongType)
	if !e.open() {
		panic(refusal("ERR the value has the content type " + t.ContentType() + ", but it is not a " + t.String() +
			" in RESP: delete the key, or store it with another content type"))
	}
	return e
}

// collection is find, but returns an empty collection for an absent key.
func (c *call) collection(i int, t Type) *Entry {
	if e := c.find(i, t); e != nil {
		return e
	}
	return newCollection(t)
}

// store writes the key in argument i. It deletes an empty collection.
func (c *call) store(i int, e *Entry) {
	if e != nil && e.opened && e.count() == 0 {
		e = nil
	}
	c.keys.Put(c.args[i], e)
}

// storeIf is store for a command that may have changed nothing.
func (c *call) storeIf(changed bool, i int, e *Entry) {
	if changed {
		c.store(i, e)
	}
}

// span converts an inclusive range of positions into the bounds of a slice of n elements. Negative positions count from
// the end.
func span(start, stop int64, n int) (from, to int) {
	if start < 0 {
		start = max(start+int64(n), 0)
	}
	if stop < 0 {
		stop += int64(n)
	}
	stop = min(stop, int64(n)-1)
	if start > stop {
		return 0, 0
	}
	return int(start), int(stop) + 1
}
