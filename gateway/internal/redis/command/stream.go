package command

import (
	"cmp"
	"encoding/binary"
	"math"
	"strconv"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/tree"
)

// A stream is one tree. Its items are a stored format. Numbers have 8 bytes, and an ID has two numbers. GROUP and OWNER are
// names that follow their length.
//
//	key                value
//	c GROUP consumer   when the consumer was last seen
//	g group            the last delivered ID, the number of entries read
//	o GROUP OWNER ID   nothing: it says that the consumer has this pending entry
//	p GROUP ID         the time of the last delivery, the number of deliveries, the consumer
//	x ID               the entry's fields and values, as a RESP array
//
// The head has the length, the number of entries ever added, the last ID and the highest deleted ID.

// streamID is the ID of an entry.
type streamID struct{ millis, seq uint64 }

var lastPossibleID = streamID{math.MaxUint64, math.MaxUint64}

const idBytes = 16

func (id streamID) String() string {
	return strconv.FormatUint(id.millis, 10) + "-" + strconv.FormatUint(id.seq, 10)
}

func (id streamID) value() resp.Value { return resp.Bulk(id.String()) }
func (id streamID) key() string       { return packUint64s(id.millis, id.seq) }

func (id streamID) compare(other streamID) int {
	return cmp.Or(cmp.Compare(id.millis, other.millis), cmp.Compare(id.seq, other.seq))
}

func (id streamID) next() streamID {
	return ifElse(id.seq == math.MaxUint64, streamID{id.millis + 1, 0}, streamID{id.millis, id.seq + 1})
}

func (id streamID) previous() streamID {
	return ifElse(id.seq == 0, streamID{id.millis - 1, math.MaxUint64}, streamID{id.millis, id.seq - 1})
}

func packUint64s(numbers ...uint64) string {
	b := make([]byte, 0, 8*len(numbers))
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return resp.Text(b)
}

// unpackUint64 returns number i of a packed text.
func unpackUint64(text string, i int) uint64 {
	if len(text) < 8*(i+1) {
		tree.Fail(tree.ErrInvalid)
	}
	return binary.BigEndian.Uint64(resp.Bytes(text[8*i:]))
}

// idOf returns the ID with which the key of an item ends.
func idOf(item tree.Item) streamID {
	end := item.Key[max(len(item.Key)-idBytes, 0):]
	return streamID{unpackUint64(end, 0), unpackUint64(end, 1)}
}

const errStreamID = errorReply("ERR Invalid stream ID specified as stream command argument")

// parseID parses an ID whose second part may be missing.
func parseID(text string, missingSeq uint64) (id streamID, ok bool) {
	millis, seq, whole := strings.Cut(text, "-")
	var first, second error
	id.millis, first = strconv.ParseUint(millis, 10, 64)
	id.seq = missingSeq
	if whole {
		id.seq, second = strconv.ParseUint(seq, 10, 64)
	}
	return id, first == nil && second == nil
}

func (c *call) streamIDArg(i int) streamID {
	id, ok := parseID(c.args[i], 0)
	require(ok, errStreamID)
	return id
}

// streamBoundArg returns the first or the last ID of an interval.
func (c *call) streamBoundArg(i int, last bool) streamID {
	switch c.args[i] {
	case "-":
		return streamID{}
	case "+":
		return lastPossibleID
	}
	text, open := strings.CutPrefix(c.args[i], "(")
	id, ok := parseID(text, ifElse[uint64](last, math.MaxUint64, 0))
	require(ok, errStreamID)
	switch {
	case open && last:
		require(id != streamID{}, "ERR invalid end ID for the interval")
		return id.previous()
	case open:
		require(id != lastPossibleID, "ERR invalid start ID for the interval")
		return id.next()
	}
	return id
}

// stream is an opened stream. save stores its changes.
type stream struct {
	*tree.Tree
	c                    *call
	keyArg               int // position of the key in the arguments
	entry                *Entry
	length               int
	entriesAdded         int64
	lastID, maxDeletedID streamID
}

// openStream returns the stream of argument i, or nil.
func (c *call) openStream(i int) *stream {
	e := c.findEntry(i, Stream)
	if e == nil {
		return nil
	}
	meta := e.tree.Meta
	if unpackUint64(meta, 0) > uint64(e.tree.Len()) {
		tree.Fail(tree.ErrInvalid)
	}
	return &stream{
		Tree: e.tree, c: c, keyArg: i, entry: e, length: int(unpackUint64(meta, 0)), entriesAdded: int64(unpackUint64(meta, 1)),
		lastID: streamID{unpackUint64(meta, 2), unpackUint64(meta, 3)}, maxDeletedID: streamID{unpackUint64(meta, 4), unpackUint64(meta, 5)},
	}
}

// newStream returns an empty stream for argument i.
func (c *call) newStream(i int) *stream {
	e := &Entry{Type: Stream, decoded: true}
	e.setTree(tree.New(c.Host, c.PageBytes))
	return &stream{Tree: e.tree, c: c, keyArg: i, entry: e}
}

func (s *stream) save() {
	s.Meta = packUint64s(uint64(s.length), uint64(s.entriesAdded)) + s.lastID.key() + s.maxDeletedID.key()
	s.c.store(s.keyArg, s.entry)
}

const entryPrefix = "x"

// firstEntryIndex returns the position of the first entry. The entries are the last items.
func (s *stream) firstEntryIndex() int { return s.Len() - s.length }

// firstID returns the ID of the first entry, or 0-0.
func (s *stream) firstID() streamID {
	if s.length == 0 {
		return streamID{}
	}
	return idOf(s.At(s.firstEntryIndex()))
}

// idRange returns the positions of the items whose keys are a prefix and an ID from first to last.
func (s *stream) idRange(prefix string, first, last streamID) (from, to int) {
	from, to = s.firstEntryIndex(), s.Len()
	if prefix != entryPrefix || first != (streamID{}) {
		from = s.Rank(prefix + first.key())
	}
	if prefix != entryPrefix || last.compare(s.lastID) < 0 {
		to = s.Rank(prefix + last.key() + "\x00")
	}
	return from, max(from, to)
}

// prefixRange returns the positions of the items whose keys have a prefix, which begins with a letter.
func (s *stream) prefixRange(prefix string) (from, to int) {
	after := []byte(prefix)
	for after[len(after)-1] == 0xff {
		after = after[:len(after)-1]
	}
	after[len(after)-1]++
	from = s.Rank(prefix)
	return from, max(from, s.Rank(resp.Text(after)))
}

// items returns up to count items between two positions, if an answer can hold them. A count of 0 means all.
func (s *stream) items(from, to int, count int64, reverse bool) []tree.Item {
	const valuesOfItem = 6
	switch {
	case count == 0 || count >= int64(to-from):
	case reverse:
		from = to - int(count)
	default:
		to = from + int(count)
	}
	s.c.reserveAnswer(valuesOfItem*(to-from), s.Weight(from, to))
	items := make([]tree.Item, 0, to-from)
	for item := range s.Between(from, to, reverse) {
		items = append(items, item)
	}
	return items
}

// entryAnswer returns the answer for a stored entry.
func entryAnswer(item tree.Item) resp.Value {
	fields, ok := resp.ParseStrings(item.Value)
	if !ok {
		tree.Fail(tree.ErrInvalid)
	}
	return resp.Array(idOf(item).value(), resp.Bulks(fields))
}

// arrayAnswer converts each item.
func arrayAnswer[T any](items []T, convert func(T) resp.Value) resp.Value {
	out := make([]resp.Value, len(items))
	for i, item := range items {
		out[i] = convert(item)
	}
	return resp.Array(out...)
}

// findEntry returns the stored entry with an ID.
func (s *stream) findEntry(id streamID) (item tree.Item, found bool) {
	item.Key = entryPrefix + id.key()
	item.Value, found = s.Get(item.Key)
	return item, found
}
