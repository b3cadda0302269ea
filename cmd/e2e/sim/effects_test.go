//go:build sim

package sim

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// mapSpreads is how long the gateways of a cluster without faults may have different partition maps.
const mapSpreads = 250 * time.Millisecond

// effects check that the cluster obeys a setting. In a storm, a fault could excuse it, so storms check only that it is stored.
func effects() acts {
	return acts{"operation", atRest(map[string]act{
		"obey-pause": obeyPause, "obey-primaries": obeyPrimaries, "obey-sideline": obeySideline, "obey-default-ttl": obeyDefaultTTL,
		"obey-min-insync": obeyMinInSync, "obey-timeouts": obeyTimeouts, "obey-cached-ring": obeyCachedRing,
	})}
}

// atRest makes the acts wait until the aftermath of earlier faults is over.
func atRest(all map[string]act) map[string]act {
	for name, do := range all {
		all[name] = func(c *cluster, begun func()) {
			c.awaitRest()
			do(c, begun)
		}
	}
	return all
}

// ofPartitions returns a claim about each partition.
func (c *cluster) ofPartitions(wrong func(api.Partition) bool) claim {
	return ofDocument(c, api.RingPath, func(table *api.Ring) (any, bool) {
		i := slices.IndexFunc(table.Partitions, wrong)
		return table.Partitions[max(i, 0)], i >= 0
	})
}

// obeyPause drains a node while all moves are paused. No copy may appear.
func obeyPause(c *cluster, begun func()) {
	s := c.spare()
	if s == nil {
		return
	}
	begun()
	c.insist(words("rebalance pause"))
	c.sleep(mapSpreads)
	before := need(get[api.Ring](c, api.RingPath))
	c.insist(words("drain %s", s.id))
	c.sleep(noticeWithin)
	c.verify("the pause of moves", c.ofPartitions(func(p api.Partition) bool {
		return slices.ContainsFunc(slices.Concat(p.InSync, p.Joining), func(r api.Replica) bool { return !before.Partitions[p.ID].Holds(r.Node) })
	}))
	c.undrain(s)
	c.insist(words("rebalance resume"))
}

func obeyPrimaries(c *cluster, begun func()) {
	members := need(get[api.Ring](c, api.RingPath)).Members
	zone := pick(c.world, members...).Zone
	if zone == "" {
		return
	}
	begun()
	inZone := func(r api.Replica) bool {
		return slices.ContainsFunc(members, func(m api.Member) bool { return m.Node == r.Node && m.Zone == zone })
	}
	c.insist(words("primaries %s --wait", zone))
	c.sleep(mapSpreads)
	c.verify("the preferred zone", c.ofPartitions(func(p api.Partition) bool {
		return !inZone(p.Primary) && slices.ContainsFunc(p.InSync, inZone)
	}))
}

// obeySideline makes the disk of a sidelined node slow. No write may wait for it.
func obeySideline(c *cluster, begun func()) {
	if c.replicas < 3 {
		return
	}
	s, release := c.take(identity.Node)
	defer release()
	begun()
	c.achieve(words("sideline %s", s.id), c.ofNode(s, func(n *api.Node) bool { return !n.Sidelined }))
	c.sleep(noticeWithin)
	const slow = time.Second
	heal := raise(&s.disk.slowBy, int64(slow))
	c.writeWithin(slow, "beside the sidelined "+s.id)
	heal()
	c.insist(words("sideline %s --end", s.id))
}

func (c *cluster) writeWithin(limit time.Duration, when string) {
	began := time.Now()
	c.forKeys(func(key string) { c.write(key, "") })
	c.check(progress, time.Since(began) < limit, "%s, a write has taken %v", when, time.Since(began))
}

func obeyDefaultTTL(c *cluster, begun func()) {
	begun()
	for _, args := range [][]string{words("default-ttl set %s 2h", aimedPrefix), words("default-ttl remove %s", aimedPrefix)} {
		c.insist(args)
		c.forKeys(func(key string) {
			c.write(key, "")
			a, err := ask(c.world, func(ctx context.Context) (rest.KeyResult, error) { return c.rest.Get(ctx, []byte(key)) })
			c.check(truth, err == nil && (a.TTL != "") == (args[1] == "set"), "after %v, %s has the TTL %q: %v", args, key, a.TTL, err)
		})
	}
}

// obeyMinInSync kills all nodes but one. That one may take no write alone.
func obeyMinInSync(c *cluster, begun func()) {
	if c.shape.MinInSync < 2 {
		return
	}
	nodes := c.of(identity.Node)
	defer c.hold(nodes...)()
	begun()
	for _, s := range nodes[1:] {
		c.causes++
		s.kill()
	}
	c.forKeys(func(key string) {
		a, err := ask(c.world, func(ctx context.Context) (rest.KeyResult, error) {
			return c.rest.Put(ctx, []byte(key), nil, rest.PutOptions{})
		})
		c.check(safety, err != nil, "%s alone has acknowledged a write", a.Node)
	})
	for _, s := range nodes[1:] {
		s.restart()
	}
}

// obeyTimeouts keeps a node dead. Its partitions must take writes again soon, and get other copies after --out-after.
func obeyTimeouts(c *cluster, begun func()) {
	if c.replicas <= int(c.shape.MinInSync) {
		return
	}
	s, release := c.take(identity.Node)
	defer release()
	begun()
	c.say("  of %s", s)
	powerOn := s.cutPower()
	c.writeWithin(noticeWithin, "after the death of "+s.id)
	if c.shape.OutAfter > 0 && c.spare() != nil {
		c.causes++
		c.await("the copies of "+s.id+" are re-replicated", c.ofPartitions(func(p api.Partition) bool {
			return p.Holds(s.id) || len(p.InSync) < c.replicas
		}).err)
	}
	powerOn()
	s.restart()
}

// obeyCachedRing kills all coordinators. Gateways and nodes must continue to serve.
func obeyCachedRing(c *cluster, begun func()) {
	coordinators := c.of(identity.Coordinator)
	defer c.hold(coordinators...)()
	begun()
	for _, s := range coordinators {
		s.kill()
	}
	c.sleep(noticeWithin)
	c.writeWithin(noticeWithin, "without coordinators")
	for _, s := range coordinators {
		s.restart()
	}
}

func TestEffects(t *testing.T) {
	s := shape{Coordinators: 1, Nodes: 4, Gateways: 1, Zones: 2, Partitions: 8, Replicas: 3, MinInSync: 2, OutAfter: 10 * time.Second, RaftEntries: 4}
	playIn(t, s, func(c *cluster, _ *ledger) { effects().tryAll(c) })
}
