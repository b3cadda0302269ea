package command

import (
	"math"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// This file has the commands that add, list and remove the entries of a stream.

func init() {
	define("xadd", -5, updateAccess, xadd)
	define("xtrim", -4, updateAccess, xtrim)
	define("xdel", -3, updateAccess, xdel)
	define("xsetid", -3, updateAccess, xsetID)
	define("xrange", -4, readAccess, xrange)
	define("xrevrange", -4, readAccess, xrange)
	define("xlen", 2, readAccess, func(c *call) resp.Value {
		if s := c.openStream(1); s != nil {
			return resp.Int(s.length)
		}
		return resp.Int(0)
	})
}

// trimOptions has the options of XADD and XTRIM.
type trimOptions struct {
	strategy     string // maxlen, minid or empty
	approximate  bool
	maxLen       int64
	minID        streamID
	limit        int64 // 0: none
	hasLimit     bool
	onlyIfExists bool
}

// parseTrimOptions parses the options, and returns the position after them.
func (c *call) parseTrimOptions() (o trimOptions, i int) {
options:
	for i = 2; i < len(c.args); i++ {
		switch word, left := c.lowerArg(i), len(c.args)-1-i; {
		case (word == "maxlen" || word == "minid") && left > 0:
			require(o.strategy == "", errSyntax+", MAXLEN and MINID options at the same time are not compatible")
			i++
			o.strategy, o.approximate = word, left > 1 && c.args[i] == "~"
			if o.approximate || left > 1 && c.args[i] == "=" {
				i++
			}
			if word == "minid" {
				o.minID = c.streamIDArg(i)
				continue
			}
			o.maxLen = c.intArg(i)
			require(o.maxLen >= 0, "ERR The MAXLEN argument must be >= 0.")
		case word == "limit" && left > 0:
			i++
			o.limit, o.hasLimit = c.intArg(i), true
			require(o.limit >= 0, "ERR The LIMIT argument must be >= 0.")
		case c.name == "xtrim":
			panic(errSyntax)
		case word == "nomkstream":
			o.onlyIfExists = true
		default:
			c.parseAddID(i)
			break options
		}
	}
	require(o.limit == 0 || o.strategy != "", errSyntax+", LIMIT cannot be used without specifying a trimming strategy")
	require(c.name == "xadd" || o.strategy != "", errSyntax+", XTRIM must be called with a trimming strategy")
	require(!o.hasLimit || o.approximate, errSyntax+", LIMIT cannot be used without the special ~ option")
	return o, i
}

// trim removes the oldest entries, and returns their number. With ~, Redis removes whole blocks of 100 entries or 4 KiB. Kring
// does the same, so that most XADDs change only the end of the stream.
func (s *stream) trim(o trimOptions) int {
	const blockEntries, blockBytes, defaultLimit = 100, 4096, 10_000
	start, n := s.firstEntryIndex(), 0
	switch o.strategy {
	case "maxlen":
		n = int(max(int64(s.length)-o.maxLen, 0))
	case "minid":
		n = max(s.Rank(entryPrefix+o.minID.key())-start, 0)
	}
	if o.approximate && n > 0 {
		limit := ifElse(o.hasLimit, o.limit, defaultLimit)
		n = int(ifElse(limit > 0, min(int64(n), limit), int64(n)))
		if n < s.length { // the stored form of an entry has about 40 bytes more than in Redis
			each := max(s.Weight(0, s.Len())/s.Len()-40, 1)
			block := min(blockEntries, blockBytes/each+1)
			n = max(n-int(uint64(s.entriesAdded-int64(s.length-n))%uint64(block)), 0)
		}
	}
	s.Remove(start, start+n)
	s.length -= n
	return n
}

// parseAddID parses the ID of XADD. free is the number of its parts that Kring chooses.
func (c *call) parseAddID(i int) (id streamID, free int) {
	if c.args[i] == "*" {
		return streamID{millis: uint64(c.NowMillis)}, 2
	}
	millis, anySeq := strings.CutSuffix(c.args[i], "-*")
	id, ok := parseID(ifElse(anySeq, millis+"-0", millis), 0)
	require(ok, errStreamID)
	return id, ifElse(anySeq, 1, 0)
}

func xadd(c *call) resp.Value {
	o, i := c.parseTrimOptions()
	fields := c.args[min(i+1, len(c.args)):]
	c.requireArity(len(fields) >= 2 && len(fields)%2 == 0)
	id, free := c.parseAddID(i)
	require(free > 0 || id != streamID{}, "ERR The ID specified in XADD must be greater than 0-0")
	s := c.openStream(1)
	if s == nil && o.onlyIfExists {
		return resp.Null
	}
	if s == nil {
		s = c.newStream(1)
	}
	require(s.lastID != lastPossibleID, "ERR The stream has exhausted the last possible ID, unable to add more items")
	if free == 2 && id.millis <= s.lastID.millis || free == 1 && id.millis == s.lastID.millis && s.lastID.seq < math.MaxUint64 {
		id = s.lastID.next()
	}
	require(id.compare(s.lastID) > 0, "ERR The ID specified in XADD is equal or smaller than the target stream top item")
	size := len(resp.AppendHeader(nil, '*', int64(len(fields)))) + encodedSize(fields)
	c.requireElementSize(size)
	s.Put(entryPrefix+id.key(), resp.Text(resp.AppendStrings(c.allocValue(size)[:0], fields)))
	s.length, s.entriesAdded, s.lastID = s.length+1, s.entriesAdded+1, id
	s.trim(o)
	s.save()
	return id.value()
}

func xtrim(c *call) resp.Value {
	o, _ := c.parseTrimOptions()
	s := c.openStream(1)
	if s == nil {
		return resp.Int(0)
	}
	n := s.trim(o)
	if n > 0 {
		s.save()
	}
	return resp.Int(n)
}

// streamIDArgs parses all arguments from i on.
func (c *call) streamIDArgs(i int) []streamID {
	ids := make([]streamID, len(c.args)-i)
	for j := range ids {
		ids[j] = c.streamIDArg(i + j)
	}
	return ids
}

func xdel(c *call) resp.Value {
	s, deleted := c.openStream(1), 0
	if s == nil {
		return resp.Int(0)
	}
	for _, id := range c.streamIDArgs(2) {
		if s.Delete(entryPrefix + id.key()) {
			deleted++
			s.maxDeletedID = ifElse(id.compare(s.maxDeletedID) > 0, id, s.maxDeletedID)
		}
	}
	if deleted > 0 {
		s.length -= deleted
		s.save()
	}
	return resp.Int(deleted)
}

func xsetID(c *call) resp.Value {
	const smaller = errorReply("ERR The ID specified in XSETID is smaller than ")
	id, added, deleted := c.streamIDArg(2), int64(-1), streamID{}
	for i := 3; i < len(c.args); i += 2 {
		require(i+1 < len(c.args), errSyntax)
		switch c.lowerArg(i) {
		case "entriesadded":
			added = c.intArg(i + 1)
			require(added >= 0, "ERR entries_added must be positive")
		case "maxdeletedid":
			deleted = c.streamIDArg(i + 1)
			require(id.compare(deleted) >= 0, smaller+"the provided max_deleted_entry_id")
		default:
			panic(errSyntax)
		}
	}
	s := c.openStream(1)
	require(s != nil, errNoSuchKey)
	require(s.length == 0 || id.compare(idOf(s.At(s.Len()-1))) >= 0, smaller+"the target stream top item")
	require(added < 0 || added >= int64(s.length), "ERR The entries_added specified in XSETID is smaller than the target stream length")
	s.lastID, s.entriesAdded, s.maxDeletedID = id, ifElse(added < 0, s.entriesAdded, added), ifElse(deleted == streamID{}, s.maxDeletedID, deleted)
	s.save()
	return resp.OK
}

func xrange(c *call) resp.Value {
	reverse := c.name == "xrevrange"
	first, last, count := c.streamBoundArg(ifElse(reverse, 3, 2), false), c.streamBoundArg(ifElse(reverse, 2, 3), true), int64(-1)
	for i := 4; i < len(c.args); i += 2 {
		require(c.lowerArg(i) == "count" && i+1 < len(c.args), errSyntax)
		count = max(c.intArg(i+1), 0)
	}
	s := c.openStream(1)
	switch {
	case s == nil:
		return resp.Array()
	case count == 0:
		return resp.NullArray
	}
	from, to := s.idRange(entryPrefix, first, last)
	return arrayAnswer(s.items(from, to, max(count, 0), reverse), entryAnswer)
}
