package command

import (
	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// This file has XINFO.

func init() {
	define("xinfo", -2, readAccess, xinfo).withSubcommands(map[string]int{"stream": -3, "groups": 3, "consumers": 4})
}

// mapAnswer is an answer with named fields.
type mapAnswer []resp.Value

func (a mapAnswer) with(name string, value resp.Value) mapAnswer {
	return append(a, resp.Bulk(name), value)
}
func (a mapAnswer) value() resp.Value { return resp.Map(a...) }

func xinfo(c *call) resp.Value {
	verb := c.lowerArg(1)
	s := c.openStream(2)
	require(s != nil, errNoSuchKey)
	switch {
	case verb == "groups":
		return arrayAnswer(s.groups(), (*consumerGroup).describe)
	case verb == "consumers":
		g := s.group(c.args[3])
		require(g != nil, c.noSuchGroup())
		return arrayAnswer(g.consumers(), func(one consumer) resp.Value {
			return mapAnswer{}.with("name", resp.Bulk(one.name)).with("pending", resp.Int(one.pendingCount)).
				with("idle", resp.Int(max(c.NowMillis-one.seenTime, 0))).value()
		})
	case len(c.args) == 3:
		from, to := s.prefixRange("g")
		return s.describe().with("groups", resp.Int(to-from)).with("first-entry", s.entryAt(s.firstEntryIndex())).
			with("last-entry", s.entryAt(s.Len()-1)).value()
	}
	require(c.lowerArg(3) == "full" && (len(c.args) == 4 || len(c.args) == 6 && c.lowerArg(4) == "count"), c.subcommandError())
	count := int64(10)
	if len(c.args) == 6 && c.intArg(5) >= 0 {
		count = c.intArg(5)
	}
	return s.describe().with("entries", arrayAnswer(s.items(s.firstEntryIndex(), s.Len(), count, false), entryAnswer)).
		with("groups", arrayAnswer(s.groups(), func(g *consumerGroup) resp.Value { return g.describeFully(count) })).value()
}

// describe returns the fields that both forms of XINFO STREAM have. Clients expect those of Redis's radix tree, so it estimates them.
func (s *stream) describe() mapAnswer {
	blocks := (s.length + 99) / 100
	return mapAnswer{}.with("length", resp.Int(s.length)).with("radix-tree-keys", resp.Int(blocks)).with("radix-tree-nodes", resp.Int(blocks+1)).
		with("last-generated-id", s.lastID.value()).with("max-deleted-entry-id", s.maxDeletedID.value()).with("entries-added", resp.Int(s.entriesAdded)).
		with("recorded-first-entry-id", s.firstID().value())
}

func (s *stream) entryAt(position int) resp.Value {
	if s.length == 0 {
		return resp.Null
	}
	return entryAnswer(s.At(position))
}

func (s *stream) groups() (all []*consumerGroup) {
	from, to := s.prefixRange("g")
	for _, item := range s.items(from, to, 0, false) {
		all = append(all, s.groupOf(item))
	}
	return all
}

// count returns the number of the group's items of one kind.
func (g *consumerGroup) count(kind string) resp.Value {
	from, to := g.prefixRange(g.prefix(kind))
	return resp.Int(to - from)
}

// withProgress adds how far the group has read.
func (g *consumerGroup) withProgress(r mapAnswer) mapAnswer {
	read := g.entriesRead
	if g.entriesAdded == 0 || read == unknownCount || g.hasGapFrom(g.lastDeliveredID) {
		read = g.addedUpTo(g.lastDeliveredID)
	}
	return r.with("last-delivered-id", g.lastDeliveredID.value()).with("entries-read", ifElse(g.entriesRead == unknownCount, resp.Null, resp.Int(g.entriesRead))).
		with("lag", ifElse(read == unknownCount, resp.Null, resp.Int(g.entriesAdded-read)))
}

func (g *consumerGroup) describe() resp.Value {
	return g.withProgress(mapAnswer{}.with("name", resp.Bulk(g.name)).with("consumers", g.count("c")).with("pending", g.count("p"))).value()
}

func (g *consumerGroup) describeFully(count int64) resp.Value {
	all := arrayAnswer(g.pendingInRange(nil, streamID{}, lastPossibleID, count), func(p pendingEntry) resp.Value {
		return resp.Array(p.id.value(), resp.Bulk(p.consumer), resp.Int(p.deliveryTime), resp.Int(p.deliveries))
	})
	consumers := arrayAnswer(g.consumers(), func(one consumer) resp.Value {
		own := arrayAnswer(g.pendingInRange(&one.name, streamID{}, lastPossibleID, count), func(p pendingEntry) resp.Value {
			return resp.Array(p.id.value(), resp.Int(p.deliveryTime), resp.Int(p.deliveries))
		})
		return mapAnswer{}.with("name", resp.Bulk(one.name)).with("seen-time", resp.Int(one.seenTime)).with("pel-count", resp.Int(one.pendingCount)).
			with("pending", own).value()
	})
	return g.withProgress(mapAnswer{}.with("name", resp.Bulk(g.name))).with("pel-count", g.count("p")).with("pending", all).
		with("consumers", consumers).value()
}
