package command

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/tree"
)

// This file has XREAD and XREADGROUP.

func init() {
	for _, s := range []*Spec{define("xread", -4, readAccess, xread), define("xreadgroup", -7, updateAccess, xread)} {
		s.LastKey, s.MovableKeys, s.Blocks = -1, true, true
		s.accessOf = func(args []string, i int) Access {
			first, _ := firstStreamArg(args)
			return ifElse(i >= first && i < first+(len(args)-first)/2, s.access, 0)
		}
	}
}

// maxReadOptions bounds the search for STREAMS, which runs for each argument.
const maxReadOptions = 32

// firstStreamArg returns the position after STREAMS, and whether BLOCK precedes it.
func firstStreamArg(args []string) (first int, blocks bool) {
	for i := 1; i < min(len(args), maxReadOptions); i++ {
		switch word := strings.ToLower(args[i]); word {
		case "streams":
			return i + 1, blocks
		case "count", "block":
			i, blocks = i+1, blocks || word == "block"
		case "group":
			i += 2
		}
	}
	return len(args), blocks
}

// ReadsWithBlock reports whether a command is XREAD or XREADGROUP with the option BLOCK.
func ReadsWithBlock(name string, args []string) bool {
	if !strings.HasPrefix(name, "xread") {
		return false
	}
	_, blocks := firstStreamArg(args)
	return blocks
}

type readOptions struct {
	count                    int64
	blocks                   bool
	timeout                  time.Duration
	grouped, noAck           bool
	group, consumer          string
	firstKeyArg, streamCount int // the position and the number of the keys
}

func (c *call) readOptions() (o readOptions) {
	only := func(option string) {
		require(c.name == "xreadgroup", errorReply("ERR The "+option+" option is only supported by XREADGROUP. You called XREAD instead."))
	}
	for i := 1; o.firstKeyArg == 0; i++ {
		require(i < min(len(c.args), maxReadOptions), errSyntax)
		switch word, left := c.lowerArg(i), len(c.args)-1-i; {
		case word == "block" && left > 0:
			i++
			millis := c.intArgOrFail(i, "ERR timeout is not an integer or out of range")
			require(millis >= 0, "ERR timeout is negative")
			o.blocks, o.timeout = true, time.Duration(min(millis, MaxTTL))*time.Millisecond
		case word == "count" && left > 0:
			i++
			o.count = max(c.intArg(i), 0)
		case word == "streams" && left > 0:
			require(left%2 == 0, errorReply("ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified."))
			o.firstKeyArg, o.streamCount = i+1, left/2
		case word == "group" && left > 1:
			only("GROUP")
			o.grouped, o.group, o.consumer = true, c.args[i+1], c.args[i+2]
			c.requireNameLength(o.consumer)
			i += 2
		case word == "noack":
			only("NOACK")
			o.noAck = true
		default:
			panic(errSyntax)
		}
	}
	require(o.grouped || c.name == "xread", "ERR Missing GROUP option for XREADGROUP")
	return o
}

// readSource is one stream of a read.
type readSource struct {
	keyArg  int
	afterID streamID
	onlyNew bool // the ID is >
}

// parseReadSource checks key i of a read, and its ID.
func (c *call) parseReadSource(o *readOptions, i int) readSource {
	s, id := c.openStream(i), c.args[i+o.streamCount]
	if o.grouped && s.group(o.group) == nil {
		panic(errorReply("NOGROUP No such key '" + c.args[i] + "' or consumer group '" + o.group + "' in XREADGROUP with GROUP option"))
	}
	switch id {
	case "$":
		require(!o.grouped, "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by "+
			"specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.")
		return readSource{keyArg: i, afterID: cmp.Or(s, &stream{}).lastID}
	case ">":
		require(o.grouped, "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")
		return readSource{keyArg: i, onlyNew: true}
	}
	return readSource{keyArg: i, afterID: c.streamIDArg(i + o.streamCount)}
}

// readySource is parseReadSource for a read that waits. It returns nothing for another key than the one that has
// changed.
func (c *call) readySource(o *readOptions, i int) []readSource {
	if c.args[i] != *c.readyKey {
		return nil
	}
	if e := c.keys.Get(c.args[i]); e == nil || e.Type != Stream {
		require(!o.grouped, "UNBLOCKED the stream key no longer exists")
		return nil
	}
	require(!o.grouped || c.openStream(i).group(o.group) != nil, "NOGROUP the consumer group this client was blocked on no longer exists")
	return []readSource{c.parseReadSource(o, i)}
}

func xread(c *call) resp.Value {
	const countAfterWait = 1000
	o := c.readOptions()
	var sources []readSource
	for i := o.firstKeyArg; i < o.firstKeyArg+o.streamCount; i++ {
		if c.readyKey == nil {
			sources = append(sources, c.parseReadSource(&o, i))
		} else if sources == nil {
			sources, o.count = c.readySource(&o, i), cmp.Or(o.count, countAfterWait)
		}
	}
	if items := c.readSources(&o, sources); len(items) > 0 {
		return resp.Value{Kind: resp.KindTable, Items: items}
	}
	if !o.blocks {
		return resp.NullArray
	}
	c.blockOnKeys(o.timeout, o.firstKeyArg, o.firstKeyArg+o.streamCount)
	w := c.result.Wait
	w.Args, w.EndsOnDelete = slices.Clone(c.args), o.grouped
	for _, from := range sources {
		if !from.onlyNew {
			w.Args[from.keyArg+o.streamCount] = from.afterID.String() // $ means the last ID of now
		}
	}
	return resp.NullArray
}

// readSources returns keys and their entries in turns.
func (c *call) readSources(o *readOptions, sources []readSource) (items []resp.Value) {
	for _, from := range sources {
		s := c.openStream(from.keyArg)
		if s == nil {
			continue
		}
		var found resp.Value
		switch {
		case !o.grouped:
			found = arrayAnswer(s.entriesAfter(from.afterID, o.count), entryAnswer)
		case from.onlyNew:
			found = s.group(o.group).deliverNew(o)
		default:
			found = s.group(o.group).redeliverPending(o, from.afterID)
		}
		if len(found.Items) > 0 || o.grouped && !from.onlyNew {
			items, c.treeChanged = append(items, resp.Bulk(c.args[from.keyArg]), found), o.grouped
		}
	}
	return items
}

// entriesAfter returns up to count entries after an ID.
func (s *stream) entriesAfter(id streamID, count int64) []tree.Item {
	if id.compare(s.lastID) >= 0 {
		return nil
	}
	from, to := s.idRange(entryPrefix, id.next(), lastPossibleID)
	return s.items(from, to, count, false)
}

// deliverNew gives a consumer the entries that its group has not read. If there are none, it changes nothing.
func (g *consumerGroup) deliverNew(o *readOptions) resp.Value {
	items := g.entriesAfter(g.lastDeliveredID, o.count)
	if len(items) == 0 {
		return resp.Array()
	}
	g.touchConsumer(o.consumer)
	for _, item := range items {
		id := idOf(item)
		switch {
		case g.entriesRead != unknownCount && !g.hasGapFrom(id):
			g.entriesRead++
		case g.entriesAdded > 0:
			g.entriesRead = g.addedUpTo(id)
		}
		g.lastDeliveredID = id
		if !o.noAck {
			g.setPending(pendingEntry{id: id, consumer: o.consumer, deliveryTime: g.c.NowMillis, deliveries: 1})
		}
	}
	g.save()
	return arrayAnswer(items, entryAnswer)
}

// redeliverPending delivers a consumer's pending entries again.
func (g *consumerGroup) redeliverPending(o *readOptions, after streamID) resp.Value {
	var all []pendingEntry
	if after != lastPossibleID {
		all = g.pendingInRange(&o.consumer, after.next(), lastPossibleID, o.count)
	}
	g.touchConsumer(o.consumer)
	g.save()
	return arrayAnswer(all, func(p pendingEntry) resp.Value {
		item, found := g.findEntry(p.id)
		if !found {
			return resp.Array(p.id.value(), resp.NullArray)
		}
		p.deliveryTime, p.deliveries = g.c.NowMillis, p.deliveries+1
		g.setPending(p)
		return g.boundedEntryAnswer(item)
	})
}
