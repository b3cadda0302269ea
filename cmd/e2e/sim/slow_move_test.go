//go:build sim

package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring/concern"
)

const (
	hotTag, hotKeys, hotValueBytes = "{hot}", 32, 32 << 10
	lowestRate                     = 64 << 10 // so the hot partition takes 16 s
)

// writeHot overwrites a key of the hot partition. No fault is in progress, so the write must succeed.
func (c *cluster) writeHot(number int) {
	value := make([]byte, hotValueBytes)
	for i := range value {
		value[i] = byte(c.random.Uint32())
	}
	_, err := ask(c.world, func(ctx context.Context) (rest.KeyResult, error) {
		return c.rest.Put(ctx, []byte(fmt.Sprint(hotTag, number%hotKeys)), value, rest.PutOptions{})
	})
	c.check(progress, err == nil, "a write beside a slow move fails: %v", err)
	c.hotBytes += hotValueBytes
}

// beginSlowMove replaces a follower of the hot partition at the lowest rate, and waits until that snapshot advances. It returns the
// partition; nil: there are too many others for that rate, or the copy has needed no snapshot.
func (c *cluster) beginSlowMove(places uint32, begun func()) *api.Partition {
	if c.shape.Partitions > 16 {
		return nil
	}
	c.awaitRest()
	for i := range hotKeys {
		c.writeHot(i)
	}
	c.limit(lowestRate, places)
	location := need(ask(c.world, func(ctx context.Context) (*api.Location, error) {
		l := new(api.Location)
		return l, c.rest.JSON(ctx, api.LocatePath, rest.KeyQuery([]byte(hotTag)), l)
	}))
	p := location.Partition
	s := c.server(p.InSync[slices.IndexFunc(p.InSync, func(r api.Replica) bool { return r != p.Primary })].Node)
	c.later, c.causes = append(c.later, func() { c.limit(64<<20, 8) }), c.causes+1
	c.replace(s)
	moved, began := false, time.Now()
	c.await("the hot partition moves", func() error {
		if moved = c.hasNewCopy(&p) == nil; moved {
			return nil
		}
		return c.findTransfer(func(t *api.Transfer) bool { return t.Partition == p.ID && t.Phase == "snapshot" && t.BytesDone > 0 })
	})
	if moved {
		const atLimit = time.Second * hotKeys * hotValueBytes / lowestRate
		c.check(cost, time.Since(began) > atLimit/4, "a copy that needs %v at the rate limit has moved in %v", atLimit, time.Since(began))
		return nil
	}
	begun()
	return &p
}

func (c *cluster) hasNewCopy(before *api.Partition) error {
	return ofDocument(c, api.RingPath, func(table *api.Ring) (any, bool) {
		p := table.Partitions[before.ID]
		return p, !slices.ContainsFunc(p.InSync, func(r api.Replica) bool { return !slices.Contains(before.InSync, r) })
	}).err()
}

func (c *cluster) findTransfer(is func(*api.Transfer) bool) error {
	moves, err := ask(c.world, c.rest.Rebalance)
	if err == nil && !slices.ContainsFunc(moves.Transfers, func(t api.Transfer) bool { return is(&t) }) {
		return fmt.Errorf("the moves are %+v", moves.Transfers)
	}
	return err
}

// writeUntilMoved writes so many bytes a second to the hot partition, until it has a new copy. Meanwhile it keeps calling look.
func (c *cluster) writeUntilMoved(before *api.Partition, rate time.Duration, look func()) {
	c.announcedWait = max(c.announcedWait, recoveryTimeout) // other copies and a backup share the rate
	ended := false
	writer := c.beside(func() {
		for i := 0; !ended; i++ {
			c.writeHot(i)
			c.sleep(time.Second * hotValueBytes / rate)
		}
	})
	c.await("the new copy of the hot partition catches up", func() error {
		look()
		return c.hasNewCopy(before)
	})
	ended = true
	writer()
}

// warns reports whether the status has a concern.
func (c *cluster) warns(kind concern.Kind) bool {
	status, err := ask(c.world, c.rest.Cluster)
	return err == nil && len(concernsOf(status, kind)) > 0
}

// outrunMove writes to a moving partition at twice the rate limit. The move must end, and the status must name the cause meanwhile.
func outrunMove(c *cluster, begun func()) {
	before, warned := c.beginSlowMove(8, begun), false
	if before == nil {
		return
	}
	c.writeUntilMoved(before, 2*lowestRate, func() { warned = warned || c.warns(concern.MovesOutrun) })
	c.check(truth, warned, "writes have outrun the rate limit of a move, and the status has not said so")
}

// smallDiskMove writes so fast that a move at its limit would fill its sender's disk. The move must end in one attempt before that.
func smallDiskMove(c *cluster, begun func()) {
	before := c.beginSlowMove(8, begun)
	if before == nil {
		return
	}
	sender := c.server(before.Primary.Node)
	sender.leaveFree(5 * diskReserve)
	defer sender.disk.taken.Store(0)
	c.writeUntilMoved(before, 8*lowestRate, func() {
		c.check(cost, !c.warns(concern.DiskLow), "a slow move has made the disk of %s low", sender)
		moves, err := ask(c.world, c.rest.Rebalance)
		c.check(progress, err == nil && !slices.ContainsFunc(moves.Transfers, func(t api.Transfer) bool {
			return t.Account != nil && t.Account.Abandoned > 0
		}), "a move that advances has started over: %v", err)
	})
}

// repairBesideMove removes a dead node while a slow move has the only place of two nodes. Each re-replication must begin without it.
func repairBesideMove(c *cluster, begun func()) {
	if !c.mayLoseData() {
		return
	}
	c.growTo(c.replicas + 1)
	hot := c.beginSlowMove(1, begun)
	if hot == nil {
		return
	}
	table, successor := need(get[api.Ring](c, api.RingPath)), c.servers[len(c.servers)-1]
	s := pick(c.world, slices.DeleteFunc(c.of(identity.Node), func(s *server) bool {
		return s == successor || table.Partitions[hot.ID].Holds(s.id) || !slices.ContainsFunc(table.Partitions, func(p api.Partition) bool { return p.Holds(s.id) })
	})...)
	if s == nil {
		return
	}
	c.causes++
	s.cutPower()
	c.dismiss(s, words("remove %s --yes", s.id), false)
	began := time.Now()
	c.await("a re-replication begins", func() error {
		if now, err := get[api.Ring](c, api.RingPath); err == nil && slices.ContainsFunc(now.Partitions, func(p api.Partition) bool {
			return table.Partitions[p.ID].Holds(s.id) && !p.Holds(s.id) && len(p.InSync) >= c.replicas
		}) {
			return nil // it has ended already
		}
		return c.findTransfer(func(t *api.Transfer) bool { return t.Reason == "repair" && t.Phase != "waits" })
	})
	c.check(progress, time.Since(began) < noticeWithin, "the first re-replication has waited for %v", time.Since(began))
}
