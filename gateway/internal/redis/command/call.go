package command

import (
	"fmt"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/tree"
)

// Keys is the database that a command runs on.
type Keys interface {
	// Get returns the entry of a key whose Access has ReadsMeta. It returns nil if the key is absent.
	Get(key string) *Entry
	// Put says that a command has created or changed an entry. A nil entry deletes the key.
	Put(key string, e *Entry)
	// StoreCursor returns a cursor for the name at which the scan of a key continues. LoadCursor is its inverse.
	// For an unknown cursor, it returns the empty name.
	StoreCursor(key, name string) (uint64, error)
	LoadCursor(key string, cursor uint64) (name string, err error)
}

// Env is what commands need besides their keys.
type Env struct {
	NowMillis      int64 // Unix time
	MaxValueBytes  int   // only commands that could allocate far more than their arguments check it
	MaxAnswerBytes int   // checked like MaxValueBytes
	PageBytes      int   // page size of trees
	Host           tree.Host
	// ReserveMemory makes sure that the gateway has memory for a new value of this size.
	ReserveMemory func(bytes int) error
}

// Result is the outcome of a command.
type Result struct {
	Answer resp.Value
	// Wait is set if a blocking command has found nothing. Answer is then what it returns where it cannot wait.
	Wait *Wait
	// Undo is a command that gives back what a blocking command has removed, if only the answer has that.
	Undo []string
	// Cached is the entry of the command's only key, with the answer cached in it. The caller may store it in place of the old one.
	Cached *Entry
}

// call is one run of a command.
//
// A command has many checks, and each ends it with an error. So a failed check panics with an errorReply, and Run
// recovers it. A command makes all checks before its first change.
type call struct {
	Env
	keys Keys
	name string
	args []string

	readyKey *string // the key for which a waiting command runs again; nil: it is the first run
	result   Result
	// treeChanged says that a command has changed a tree, and continues with a part that reserveAnswer could refuse.
	treeChanged bool
}

type errorReply string

// Errors of many commands.
const (
	errSyntax    = errorReply("ERR syntax error")
	errWrongType = errorReply("WRONGTYPE Operation against a key holding the wrong kind of value")
	errNotInt    = errorReply("ERR value is not an integer or out of range")
	errNotFloat  = errorReply("ERR value is not a valid float")
	errNegative  = errorReply("ERR value is out of range, must be positive")
	errNoSuchKey = errorReply("ERR no such key")
	errOverflow  = errorReply("ERR increment or decrement would overflow")
)

// Run applies a command whose arguments fit its arity. If the answer is an error, no key has changed. If Run returns an error,
// the pages of a tree could not be read or changed, and the entries of all keys of the command are unusable.
func (s *Spec) Run(env Env, keys Keys, args []string) (Result, error) {
	return s.call(&call{Env: env, keys: keys, name: s.Name, args: args})
}

// Resume is Run for the arguments of a Wait, after one of its keys may have changed. It looks at no other of those keys.
func (s *Spec) Resume(env Env, keys Keys, args []string, ready string) (Result, error) {
	return s.call(&call{Env: env, keys: keys, name: s.Name, args: args, readyKey: &ready})
}

func (s *Spec) call(c *call) (result Result, err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case errorReply:
			result = Result{Answer: resp.Error(string(r))}
		default:
			panic(r)
		}
	}()
	if refusal := s.CheckSubcommand(c.args); refusal.IsError() {
		return Result{Answer: refusal}, nil
	}
	err = tree.Try(func() { c.result.Answer = s.run(c) })
	return c.result, err
}

// TooLargeError is an error of Run for a command that has reached a limit after its first change.
type TooLargeError string

func (e TooLargeError) Error() string { return string(e) }

// must ends the command with an error of its host.
func must(err error) {
	if err != nil {
		tree.Fail(err)
	}
}

// reserveAnswer takes the memory for so many elements with so many bytes, before the command reads them. It refuses more than an
// answer can hold.
func (c *call) reserveAnswer(elements, bytes int) {
	const free = 64 << 10 // the caller counts a small answer afterwards
	size := elements*resp.ItemOverheadBytes + bytes
	if size > c.MaxAnswerBytes {
		why := fmt.Sprintf("the command needs more than the %d MiB that this gateway allows for an answer: ask for a smaller range, or scan",
			c.MaxAnswerBytes>>20)
		require(c.treeChanged, errorReply("LIMIT "+why))
		tree.Fail(TooLargeError(why))
	}
	if size > free {
		must(c.Host.ReserveMemory(size))
	}
}

// reserveValue precedes the building of a value that can be far larger than the arguments.
func (c *call) reserveValue(bytes int) {
	const free = 64 << 10 // the caller counts a small value afterwards
	if bytes > free {
		must(c.ReserveMemory(bytes))
	}
}

// allocValue returns zeros for such a value.
func (c *call) allocValue(size int) []byte {
	c.reserveValue(size)
	return make([]byte, size)
}

// require ends the command with an error unless ok is true.
func require(ok bool, otherwise errorReply) {
	if !ok {
		panic(otherwise)
	}
}

func (c *call) requireArity(ok bool) {
	if !ok {
		panic(errorReply(WrongArity(c.name).Text))
	}
}

// lowerArg returns argument i in lower case, to compare it with the names of options.
func (c *call) lowerArg(i int) string { return strings.ToLower(c.args[i]) }

func (c *call) intArg(i int) int64 { return c.intArgOrFail(i, errNotInt) }

func (c *call) intArgOrFail(i int, otherwise errorReply) int64 {
	n, ok := resp.ParseInt(c.args[i])
	require(ok, otherwise)
	return n
}

// nonNegativeArg returns argument i, which must be an integer of 0 or more.
func (c *call) nonNegativeArg(i int, otherwise errorReply) int64 {
	n := c.intArgOrFail(i, otherwise)
	require(n >= 0, otherwise)
	return n
}

func (c *call) floatArg(i int) float64 {
	f, ok := parseFloat(c.args[i])
	require(ok, errNotFloat)
	return f
}

// findEntry returns the entry of the key in argument i, or nil. The entry must have type t.
func (c *call) findEntry(i int, t Type) *Entry {
	e := c.keys.Get(c.args[i])
	if e == nil {
		return nil
	}
	require(e.Type == t, errWrongType)
	c.openEntry(e)
	return e
}

func (c *call) openEntry(e *Entry) {
	if !e.open(&c.Env) {
		panic(errorReply("ERR the value has the content type " + e.ContentType() + ", but it is not a " + e.Type.String() +
			" in RESP: delete the key, or store it with another content type"))
	}
}

// collectionOrEmpty is findEntry, but returns an empty collection for an absent key.
func (c *call) collectionOrEmpty(i int, t Type) *Entry {
	if e := c.findEntry(i, t); e != nil {
		return e
	}
	return newCollection(t)
}

// store writes the key in argument i. It deletes an empty collection, and converts one that has become large.
func (c *call) store(i int, e *Entry) {
	switch {
	case e == nil || !e.decoded || e.Type == Stream:
	case e.count() == 0:
		e = nil
	case e.shouldBecomeTree(&c.Env):
		e.convertToTree(&c.Env)
	}
	if e != nil {
		e.valueChanged = true
	}
	c.keys.Put(c.args[i], e)
}

// storeIf is store for a command that may have changed nothing.
func (c *call) storeIf(changed bool, i int, e *Entry) {
	if changed {
		c.store(i, e)
	}
}

// sliceBounds converts an inclusive range of positions into the bounds of a slice of n elements. Negative positions count from
// the end.
func sliceBounds(start, stop int64, n int) (from, to int) {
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

// requireElementSizes refuses an argument, from argument i on, that is too long for an element of a collection.
func (c *call) requireElementSizes(i int) {
	for _, arg := range c.args[i:] {
		c.requireElementSize(len(arg))
	}
}

func (c *call) requireElementSize(size int) {
	if size > c.MaxValueBytes {
		panic(errorReply(fmt.Sprintf("LIMIT an element has %d bytes, and this gateway allows %d (--max-value-bytes)", size, c.MaxValueBytes)))
	}
}

// keyCount returns argument i, which is the number of the keys that follow it.
func (c *call) keyCount(i int) int {
	const errKeys = errorReply("ERR numkeys should be greater than 0")
	keys := c.intArgOrFail(i, errKeys)
	require(keys > 0, errKeys)
	return int(min(keys, int64(len(c.args))))
}
