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
	define("xack", -4, update, xack)
	define("xpending", -3, read, xpending)
	define("xclaim", -6, update, xclaim)
	define("xautoclaim", -6, update, xautoClaim)
}

type pending struct {
	id               streamID
	consumer         string
	time, deliveries int64
}

func pendingOf(item tree.Item) pending {
	return pending{id: idOf(item), time: int64(unpacked(item.Value, 0)), deliveries: int64(unpacked(item.Value, 1)), consumer: item.Value[16:]}
}

func (g *group) pending(id streamID) (p pending, found bool) {
	key := g.prefix("p") + id.key()
	if value, found := g.Get(key); found {
		return pendingOf(tree.Item{Key: key, Value: value}), true
	}
	return pending{}, false
}

// pendingOf returns up to count pending entries from first to last. With a consumer, it returns only those of that consumer.
func (g *group) pendingOf(consumer *string, first, last streamID, count int64) (all []pending) {
	prefix := g.prefix("p")
	if consumer != nil {
		prefix = g.ownedBy(*consumer)
	}
	from, to := g.interval(prefix, first, last)
	for _, item := range g.items(from, to, count, false) {
		if consumer == nil {
			all = append(all, pendingOf(item))
			continue
		}
		p, found := g.pending(idOf(item))
		if !found {
			tree.Fail(tree.ErrInvalid)
		}
		all = append(all, p)
	}
	return all
}

func (g *group) setPending(p pending) {
	if old, found := g.pending(p.id); !found || old.consumer != p.consumer {
		g.acknowledge(p.id)
		g.Put(g.ownedBy(p.consumer)+p.id.key(), "")
	}
	g.Put(g.prefix("p")+p.id.key(), packed(uint64(p.time), uint64(p.deliveries))+p.consumer)
}

// acknowledge reports whether the entry was pending.
func (g *group) acknowledge(id streamID) bool {
	p, found := g.pending(id)
	return found && g.Delete(g.prefix("p")+id.key()) && g.Delete(g.ownedBy(p.consumer)+id.key())
}

func xack(c *call) resp.Value {
	g, acknowledged := c.stream(1).group(c.args[2]), 0
	if g == nil {
		return resp.Int(0)
	}
	for _, id := range c.ids(3) {
		if g.acknowledge(id) {
			acknowledged++
		}
	}
	if acknowledged > 0 {
		g.stream.save()
	}
	return resp.Int(acknowledged)
}

// namedGroup returns the group of the first two arguments.
func (c *call) namedGroup() *group {
	g := c.stream(1).group(c.args[2])
	require(g != nil, refusal("NOGROUP No such key '"+c.args[1]+"' or consumer group '"+c.args[2]+"'"))
	return g
}

func xpending(c *call) resp.Value {
	if len(c.args) == 3 {
		return c.namedGroup().summary()
	}
	require(len(c.args) >= 6 && len(c.args) <= 9, errSyntax)
	i, idle := 3, int64(0)
	if c.word(3) == "idle" {
		i, idle = 5, c.integer(4)
		require(len(c.args) >= 8, errSyntax)
	}
	count := c.integer(i + 2)
	first, last := c.bound(i, false), c.bound(i+1, true)
	var consumer *string
	if i+3 < len(c.args) {
		consumer = &c.args[i+3]
	}
	const batch = 256
	g := c.namedGroup()
	var out []resp.Value
	for int64(len(out)) < count {
		found := g.pendingOf(consumer, first, last, pick(idle > 0, batch, count))
		for _, p := range found {
			if int64(len(out)) < count && (idle <= 0 || c.Now-p.time >= idle) {
				out = append(out, resp.Array(p.id.value(), resp.Bulk(p.consumer), resp.Int(max(c.Now-p.time, 0)), resp.Int(p.deliveries)))
			}
		}
		if len(found) < batch || idle <= 0 || found[batch-1].id == lastPossibleID {
			break
		}
		if len(out)*5*resp.ItemBytes > c.MaxAnswer {
			c.reserve(len(out)*5, 0)
		}
		first = found[batch-1].id.next()
	}
	return resp.Array(out...)
}

// consumer describes a member of a group.
type consumer struct {
	name    string
	seen    int64
	pending int
}

func (g *group) consumers() (all []consumer) {
	prefix := g.prefix("c")
	from, to := g.withPrefix(prefix)
	for _, item := range g.items(from, to, 0, false) {
		name := strings.TrimPrefix(item.Key, prefix)
		from, to := g.withPrefix(g.ownedBy(name))
		all = append(all, consumer{name, int64(unpacked(item.Value, 0)), to - from})
	}
	return all
}

func (g *group) summary() resp.Value {
	from, to := g.withPrefix(g.prefix("p"))
	if from == to {
		return resp.Array(resp.Int(0), resp.Null, resp.Null, resp.NullArray)
	}
	var owners []resp.Value
	for _, owner := range g.consumers() {
		if owner.pending > 0 {
			owners = append(owners, resp.Bulks([]string{owner.name, strconv.Itoa(owner.pending)}))
		}
	}
	return resp.Array(resp.Int(to-from), idOf(g.At(from)).value(), idOf(g.At(to-1)).value(), resp.Array(owners...))
}

// claim has the options of XCLAIM and XAUTOCLAIM.
type claim struct {
	idle, time     int64
	deliveries     int64 // negative: one more
	force, onlyIDs bool

	claimed, gone []resp.Value
}

// claim gives an entry to the consumer of the third argument if the options allow it.
func (g *group) claim(o *claim, id streamID) {
	p, isPending := g.pending(id)
	item, exists := g.lookUp(id)
	switch {
	case !exists && g.acknowledge(id):
		o.gone = append(o.gone, id.value())
		return
	case !exists, !isPending && !o.force, isPending && o.idle > 0 && g.c.Now-p.time < o.idle:
		return
	case !isPending:
		p = pending{id: id, deliveries: 1}
	}
	p.consumer, p.time = g.c.args[3], o.time
	p.deliveries = pick(o.deliveries >= 0, o.deliveries, p.deliveries+pick[int64](o.onlyIDs, 0, 1))
	g.see(p.consumer)
	g.setPending(p)
	if o.onlyIDs {
		o.claimed = append(o.claimed, id.value())
	} else {
		o.claimed = append(o.claimed, g.counted(item))
	}
}

func (c *call) newClaim() *claim {
	c.requireName(c.args[3])
	idle := c.integerOr(4, refusal("ERR Invalid min-idle-time argument for "+strings.ToUpper(c.name)))
	return &claim{idle: idle, time: c.Now, deliveries: -1}
}

func xclaim(c *call) resp.Value {
	g, o, i := c.namedGroup(), c.newClaim(), 5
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
		return c.integerOr(i, refusal("ERR Invalid "+strings.ToUpper(c.args[i-1])+" option argument for XCLAIM"))
	}
	var last streamID
	for ; i < len(c.args); i++ {
		switch word, more := c.word(i), i+1 < len(c.args); {
		case word == "force":
			o.force = true
		case word == "justid":
			o.onlyIDs = true
		case word == "idle" && more:
			o.time = c.Now - number()
		case word == "time" && more:
			o.time = number()
		case word == "retrycount" && more:
			o.deliveries = number()
		case word == "lastid" && more:
			i++
			last = c.id(i)
		default:
			return resp.Errorf("ERR Unrecognized XCLAIM option '%.128s'", c.args[i])
		}
	}
	o.time = pick(o.time < 0 || o.time > c.Now, c.Now, o.time)
	for _, id := range ids {
		g.claim(o, id)
	}
	if advances := last.compare(g.delivered) > 0; advances || len(o.claimed)+len(o.gone) > 0 {
		g.delivered = pick(advances, last, g.delivered)
		g.save()
	}
	return resp.Array(o.claimed...)
}

func xautoClaim(c *call) resp.Value {
	const errCount, triesForEach, batch = refusal("ERR COUNT must be > 0"), 10, 256
	o, next, count := c.newClaim(), c.bound(5, false), int64(100)
	for i := 6; i < len(c.args); i++ {
		if c.word(i) == "justid" {
			o.onlyIDs = true
			continue
		}
		require(c.word(i) == "count" && i+1 < len(c.args), errSyntax)
		i++
		count = c.integerOr(i, errCount)
		require(count > 0 && count <= math.MaxInt64/16, errCount)
	}
	g, tries := c.namedGroup(), count*triesForEach
	var found []pending
	for {
		if len(found) == 0 {
			found = g.pendingOf(nil, next, lastPossibleID, batch)
		}
		if len(found) == 0 || tries == 0 || int64(len(o.claimed)+len(o.gone)) == count {
			break
		}
		id := found[0].id
		g.claim(o, id)
		found, next, tries = found[1:], id.next(), tries-1
		if id == lastPossibleID {
			break
		}
	}
	if len(o.claimed)+len(o.gone) > 0 {
		g.save()
	}
	return resp.Array(append(found, pending{})[0].id.value(), resp.Array(o.claimed...), resp.Array(o.gone...))
}
