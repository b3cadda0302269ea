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
	for _, s := range []*Spec{define("xread", -4, read, xread), define("xreadgroup", -7, update, xread)} {
		s.Last, s.Movable, s.Blocks = -1, true, true
		s.accessOf = func(args []string, i int) Access {
			first, _ := firstStream(args)
			return pick(i >= first && i < first+(len(args)-first)/2, s.access, 0)
		}
	}
}

// maxReadOptions bounds the search for STREAMS, which runs for each argument.
const maxReadOptions = 32

// firstStream returns the position after STREAMS, and whether BLOCK precedes it.
func firstStream(args []string) (first int, blocks bool) {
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
	_, blocks := firstStream(args)
	return blocks
}

type readOptions struct {
	count           int64
	blocks          bool
	timeout         time.Duration
	grouped, noAck  bool
	group, consumer string
	first, streams  int // the position and the number of the keys
}

func (c *call) readOptions() (o readOptions) {
	only := func(option string) {
		require(c.name == "xreadgroup", refusal("ERR The "+option+" option is only supported by XREADGROUP. You called XREAD instead."))
	}
	for i := 1; o.first == 0; i++ {
		require(i < min(len(c.args), maxReadOptions), errSyntax)
		switch word, left := c.word(i), len(c.args)-1-i; {
		case word == "block" && left > 0:
			i++
			millis := c.integerOr(i, "ERR timeout is not an integer or out of range")
			require(millis >= 0, "ERR timeout is negative")
			o.blocks, o.timeout = true, time.Duration(min(millis, MaxTTL))*time.Millisecond
		case word == "count" && left > 0:
			i++
			o.count = max(c.integer(i), 0)
		case word == "streams" && left > 0:
			require(left%2 == 0, refusal("ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified."))
			o.first, o.streams = i+1, left/2
		case word == "group" && left > 1:
			only("GROUP")
			o.grouped, o.group, o.consumer = true, c.args[i+1], c.args[i+2]
			c.requireName(o.consumer)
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

// source is one stream of a read.
type source struct {
	position int
	after    streamID
	fresh    bool // the ID is >
}

// source checks key i of a read, and its ID.
func (c *call) source(o *readOptions, i int) source {
	s, id := c.stream(i), c.args[i+o.streams]
	if o.grouped && s.group(o.group) == nil {
		panic(refusal("NOGROUP No such key '" + c.args[i] + "' or consumer group '" + o.group + "' in XREADGROUP with GROUP option"))
	}
	switch id {
	case "$":
		require(!o.grouped, "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by "+
			"specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.")
		return source{position: i, after: cmp.Or(s, &stream{}).last}
	case ">":
		require(o.grouped, "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")
		return source{position: i, fresh: true}
	}
	return source{position: i, after: c.id(i + o.streams)}
}

// readySource is source for a read that waits. It returns nothing for another key than the one that has changed.
func (c *call) readySource(o *readOptions, i int) []source {
	if c.args[i] != *c.ready {
		return nil
	}
	if e := c.keys.Get(c.args[i]); e == nil || e.Type != Stream {
		require(!o.grouped, "UNBLOCKED the stream key no longer exists")
		return nil
	}
	require(!o.grouped || c.stream(i).group(o.group) != nil, "NOGROUP the consumer group this client was blocked on no longer exists")
	return []source{c.source(o, i)}
}

func xread(c *call) resp.Value {
	const countAfterWait = 1000
	o := c.readOptions()
	var sources []source
	for i := o.first; i < o.first+o.streams; i++ {
		if c.ready == nil {
			sources = append(sources, c.source(&o, i))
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
	c.wait(o.timeout, o.first, o.first+o.streams)
	w := c.result.Wait
	w.Args, w.EndsWithKey = slices.Clone(c.args), o.grouped
	for _, from := range sources {
		if !from.fresh {
			w.Args[from.position+o.streams] = from.after.String() // $ means the last ID of now
		}
	}
	return resp.NullArray
}

// readSources returns keys and their entries in turns.
func (c *call) readSources(o *readOptions, sources []source) (items []resp.Value) {
	for _, from := range sources {
		s := c.stream(from.position)
		if s == nil {
			continue
		}
		var found resp.Value
		switch {
		case !o.grouped:
			found = answerWith(s.after(from.after, o.count), entryOf)
		case from.fresh:
			found = s.group(o.group).deliver(o)
		default:
			found = s.group(o.group).history(o, from.after)
		}
		if len(found.Items) > 0 || o.grouped && !from.fresh {
			items, c.changed = append(items, resp.Bulk(c.args[from.position]), found), o.grouped
		}
	}
	return items
}

// after returns up to count entries after an ID.
func (s *stream) after(id streamID, count int64) []tree.Item {
	if id.compare(s.last) >= 0 {
		return nil
	}
	from, to := s.interval(entries, id.next(), lastPossibleID)
	return s.items(from, to, count, false)
}

// deliver gives a consumer the entries that its group has not read. If there are none, it changes nothing.
func (g *group) deliver(o *readOptions) resp.Value {
	items := g.after(g.delivered, o.count)
	if len(items) == 0 {
		return resp.Array()
	}
	g.see(o.consumer)
	for _, item := range items {
		id := idOf(item)
		switch {
		case g.read != unknownCount && !g.hasGapFrom(id):
			g.read++
		case g.added > 0:
			g.read = g.addedUpTo(id)
		}
		g.delivered = id
		if !o.noAck {
			g.setPending(pending{id: id, consumer: o.consumer, time: g.c.Now, deliveries: 1})
		}
	}
	g.save()
	return answerWith(items, entryOf)
}

// history delivers a consumer's pending entries again.
func (g *group) history(o *readOptions, after streamID) resp.Value {
	var all []pending
	if after != lastPossibleID {
		all = g.pendingOf(&o.consumer, after.next(), lastPossibleID, o.count)
	}
	g.see(o.consumer)
	g.save()
	return answerWith(all, func(p pending) resp.Value {
		item, found := g.lookUp(p.id)
		if !found {
			return resp.Array(p.id.value(), resp.NullArray)
		}
		p.time, p.deliveries = g.c.Now, p.deliveries+1
		g.setPending(p)
		return g.counted(item)
	})
}
