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
	define("get", 2, read, func(c *call) resp.Value { return textOf(c.find(1, String)) })
	define("set", -3, Writes, set).accessOf = setAccess
	define("setnx", 3, Looks|Writes, setIfAbsent)
	define("setex", 4, Writes, setExpiring(optionForms["ex"]))
	define("psetex", 4, Writes, setExpiring(optionForms["px"]))
	define("getset", 3, update, getSet)
	define("getdel", 2, update, getDel)
	define("getex", -2, update, getEx)
	define("mget", -2, read, mget).upTo(-1)
	define("mset", -3, Writes, mset).upTo(-1).Step = 2
	define("msetnx", -3, Looks|Writes, setIfAbsent).upTo(-1).Step = 2
	define("append", 3, update, appendText)
	define("strlen", 2, read, func(c *call) resp.Value { return resp.Int(len(c.text().text)) })
	define("getrange", 4, read, getRange)
	define("substr", 4, read, getRange)
	define("setrange", 4, update, setRange)
	define("incr", 2, update, incr)
	define("decr", 2, update, incr)
	define("incrby", 3, update, incr)
	define("decrby", 3, update, incr)
	define("incrbyfloat", 3, update, incrByFloat)
}

func textOf(e *Entry) resp.Value {
	if e == nil || e.Type != String {
		return resp.Null
	}
	return resp.Bulk(e.text)
}

// text returns the string of the first key. For an absent key, it returns a new and empty one.
func (c *call) text() *Entry {
	if e := c.find(1, String); e != nil {
		return e
	}
	return &Entry{}
}

func setAccess(args []string, _ int) Access {
	access := Writes
	for _, option := range args[3:] {
		switch strings.ToLower(option) {
		case "get":
			access |= update
		case "nx", "xx", "keepttl":
			access |= Looks
		}
	}
	return access
}

// textOptions are the options of SET and GETEX.
type textOptions struct {
	condition string // nx, xx or empty
	get       bool
	ending    string // ex, px, exat, pxat, keepttl, persist or empty
	time      int    // the position of ending's time; 0: it has none
}

func (c *call) textOptions(from int) (o textOptions) {
	isSet := c.name == "set"
	for i := from; i < len(c.args); i++ {
		word := c.word(i)
		_, timed := optionForms[word]
		switch {
		case isSet && (word == "nx" || word == "xx"):
			require(o.condition == "" || o.condition == word, errSyntax)
			o.condition = word
		case isSet && word == "get":
			o.get = true
		case timed && i+1 < len(c.args), isSet && word == "keepttl", !isSet && word == "persist":
			require(o.ending == "" || o.ending == word, errSyntax)
			o.ending = word
			if timed {
				i++
				o.time = i
			}
		default:
			panic(errSyntax)
		}
	}
	return o
}

func (c *call) expiryOption(o textOptions) Expiry {
	if o.time == 0 {
		return Expiry{}
	}
	return c.positiveExpiry(o.time, optionForms[o.ending])
}

func set(c *call) resp.Value {
	o := c.textOptions(3)
	expiry := c.expiryOption(o)
	done, refused := resp.OK, resp.Null
	if o.get {
		done = textOf(c.find(1, String))
		refused = done
	}
	if o.condition != "" && (c.keys.Get(c.args[1]) == nil) != (o.condition == "nx") {
		return refused
	}
	if o.ending == "keepttl" {
		if old := c.keys.Get(c.args[1]); old != nil {
			expiry = old.Expiry
		}
	}
	c.storeUntil(&Entry{text: c.args[2]}, expiry)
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
			if set.TTLMillis, valid = parseTTL(args[i], optionForms[word]); !valid {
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
		c.storeUntil(&Entry{text: c.args[3]}, c.positiveExpiry(2, form))
		return resp.OK
	}
}

func getSet(c *call) resp.Value {
	old := textOf(c.find(1, String))
	c.store(1, &Entry{text: c.args[2]})
	return old
}

func getDel(c *call) resp.Value {
	e := c.find(1, String)
	c.storeIf(e != nil, 1, nil)
	return textOf(e)
}

func getEx(c *call) resp.Value {
	o := c.textOptions(2)
	e := c.find(1, String)
	if e != nil && (o.time != 0 || o.ending == "persist" && e.Expiry.At != 0) {
		c.renew(e, c.expiryOption(o))
	}
	return textOf(e)
}

func mget(c *call) resp.Value {
	values := make([]resp.Value, len(c.args)-1)
	for i, key := range c.args[1:] {
		values[i] = textOf(c.keys.Get(key))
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
	e := c.text()
	c.room(len(e.text) + len(c.args[2]))
	c.storeText(e, e.text+c.args[2])
	return resp.Int(len(e.text))
}

func getRange(c *call) resp.Value {
	start, stop := c.integer(2), c.integer(3)
	text := c.text().text
	if start < 0 && stop < 0 && start > stop {
		return resp.Bulk("")
	}
	if stop < -int64(len(text)) {
		stop = 0 // unlike in LRANGE
	}
	from, to := span(start, stop, len(text))
	return resp.Bulk(text[from:to])
}

func setRange(c *call) resp.Value {
	offset, part := c.integer(2), c.args[3]
	require(offset >= 0, "ERR offset is out of range")
	e := c.text()
	if part == "" {
		return resp.Int(len(e.text))
	}
	if offset > int64(c.MaxValue-len(part)) {
		panic(refusal(fmt.Sprintf("LIMIT string exceeds maximum allowed size of %d bytes (--max-value-bytes)", c.MaxValue)))
	}
	b := c.buffer(max(len(e.text), int(offset)+len(part)))
	copy(b, e.text)
	copy(b[offset:], part)
	c.storeText(e, resp.Text(b))
	return resp.Int(len(b))
}

// Increment returns what a valid INCR, DECR, INCRBY or DECRBY adds.
func (s *Spec) Increment(args []string) (int64, bool) {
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
	delta, ok := specs[c.name].Increment(c.args)
	if !ok {
		c.integer(2)
		panic(refusal("ERR decrement would overflow"))
	}
	var n int64
	if e := c.find(1, String); e != nil {
		n, ok = resp.ParseInt(e.text)
		require(ok, errNotInt)
	}
	n = addInts(n, delta)
	c.storeText(c.text(), strconv.FormatInt(n, 10))
	return resp.Int(n)
}

func incrByFloat(c *call) resp.Value {
	old := new(big.Float)
	if e := c.find(1, String); e != nil {
		old = parseLong(e.text, errNotFloat)
	}
	sum := addLongs(old, parseLong(c.args[2], errNotFloat))
	c.storeText(c.text(), sum)
	return resp.Bulk(sum)
}
