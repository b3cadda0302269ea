package command

import (
	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// This file has XINFO.

func init() {
	define("xinfo", -2, read, xinfo).withSubcommands(map[string]int{"stream": -3, "groups": 3, "consumers": 4})
}

// record is an answer with named fields.
type record []resp.Value

func (r record) with(name string, value resp.Value) record { return append(r, resp.Bulk(name), value) }
func (r record) value() resp.Value                         { return resp.Map(r...) }

func xinfo(c *call) resp.Value {
	verb := c.word(1)
	s := c.stream(2)
	require(s != nil, errNoSuchKey)
	switch {
	case verb == "groups":
		return answerWith(s.groups(), (*group).describe)
	case verb == "consumers":
		g := s.group(c.args[3])
		require(g != nil, c.noSuchGroup())
		return answerWith(g.consumers(), func(one consumer) resp.Value {
			return record{}.with("name", resp.Bulk(one.name)).with("pending", resp.Int(one.pending)).
				with("idle", resp.Int(max(c.Now-one.seen, 0))).value()
		})
	case len(c.args) == 3:
		from, to := s.withPrefix("g")
		return s.describe().with("groups", resp.Int(to-from)).with("first-entry", s.entryAt(s.start())).
			with("last-entry", s.entryAt(s.Len()-1)).value()
	}
	require(c.word(3) == "full" && (len(c.args) == 4 || len(c.args) == 6 && c.word(4) == "count"), c.subcommandError())
	count := int64(10)
	if len(c.args) == 6 && c.integer(5) >= 0 {
		count = c.integer(5)
	}
	return s.describe().with("entries", answerWith(s.items(s.start(), s.Len(), count, false), entryOf)).
		with("groups", answerWith(s.groups(), func(g *group) resp.Value { return g.describeFully(count) })).value()
}

// describe returns the fields that both forms of XINFO STREAM have. Clients expect those of Redis's radix tree, so it estimates them.
func (s *stream) describe() record {
	blocks := (s.length + 99) / 100
	return record{}.with("length", resp.Int(s.length)).with("radix-tree-keys", resp.Int(blocks)).with("radix-tree-nodes", resp.Int(blocks+1)).
		with("last-generated-id", s.last.value()).with("max-deleted-entry-id", s.deleted.value()).with("entries-added", resp.Int(s.added)).
		with("recorded-first-entry-id", s.first().value())
}

func (s *stream) entryAt(position int) resp.Value {
	if s.length == 0 {
		return resp.Null
	}
	return entryOf(s.At(position))
}

func (s *stream) groups() (all []*group) {
	from, to := s.withPrefix("g")
	for _, item := range s.items(from, to, 0, false) {
		all = append(all, s.groupOf(item))
	}
	return all
}

// count returns the number of the group's items of one kind.
func (g *group) count(kind string) resp.Value {
	from, to := g.withPrefix(g.prefix(kind))
	return resp.Int(to - from)
}

// withProgress adds how far the group has read.
func (g *group) withProgress(r record) record {
	read := g.read
	if g.added == 0 || read == unknownCount || g.hasGapFrom(g.delivered) {
		read = g.addedUpTo(g.delivered)
	}
	return r.with("last-delivered-id", g.delivered.value()).with("entries-read", pick(g.read == unknownCount, resp.Null, resp.Int(g.read))).
		with("lag", pick(read == unknownCount, resp.Null, resp.Int(g.added-read)))
}

func (g *group) describe() resp.Value {
	return g.withProgress(record{}.with("name", resp.Bulk(g.name)).with("consumers", g.count("c")).with("pending", g.count("p"))).value()
}

func (g *group) describeFully(count int64) resp.Value {
	all := answerWith(g.pendingOf(nil, streamID{}, lastPossibleID, count), func(p pending) resp.Value {
		return resp.Array(p.id.value(), resp.Bulk(p.consumer), resp.Int(p.time), resp.Int(p.deliveries))
	})
	consumers := answerWith(g.consumers(), func(one consumer) resp.Value {
		own := answerWith(g.pendingOf(&one.name, streamID{}, lastPossibleID, count), func(p pending) resp.Value {
			return resp.Array(p.id.value(), resp.Int(p.time), resp.Int(p.deliveries))
		})
		return record{}.with("name", resp.Bulk(one.name)).with("seen-time", resp.Int(one.seen)).with("pel-count", resp.Int(one.pending)).
			with("pending", own).value()
	})
	return g.withProgress(record{}.with("name", resp.Bulk(g.name))).with("pel-count", g.count("p")).with("pending", all).
		with("consumers", consumers).value()
}
