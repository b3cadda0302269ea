package command

import (
	"math"
	"strconv"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/tree"
)

// This file has the commands on the entries that a consumer has got, and has not acknowledged.

func init() {
	define("xack", -4, updateAccess, xack)
	define("xpending", -3, readAccess, xpending)
	define("xclaim", -6, updateAccess, xclaim)
	define("xautoclaim", -6, updateAccess, xautoClaim)
}

type pendingEntry struct {
	id                       streamID
	consumer                 string
	deliveryTime, deliveries int64
}

func parsePendingEntry(item tree.Item) pendingEntry {
	return pendingEntry{id: idOf(item), deliveryTime: int64(unpackUint64(item.Value, 0)), deliveries: int64(unpackUint64(item.Value, 1)), consumer: item.Value[16:]}
}

func (g *consumerGroup) findPending(id streamID) (p pendingEntry, found bool) {
	key := g.prefix("p") + id.key()
	if value, found := g.Get(key); found {
		return parsePendingEntry(tree.Item{Key: key, Value: value}), true
	}
	return pendingEntry{}, false
}

// pendingInRange returns up to count pending entries from first to last. With a consumer, it returns only those of that consumer.
func (g *consumerGroup) pendingInRange(consumer *string, first, last streamID, count int64) (all []pendingEntry) {
	prefix := g.prefix("p")
	if consumer != nil {
		prefix = g.consumerPrefix(*consumer)
	}
	from, to := g.idRange(prefix, first, last)
	for _, item := range g.items(from, to, count, false) {
		if consumer == nil {
			all = append(all, parsePendingEntry(item))
			continue
		}
		p, found := g.findPending(idOf(item))
		if !found {
			tree.Fail(tree.ErrInvalid)
		}
		all = append(all, p)
	}
	return all
}

func (g *consumerGroup) setPending(p pendingEntry) {
	if old, found := g.findPending(p.id); !found || old.consumer != p.consumer {
		g.acknowledge(p.id)
		g.Put(g.consumerPrefix(p.consumer)+p.id.key(), "")
	}
	g.Put(g.prefix("p")+p.id.key(), packUint64s(uint64(p.deliveryTime), uint64(p.deliveries))+p.consumer)
}

// acknowledge reports whether the entry was pending.
func (g *consumerGroup) acknowledge(id streamID) bool {
	p, found := g.findPending(id)
	return found && g.Delete(g.prefix("p")+id.key()) && g.Delete(g.consumerPrefix(p.consumer)+id.key())
}

func xack(c *call) resp.Value {
	g, acknowledged := c.openStream(1).group(c.args[2]), 0
	if g == nil {
		return resp.Int(0)
	}
	for _, id := range c.streamIDArgs(3) {
		if g.acknowledge(id) {
			acknowledged++
		}
	}
	if acknowledged > 0 {
		g.stream.save()
	}
	return resp.Int(acknowledged)
}

// requireGroup returns the group of the first two arguments.
func (c *call) requireGroup() *consumerGroup {
	g := c.openStream(1).group(c.args[2])
	require(g != nil, errorReply("NOGROUP No such key '"+c.args[1]+"' or consumer group '"+c.args[2]+"'"))
	return g
}

func xpending(c *call) resp.Value {
	if len(c.args) == 3 {
		return c.requireGroup().pendingSummary()
	}
	require(len(c.args) >= 6 && len(c.args) <= 9, errSyntax)
	i, idle := 3, int64(0)
	if c.lowerArg(3) == "idle" {
		i, idle = 5, c.intArg(4)
		require(len(c.args) >= 8, errSyntax)
	}
	count := c.intArg(i + 2)
	first, last := c.streamBoundArg(i, false), c.streamBoundArg(i+1, true)
	var consumer *string
	if i+3 < len(c.args) {
		consumer = &c.args[i+3]
	}
	const batch = 256
	g := c.requireGroup()
	var out []resp.Value
	for int64(len(out)) < count {
		found := g.pendingInRange(consumer, first, last, ifElse(idle > 0, batch, count))
		for _, p := range found {
			if int64(len(out)) < count && (idle <= 0 || c.NowMillis-p.deliveryTime >= idle) {
				out = append(out, resp.Array(p.id.value(), resp.Bulk(p.consumer), resp.Int(max(c.NowMillis-p.deliveryTime, 0)), resp.Int(p.deliveries)))
			}
		}
		if len(found) < batch || idle <= 0 || found[batch-1].id == lastPossibleID {
			break
		}
		if len(out)*5*resp.ItemOverheadBytes > c.MaxAnswerBytes {
			c.reserveAnswer(len(out)*5, 0)
		}
		first = found[batch-1].id.next()
	}
	return resp.Array(out...)
}

// consumer describes a member of a group.
type consumer struct {
	name         string
	seenTime     int64
	pendingCount int
}

func (g *consumerGroup) consumers() (all []consumer) {
	prefix := g.prefix("c")
	from, to := g.prefixRange(prefix)
	for _, item := range g.items(from, to, 0, false) {
		name := strings.TrimPrefix(item.Key, prefix)
		from, to := g.prefixRange(g.consumerPrefix(name))
		all = append(all, consumer{name, int64(unpackUint64(item.Value, 0)), to - from})
	}
	return all
}

func (g *consumerGroup) pendingSummary() resp.Value {
	from, to := g.prefixRange(g.prefix("p"))
	if from == to {
		return resp.Array(resp.Int(0), resp.Null, resp.Null, resp.NullArray)
	}
	var owners []resp.Value
	for _, owner := range g.consumers() {
		if owner.pendingCount > 0 {
			owners = append(owners, resp.Bulks([]string{owner.name, strconv.Itoa(owner.pendingCount)}))
		}
	}
	return resp.Array(resp.Int(to-from), idOf(g.At(from)).value(), idOf(g.At(to-1)).value(), resp.Array(owners...))
}

// claimState has the options of XCLAIM and XAUTOCLAIM.
type claimState struct {
	minIdle, deliveryTime int64
	deliveries            int64 // negative: one more
	force, onlyIDs        bool

	claimed, deletedIDs []resp.Value
}

// claim gives an entry to the consumer of the third argument if the options allow it.
func (g *consumerGroup) claim(o *claimState, id streamID) {
	p, isPending := g.findPending(id)
	item, exists := g.findEntry(id)
	switch {
	case !exists && g.acknowledge(id):
		o.deletedIDs = append(o.deletedIDs, id.value())
		return
	case !exists, !isPending && !o.force, isPending && o.minIdle > 0 && g.c.NowMillis-p.deliveryTime < o.minIdle:
		return
	case !isPending:
		p = pendingEntry{id: id, deliveries: 1}
	}
	p.consumer, p.deliveryTime = g.c.args[3], o.deliveryTime
	p.deliveries = ifElse(o.deliveries >= 0, o.deliveries, p.deliveries+ifElse[int64](o.onlyIDs, 0, 1))
	g.touchConsumer(p.consumer)
	g.setPending(p)
	if o.onlyIDs {
		o.claimed = append(o.claimed, id.value())
	} else {
		o.claimed = append(o.claimed, g.boundedEntryAnswer(item))
	}
}

func (c *call) newClaim() *claimState {
	c.requireNameLength(c.args[3])
	idle := c.intArgOrFail(4, errorReply("ERR Invalid min-idle-time argument for "+strings.ToUpper(c.name)))
	return &claimState{minIdle: idle, deliveryTime: c.NowMillis, deliveries: -1}
}

func xclaim(c *call) resp.Value {
	g, o, i := c.requireGroup(), c.newClaim(), 5
	var ids []streamID
	for ; i < len(c.args); i++ {
		id, ok := parseID(c.args[i], 0)
		if !ok {
			break
		}
		ids = append(ids, id)
	}
	number := func() int64 {
		i++
		return c.intArgOrFail(i, errorReply("ERR Invalid "+strings.ToUpper(c.args[i-1])+" option argument for XCLAIM"))
	}
	var last streamID
	for ; i < len(c.args); i++ {
		switch word, more := c.lowerArg(i), i+1 < len(c.args); {
		case word == "force":
			o.force = true
		case word == "justid":
			o.onlyIDs = true
		case word == "idle" && more:
			o.deliveryTime = c.NowMillis - number()
		case word == "time" && more:
			o.deliveryTime = number()
		case word == "retrycount" && more:
			o.deliveries = number()
		case word == "lastid" && more:
			i++
			last = c.streamIDArg(i)
		default:
			return resp.Errorf("ERR Unrecognized XCLAIM option '%.128s'", c.args[i])
		}
	}
	o.deliveryTime = ifElse(o.deliveryTime < 0 || o.deliveryTime > c.NowMillis, c.NowMillis, o.deliveryTime)
	for _, id := range ids {
		g.claim(o, id)
	}
	if advances := last.compare(g.lastDeliveredID) > 0; advances || len(o.claimed)+len(o.deletedIDs) > 0 {
		g.lastDeliveredID = ifElse(advances, last, g.lastDeliveredID)
		g.save()
	}
	return resp.Array(o.claimed...)
}

func xautoClaim(c *call) resp.Value {
	const errCount, triesForEach, batch = errorReply("ERR COUNT must be > 0"), 10, 256
	o, next, count := c.newClaim(), c.streamBoundArg(5, false), int64(100)
	for i := 6; i < len(c.args); i++ {
		if c.lowerArg(i) == "justid" {
			o.onlyIDs = true
			continue
		}
		require(c.lowerArg(i) == "count" && i+1 < len(c.args), errSyntax)
		i++
		count = c.intArgOrFail(i, errCount)
		require(count > 0 && count <= math.MaxInt64/16, errCount)
	}
	g, tries := c.requireGroup(), count*triesForEach
	var found []pendingEntry
	for {
		if len(found) == 0 {
			found = g.pendingInRange(nil, next, lastPossibleID, batch)
		}
		if len(found) == 0 || tries == 0 || int64(len(o.claimed)+len(o.deletedIDs)) == count {
			break
		}
		id := found[0].id
		g.claim(o, id)
		found, next, tries = found[1:], id.next(), tries-1
		if id == lastPossibleID {
			break
		}
	}
	if len(o.claimed)+len(o.deletedIDs) > 0 {
		g.save()
	}
	return resp.Array(append(found, pendingEntry{})[0].id.value(), resp.Array(o.claimed...), resp.Array(o.deletedIDs...))
}
