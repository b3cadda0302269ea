package command

import (
	"math"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// This file has the commands that add, list and remove the entries of a stream.

func init() {
	define("xadd", -5, update, xadd)
	define("xtrim", -4, update, xtrim)
	define("xdel", -3, update, xdel)
	define("xsetid", -3, update, xsetID)
	define("xrange", -4, read, xrange)
	define("xrevrange", -4, read, xrange)
	define("xlen", 2, read, func(c *call) resp.Value {
		if s := c.stream(1); s != nil {
			return resp.Int(s.length)
		}
		return resp.Int(0)
	})
}

// trimming has the options of XADD and XTRIM.
type trimming struct {
	strategy     string // maxlen, minid or empty
	about        bool
	maxLen       int64
	minID        streamID
	limit        int64 // 0: none
	limited      bool
	onlyIfExists bool
}

// trimming parses the options, and returns the position after them.
func (c *call) trimming() (o trimming, i int) {
options:
	for i = 2; i < len(c.args); i++ {
		switch word, left := c.word(i), len(c.args)-1-i; {
		case (word == "maxlen" || word == "minid") && left > 0:
			require(o.strategy == "", errSyntax+", MAXLEN and MINID options at the same time are not compatible")
			i++
			o.strategy, o.about = word, left > 1 && c.args[i] == "~"
			if o.about || left > 1 && c.args[i] == "=" {
				i++
			}
			if word == "minid" {
				o.minID = c.id(i)
				continue
			}
			o.maxLen = c.integer(i)
			require(o.maxLen >= 0, "ERR The MAXLEN argument must be >= 0.")
		case word == "limit" && left > 0:
			i++
			o.limit, o.limited = c.integer(i), true
			require(o.limit >= 0, "ERR The LIMIT argument must be >= 0.")
		case c.name == "xtrim":
			panic(errSyntax)
		case word == "nomkstream":
			o.onlyIfExists = true
		default:
			c.wantedID(i)
			break options
		}
	}
	require(o.limit == 0 || o.strategy != "", errSyntax+", LIMIT cannot be used without specifying a trimming strategy")
	require(c.name == "xadd" || o.strategy != "", errSyntax+", XTRIM must be called with a trimming strategy")
	require(!o.limited || o.about, errSyntax+", LIMIT cannot be used without the special ~ option")
	return o, i
}

// trim removes the oldest entries, and returns their number. With ~, Redis removes whole blocks of 100 entries or 4 KiB. Kring
// does the same, so that most XADDs change only the end of the stream.
func (s *stream) trim(o trimming) int {
	const blockEntries, blockBytes, defaultLimit = 100, 4096, 10_000
	start, n := s.start(), 0
	switch o.strategy {
	case "maxlen":
		n = int(max(int64(s.length)-o.maxLen, 0))
	case "minid":
		n = max(s.Rank(entries+o.minID.key())-start, 0)
	}
	if o.about && n > 0 {
		limit := pick(o.limited, o.limit, defaultLimit)
		n = int(pick(limit > 0, min(int64(n), limit), int64(n)))
		if n < s.length { // the stored form of an entry has about 40 bytes more than in Redis
			each := max(s.Weight(0, s.Len())/s.Len()-40, 1)
			block := min(blockEntries, blockBytes/each+1)
			n = max(n-int(uint64(s.added-int64(s.length-n))%uint64(block)), 0)
		}
	}
	s.Remove(start, start+n)
	s.length -= n
	return n
}

// wantedID parses the ID of XADD. free is the number of its parts that Kring chooses.
func (c *call) wantedID(i int) (id streamID, free int) {
	if c.args[i] == "*" {
		return streamID{millis: uint64(c.Now)}, 2
	}
	millis, anySeq := strings.CutSuffix(c.args[i], "-*")
	id, ok := parseID(pick(anySeq, millis+"-0", millis), 0)
	require(ok, errStreamID)
	return id, pick(anySeq, 1, 0)
}

func xadd(c *call) resp.Value {
	o, i := c.trimming()
	fields := c.args[min(i+1, len(c.args)):]
	c.requireArity(len(fields) >= 2 && len(fields)%2 == 0)
	id, free := c.wantedID(i)
	require(free > 0 || id != streamID{}, "ERR The ID specified in XADD must be greater than 0-0")
	s := c.stream(1)
	if s == nil && o.onlyIfExists {
		return resp.Null
	}
	if s == nil {
		s = c.newStream(1)
	}
	require(s.last != lastPossibleID, "ERR The stream has exhausted the last possible ID, unable to add more items")
	if free == 2 && id.millis <= s.last.millis || free == 1 && id.millis == s.last.millis && s.last.seq < math.MaxUint64 {
		id = s.last.next()
	}
	require(id.compare(s.last) > 0, "ERR The ID specified in XADD is equal or smaller than the target stream top item")
	size := len(resp.AppendHeader(nil, '*', int64(len(fields)))) + sizeOf(fields)
	c.requireElement(size)
	s.Put(entries+id.key(), resp.Text(resp.AppendStrings(c.buffer(size)[:0], fields)))
	s.length, s.added, s.last = s.length+1, s.added+1, id
	s.trim(o)
	s.save()
	return id.value()
}

func xtrim(c *call) resp.Value {
	o, _ := c.trimming()
	s := c.stream(1)
	if s == nil {
		return resp.Int(0)
	}
	n := s.trim(o)
	if n > 0 {
		s.save()
	}
	return resp.Int(n)
}

// ids parses all arguments from i on.
func (c *call) ids(i int) []streamID {
	ids := make([]streamID, len(c.args)-i)
	for j := range ids {
		ids[j] = c.id(i + j)
	}
	return ids
}

func xdel(c *call) resp.Value {
	s, deleted := c.stream(1), 0
	if s == nil {
		return resp.Int(0)
	}
	for _, id := range c.ids(2) {
		if s.Delete(entries + id.key()) {
			deleted++
			s.deleted = pick(id.compare(s.deleted) > 0, id, s.deleted)
		}
	}
	if deleted > 0 {
		s.length -= deleted
		s.save()
	}
	return resp.Int(deleted)
}

func xsetID(c *call) resp.Value {
	const smaller = refusal("ERR The ID specified in XSETID is smaller than ")
	id, added, deleted := c.id(2), int64(-1), streamID{}
	for i := 3; i < len(c.args); i += 2 {
		require(i+1 < len(c.args), errSyntax)
		switch c.word(i) {
		case "entriesadded":
			added = c.integer(i + 1)
			require(added >= 0, "ERR entries_added must be positive")
		case "maxdeletedid":
			deleted = c.id(i + 1)
			require(id.compare(deleted) >= 0, smaller+"the provided max_deleted_entry_id")
		default:
			panic(errSyntax)
		}
	}
	s := c.stream(1)
	require(s != nil, errNoSuchKey)
	require(s.length == 0 || id.compare(idOf(s.At(s.Len()-1))) >= 0, smaller+"the target stream top item")
	require(added < 0 || added >= int64(s.length), "ERR The entries_added specified in XSETID is smaller than the target stream length")
	s.last, s.added, s.deleted = id, pick(added < 0, s.added, added), pick(deleted == streamID{}, s.deleted, deleted)
	s.save()
	return resp.OK
}

func xrange(c *call) resp.Value {
	reverse := c.name == "xrevrange"
	first, last, count := c.bound(pick(reverse, 3, 2), false), c.bound(pick(reverse, 2, 3), true), int64(-1)
	for i := 4; i < len(c.args); i += 2 {
		require(c.word(i) == "count" && i+1 < len(c.args), errSyntax)
		count = max(c.integer(i+1), 0)
	}
	s := c.stream(1)
	switch {
	case s == nil:
		return resp.Array()
	case count == 0:
		return resp.NullArray
	}
	from, to := s.interval(entries, first, last)
	return answerWith(s.items(from, to, max(count, 0), reverse), entryOf)
}
