package command

import (
	"math"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

func init() {
	define("del", -2, ReadsMeta|Writes, del).withLastKey(-1)
	define("unlink", -2, ReadsMeta|Writes, del).withLastKey(-1)
	define("exists", -2, ReadsMeta, exists).withLastKey(-1)
	define("touch", -2, ReadsMeta, exists).withLastKey(-1)
	define("type", 2, ReadsMeta, typeOf)
	for _, name := range []string{"rename", "renamenx"} {
		define(name, 3, updateAccess, rename).withLastKey(2).accessOf = func(_ []string, i int) Access {
			switch {
			case i == 1:
				return updateAccess
			case name == "renamenx":
				return ReadsMeta | Writes
			}
			return Writes
		}
	}
	for name, form := range expireForms {
		define(name, -3, updateAccess, func(c *call) resp.Value { return expire(c, form) })
	}
	define("memory", -2, readAccess, memoryUsage).withSubcommands(map[string]int{"usage": -3})
	define("persist", 2, updateAccess, persist)
	define("ttl", 2, ReadsMeta, expiryCommand(func(e Expiry) int64 { return (e.RemainingMillis + 500) / 1000 }))
	define("pttl", 2, ReadsMeta, expiryCommand(func(e Expiry) int64 { return e.RemainingMillis }))
	define("expiretime", 2, ReadsMeta, expiryCommand(func(e Expiry) int64 { return (e.AtMillis + 500) / 1000 }))
	define("pexpiretime", 2, ReadsMeta, expiryCommand(func(e Expiry) int64 { return e.AtMillis }))
}

func del(c *call) resp.Value {
	deleted := 0
	for _, key := range c.args[1:] {
		if c.keys.Get(key) != nil {
			c.keys.Put(key, nil)
			deleted++
		}
	}
	return resp.Int(deleted)
}

func exists(c *call) resp.Value {
	found := 0
	for _, key := range c.args[1:] {
		if c.keys.Get(key) != nil {
			found++
		}
	}
	return resp.Int(found)
}

func typeOf(c *call) resp.Value {
	if e := c.keys.Get(c.args[1]); e != nil {
		return resp.Status(e.Type.String())
	}
	return resp.Status("none")
}

func rename(c *call) resp.Value {
	e := c.keys.Get(c.args[1])
	require(e != nil, errNoSuchKey)
	done := resp.OK
	if c.name == "renamenx" {
		if c.keys.Get(c.args[2]) != nil {
			return resp.Int(0)
		}
		done = resp.Int(1)
	}
	if c.args[1] != c.args[2] {
		if e.paged {
			c.openEntry(e) // so that its anchor gets the new key
		}
		c.store(1, nil)
		c.store(2, e)
	}
	return done
}

// memoryUsage is MEMORY USAGE. It returns about the bytes that one copy of the key takes on disk.
func memoryUsage(c *call) resp.Value {
	for i := 3; i < len(c.args); i += 2 {
		require(c.lowerArg(i) == "samples" && i+1 < len(c.args), errSyntax)
		require(c.intArg(i+1) >= 0, errSyntax)
	}
	e := c.keys.Get(c.args[2])
	switch {
	case e == nil:
		return resp.Null
	case e.paged:
		c.openEntry(e)
		return resp.Int(len(c.args[2]) + len(e.tree.Meta) + e.tree.Weight(0, e.tree.Len()))
	}
	return resp.Int(len(c.args[2]) + e.Size())
}

// MaxTTL is the longest time that a key can have left, in milliseconds: 100 years. Later expiries are shortened to it.
const MaxTTL = 100 * 365 * 24 * 3600 * 1000

// timeForm says how a command gives a time.
type timeForm struct {
	unit     int64 // length of the unit in milliseconds
	absolute bool
}

var (
	expireForms       = map[string]timeForm{"expire": {1000, false}, "pexpire": {1, false}, "expireat": {1000, true}, "pexpireat": {1, true}}
	expiryOptionForms = map[string]timeForm{"ex": {1000, false}, "px": {1, false}, "exat": {1000, true}, "pxat": {1, true}}
)

// expiry converts a time. If the time has passed, RemainingMillis is 0.
func (c *call) expiry(n int64, form timeForm) Expiry {
	c.requireValidExpiry(n <= math.MaxInt64/form.unit && n >= math.MinInt64/form.unit)
	n *= form.unit
	if form.absolute {
		n = max(n, 0) - c.NowMillis
	} else {
		c.requireValidExpiry(n <= math.MaxInt64-c.NowMillis)
	}
	left := min(max(n, 0), MaxTTL)
	return Expiry{AtMillis: c.NowMillis + left, RemainingMillis: left, Relative: !form.absolute}
}

// positiveExpiry is expiry for argument i, which must be above 0.
func (c *call) positiveExpiry(i int, form timeForm) Expiry {
	n := c.intArg(i)
	c.requireValidExpiry(n > 0)
	return c.expiry(n, form)
}

func (c *call) requireValidExpiry(ok bool) {
	if !ok {
		panic(errorReply("ERR invalid expire time in '" + c.name + "' command"))
	}
}

// storeWithExpiry writes the first key with an expiry. If that has passed, it deletes the key.
func (c *call) storeWithExpiry(e *Entry, expiry Expiry) {
	if expiry.AtMillis != 0 && expiry.RemainingMillis == 0 {
		c.store(1, nil)
		return
	}
	e.Expiry = expiry
	c.store(1, e)
}

// updateExpiry is storeWithExpiry for a command that changes only the expiry.
func (c *call) updateExpiry(e *Entry, expiry Expiry) {
	written, paged := e.valueChanged, e.paged
	c.storeWithExpiry(e, expiry)
	e.valueChanged = written || e.paged != paged
}

func expire(c *call, form timeForm) resp.Value {
	var nx, xx, gt, lt bool
	for i := 3; i < len(c.args); i++ {
		flag := map[string]*bool{"nx": &nx, "xx": &xx, "gt": &gt, "lt": &lt}[c.lowerArg(i)]
		if flag == nil {
			return resp.Errorf("ERR Unsupported option %.128s", c.args[i])
		}
		*flag = true
	}
	require(!nx || !xx && !gt && !lt, "ERR NX and XX, GT or LT options at the same time are not compatible")
	require(!gt || !lt, "ERR GT and LT options at the same time are not compatible")
	expiry := c.expiry(c.intArg(2), form)
	e := c.keys.Get(c.args[1])
	if e == nil {
		return resp.Int(0)
	}
	// Each form is compared by the clock that it refers to.
	has, old, wanted := e.Expiry.AtMillis != 0, e.Expiry.RemainingMillis, expiry.RemainingMillis
	if form.absolute {
		old, wanted = e.Expiry.AtMillis, expiry.AtMillis
	}
	if nx && has || xx && !has || gt && (!has || wanted <= old) || lt && has && wanted >= old {
		return resp.Int(0)
	}
	c.updateExpiry(e, expiry)
	return resp.Int(1)
}

func persist(c *call) resp.Value {
	e := c.keys.Get(c.args[1])
	if e == nil || e.Expiry.AtMillis == 0 {
		return resp.Int(0)
	}
	c.updateExpiry(e, Expiry{})
	return resp.Int(1)
}

func expiryCommand(figure func(Expiry) int64) func(*call) resp.Value {
	return func(c *call) resp.Value {
		switch e := c.keys.Get(c.args[1]); {
		case e == nil:
			return resp.Int(-2)
		case e.Expiry.AtMillis == 0:
			return resp.Int(-1)
		default:
			return resp.Int(figure(e.Expiry))
		}
	}
}

// PlainTTL returns the TTL in milliseconds if a command is EXPIRE or PEXPIRE without options, and the time is to come.
func (s *Spec) PlainTTL(args []string) (int64, bool) {
	form, ok := expireForms[s.Name]
	if !ok || form.absolute || len(args) != 3 {
		return 0, false
	}
	return parseTTL(args[2], form)
}

// parseTTL converts a relative time to milliseconds. It returns false unless the result is between 1 and MaxTTL.
func parseTTL(text string, form timeForm) (int64, bool) {
	n, ok := resp.ParseInt(text)
	return n * form.unit, ok && n > 0 && n <= MaxTTL/form.unit
}
