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
	_, err := ask(c.world, func(ctx context.Context) (rest.Answer, error) {
		return c.rest.Put(ctx, []byte(fmt.Sprint(hotTag, number%hotKeys)), value, rest.PutOptions{})
	})
	c.check(progress, err == nil, "a write beside a slow move fails: %v", err)
	c.hotBytes += hotValueBytes
}

// beginSlowDrain drains a follower of the hot partition at the lowest limits, and waits until that copy moves. It returns the partition.
func (c *cluster) beginSlowDrain() api.Partition {
	c.awaitRest()
	for i := range hotKeys {
		c.writeHot(i)
	}
	c.limit(lowestRate, 1)
	location := need(ask(c.world, func(ctx context.Context) (*api.Location, error) {
		l := new(api.Location)
		return l, c.rest.JSON(ctx, api.LocatePath, rest.KeyQuery([]byte(hotTag)), l)
	}))
	p := location.Partition
	s := c.server(p.InSync[slices.IndexFunc(p.InSync, func(r api.Replica) bool { return r != p.Primary })].Node)
	s.drains = true
	c.insist(words("drain %s", s.id))
	c.later = append(c.later, func() {
		c.limit(64<<20, 8)
		c.undrain(s)
	})
	c.awaitTransfer("the hot partition moves", func(t *api.Transfer) bool { return t.Partition == p.ID && t.BytesDone > 0 })
	return p
}

func (c *cluster) awaitTransfer(goal string, is func(*api.Transfer) bool) {
	c.await(goal, func() error {
		moves, err := ask(c.world, c.rest.Rebalance)
		if err == nil && !slices.ContainsFunc(moves.Transfers, func(t api.Transfer) bool { return is(&t) }) {
			return fmt.Errorf("the moves are %+v", moves.Transfers)
		}
		return err
	})
}

// outrunDrain writes to a moving partition at twice the rate limit. The move must end, and the status must name the cause meanwhile.
func outrunDrain(c *cluster, begun func()) {
	if c.spare() == nil {
		return
	}
	begun()
	before, ended, warned := c.beginSlowDrain(), false, false
	writer := c.beside(func() {
		for i := 0; !ended; i++ {
			c.writeHot(i)
			c.sleep(time.Second * hotValueBytes / (2 * lowestRate))
		}
	})
	c.await("the new copy of the hot partition catches up", func() error {
		status, err := ask(c.world, c.rest.Cluster)
		warned = warned || err == nil && slices.ContainsFunc(status.Concerns, func(one api.Concern) bool { return one.Kind == string(concern.MovesOutrun) })
		table, err := get[api.Ring](c, api.RingPath)
		if err == nil && !slices.ContainsFunc(table.Partitions[before.ID].InSync, func(r api.Replica) bool { return !before.Holds(r.Node) }) {
			return fmt.Errorf("it is %+v", table.Partitions[before.ID])
		}
		return err
	})
	ended = true
	writer()
	c.check(truth, warned, "writes have outrun the rate limit of a move, and the status has not said so")
}

// repairBesideDrain removes a dead node while a slow move has the only place of two nodes. Each re-replication must begin without it.
func repairBesideDrain(c *cluster, begun func()) {
	if len(c.holders()) < c.replicas+2 || !c.mayLoseData() {
		return
	}
	begun()
	hot := c.beginSlowDrain()
	table := need(get[api.Ring](c, api.RingPath))
	s := pick(c.world, slices.DeleteFunc(c.of(identity.Node), func(s *server) bool {
		return table.Partitions[hot.ID].Holds(s.id) || !slices.ContainsFunc(table.Partitions, func(p api.Partition) bool { return p.Holds(s.id) })
	})...)
	if s == nil {
		return
	}
	c.causes++
	s.cutPower()
	c.dismiss(s, words("remove %s --yes", s.id), false)
	began := time.Now()
	c.awaitTransfer("a re-replication begins", func(t *api.Transfer) bool { return t.Reason == "repair" && t.Phase != "waits" })
	c.check(progress, time.Since(began) < noticeWithin, "the first re-replication has waited for %v", time.Since(began))
}
