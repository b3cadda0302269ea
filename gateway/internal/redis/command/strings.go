package command

import (
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

func init() {
	define("get", 2, readAccess, func(c *call) resp.Value { return stringAnswer(c.findEntry(1, String)) })
	define("set", -3, Writes, set).accessOf = setAccess
	define("setnx", 3, ReadsMeta|Writes, setIfAbsent)
	define("setex", 4, Writes, setExpiring(expiryOptionForms["ex"]))
	define("psetex", 4, Writes, setExpiring(expiryOptionForms["px"]))
	define("getset", 3, updateAccess, getSet)
	define("getdel", 2, updateAccess, getDel)
	define("getex", -2, updateAccess, getEx)
	define("mget", -2, readAccess, mget).withLastKey(-1)
	define("mset", -3, Writes, mset).withLastKey(-1).KeyStep = 2
	define("msetnx", -3, ReadsMeta|Writes, setIfAbsent).withLastKey(-1).KeyStep = 2
	define("append", 3, updateAccess, appendText)
	define("strlen", 2, readAccess, func(c *call) resp.Value { return resp.Int(len(c.stringOrEmpty().text)) })
	define("getrange", 4, readAccess, getRange)
	define("substr", 4, readAccess, getRange)
	define("setrange", 4, updateAccess, setRange)
	define("incr", 2, updateAccess, incr)
	define("decr", 2, updateAccess, incr)
	define("incrby", 3, updateAccess, incr)
	define("decrby", 3, updateAccess, incr)
	define("incrbyfloat", 3, updateAccess, incrByFloat)
}

func stringAnswer(e *Entry) resp.Value {
	if e == nil || e.Type != String {
		return resp.Null
	}
	return resp.Bulk(e.text)
}

// stringOrEmpty returns the string of the first key. For an absent key, it returns a new and empty one.
func (c *call) stringOrEmpty() *Entry {
	if e := c.findEntry(1, String); e != nil {
		return e
	}
	return &Entry{}
}

func setAccess(args []string, _ int) Access {
	access := Writes
	for _, option := range args[3:] {
		switch strings.ToLower(option) {
		case "get":
			access |= updateAccess
		case "nx", "xx", "keepttl":
			access |= ReadsMeta
		}
	}
	return access
}

// setOptions are the options of SET and GETEX.
type setOptions struct {
	condition    string // nx, xx or empty
	get          bool
	expiryOption string // ex, px, exat, pxat, keepttl, persist or empty
	expiryArg    int    // the position of expiryOption's time; 0: it has none
}

func (c *call) parseSetOptions(from int) (o setOptions) {
	isSet := c.name == "set"
	for i := from; i < len(c.args); i++ {
		word := c.lowerArg(i)
		_, timed := expiryOptionForms[word]
		switch {
		case isSet && (word == "nx" || word == "xx"):
			require(o.condition == "" || o.condition == word, errSyntax)
			o.condition = word
		case isSet && word == "get":
			o.get = true
		case timed && i+1 < len(c.args), isSet && word == "keepttl", !isSet && word == "persist":
			require(o.expiryOption == "" || o.expiryOption == word, errSyntax)
			o.expiryOption = word
			if timed {
				i++
				o.expiryArg = i
			}
		default:
			panic(errSyntax)
		}
	}
	return o
}

func (c *call) expiryOption(o setOptions) Expiry {
	if o.expiryArg == 0 {
		return Expiry{}
	}
	return c.positiveExpiry(o.expiryArg, expiryOptionForms[o.expiryOption])
}

func set(c *call) resp.Value {
	o := c.parseSetOptions(3)
	expiry := c.expiryOption(o)
	done, refused := resp.OK, resp.Null
	if o.get {
		done = stringAnswer(c.findEntry(1, String))
		refused = done
	}
	if o.condition != "" && (c.keys.Get(c.args[1]) == nil) != (o.condition == "nx") {
		return refused
	}
	if o.expiryOption == "keepttl" {
		if old := c.keys.Get(c.args[1]); old != nil {
			expiry = old.Expiry
		}
	}
	c.storeWithExpiry(&Entry{text: c.args[2]}, expiry)
	return done
}

// ConditionalSet is a command that stores a string depending only on whether its key exists.
type ConditionalSet struct {
	Value           string
	IfExists        bool       // false: the key must be absent
	TTLMillis       int64      // 0: none
	Stored, Refused resp.Value // the two possible answers
}

// ConditionalSet recognizes a valid SETNX, and a valid SET with NX or XX whose only other option is EX or PX.
func (s *Spec) ConditionalSet(args []string) (set ConditionalSet, ok bool) {
	if s.Name == "setnx" {
		return ConditionalSet{Value: args[2], Stored: resp.Int(1), Refused: resp.Int(0)}, true
	}
	if s.Name != "set" {
		return set, false
	}
	set = ConditionalSet{Value: args[2], Stored: resp.OK, Refused: resp.Null}
	for i := 3; i < len(args); i++ {
		switch word := strings.ToLower(args[i]); {
		case (word == "nx" || word == "xx") && !ok:
			set.IfExists, ok = word == "xx", true
		case (word == "ex" || word == "px") && set.TTLMillis == 0 && i+1 < len(args):
			i++
			var valid bool
			if set.TTLMillis, valid = parseTTL(args[i], expiryOptionForms[word]); !valid {
				return set, false
			}
		default:
			return set, false
		}
	}
	return set, ok
}

func setExpiring(form timeForm) func(*call) resp.Value {
	return func(c *call) resp.Value {
		c.storeWithExpiry(&Entry{text: c.args[3]}, c.positiveExpiry(2, form))
		return resp.OK
	}
}

func getSet(c *call) resp.Value {
	old := stringAnswer(c.findEntry(1, String))
	c.store(1, &Entry{text: c.args[2]})
	return old
}

func getDel(c *call) resp.Value {
	e := c.findEntry(1, String)
	c.storeIf(e != nil, 1, nil)
	return stringAnswer(e)
}

func getEx(c *call) resp.Value {
	o := c.parseSetOptions(2)
	e := c.findEntry(1, String)
	if e != nil && (o.expiryArg != 0 || o.expiryOption == "persist" && e.Expiry.AtMillis != 0) {
		c.updateExpiry(e, c.expiryOption(o))
	}
	return stringAnswer(e)
}

func mget(c *call) resp.Value {
	values := make([]resp.Value, len(c.args)-1)
	for i, key := range c.args[1:] {
		values[i] = stringAnswer(c.keys.Get(key))
	}
	return resp.Array(values...)
}

func mset(c *call) resp.Value {
	c.requireArity(len(c.args)%2 == 1)
	for i := 1; i < len(c.args); i += 2 {
		c.store(i, &Entry{text: c.args[i+1]})
	}
	return resp.OK
}

func setIfAbsent(c *call) resp.Value {
	c.requireArity(len(c.args)%2 == 1)
	for i := 1; i < len(c.args); i += 2 {
		if c.keys.Get(c.args[i]) != nil {
			return resp.Int(0)
		}
	}
	mset(c)
	return resp.Int(1)
}

func (c *call) storeText(e *Entry, text string) {
	e.text = text
	c.store(1, e)
}

func appendText(c *call) resp.Value {
	e := c.stringOrEmpty()
	c.reserveValue(len(e.text) + len(c.args[2]))
	c.storeText(e, e.text+c.args[2])
	return resp.Int(len(e.text))
}

func getRange(c *call) resp.Value {
	start, stop := c.intArg(2), c.intArg(3)
	text := c.stringOrEmpty().text
	if start < 0 && stop < 0 && start > stop {
		return resp.Bulk("")
	}
	if stop < -int64(len(text)) {
		stop = 0 // LRANGE differs here
	}
	from, to := sliceBounds(start, stop, len(text))
	return resp.Bulk(text[from:to])
}

func setRange(c *call) resp.Value {
	offset, part := c.intArg(2), c.args[3]
	require(offset >= 0, "ERR offset is out of range")
	e := c.stringOrEmpty()
	if part == "" {
		return resp.Int(len(e.text))
	}
	if offset > int64(c.MaxValueBytes-len(part)) {
		panic(errorReply(fmt.Sprintf("LIMIT string exceeds maximum allowed size of %d bytes (--max-value-bytes)", c.MaxValueBytes)))
	}
	b := c.allocValue(max(len(e.text), int(offset)+len(part)))
	copy(b, e.text)
	copy(b[offset:], part)
	c.storeText(e, resp.Text(b))
	return resp.Int(len(b))
}

// IncrementDelta returns what a valid INCR, DECR, INCRBY or DECRBY adds.
func (s *Spec) IncrementDelta(args []string) (int64, bool) {
	switch s.Name {
	case "incr":
		return 1, true
	case "decr":
		return -1, true
	case "incrby":
		return resp.ParseInt(args[2])
	case "decrby":
		n, ok := resp.ParseInt(args[2])
		return -n, ok && n != math.MinInt64
	}
	return 0, false
}

func incr(c *call) resp.Value {
	delta, ok := specs[c.name].IncrementDelta(c.args)
	if !ok {
		c.intArg(2)
		panic(errorReply("ERR decrement would overflow"))
	}
	var n int64
	if e := c.findEntry(1, String); e != nil {
		n, ok = resp.ParseInt(e.text)
		require(ok, errNotInt)
	}
	n = addInts(n, delta)
	c.storeText(c.stringOrEmpty(), strconv.FormatInt(n, 10))
	return resp.Int(n)
}

func incrByFloat(c *call) resp.Value {
	old := new(big.Float)
	if e := c.findEntry(1, String); e != nil {
		old = parseLongDouble(e.text, errNotFloat)
	}
	sum := addLongDoubles(old, parseLongDouble(c.args[2], errNotFloat))
	c.storeText(c.stringOrEmpty(), sum)
	return resp.Bulk(sum)
}
