//go:build sim

package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/api"
)

// failOverInTransactions ends a primary at each step of two-phase commit that logs an entry, and at one that sends a
// message.
func failOverInTransactions(c *cluster, begun func()) {
	begun()
	message := pick(c.world, "txn.vote", "txn.commit", "txn.confirm", "txn.answer")
	for i, step := range []string{"txn.prepare", "txn.decide", "txn.resolve", message} {
		if i > 0 {
			c.await("the copies are in sync", c.notInSync)
		}
		c.failOverAt(step)
	}
}

// primariesApart returns two partitions. If it can, it chooses a peer whose primary is no follower of the victim.
func (c *cluster) primariesApart() (victim, peer *api.Partition) {
	all := c.partitions()
	order := c.random.Perm(len(all))
	victim = &all[order[0]]
	for _, i := range order[1:] {
		if peer = &all[i]; !victim.Holds(peer.Primary.Node) || peer.Primary.Node == victim.Primary.Node {
			break
		}
	}
	return victim, peer
}

// failOverAt cuts a primary from its followers at a step of a transaction. It still answers the repeated messages of
// the other partition for a while, and then loses power. So its successor lacks all that it has logged since the step.
func (c *cluster) failOverAt(step string) {
	victim, peer := c.primariesApart()
	s := c.server(victim.Primary.Node)
	if s == nil || s.run == nil {
		return
	}
	defer c.hold(s)()
	c.say("  of %s at %s, in partition %d beside %d", s, step, victim.ID, peer.ID)
	c.causes += 2
	keys := []string{c.prefixIn(peer.ID), c.prefixIn(victim.ID)}
	if slices.Contains([]string{"txn.decide", "txn.commit", "txn.answer"}, step) { // the steps of the home
		slices.Reverse(keys)
	}
	followers := slices.DeleteFunc(c.holders(), func(f *server) bool { return f == s || !victim.Holds(f.id) })
	for _, f := range followers {
		defer f.trouble()() //nolint:gocritic // it lasts until the fault ends
	}
	struck, end := context.WithTimeout(context.Background(), askTimeout)
	defer end()
	var heals []func()
	at := trap{s.run.process, step}
	c.knobs.setTrap(at, func() {
		for _, f := range followers {
			heals = append(heals, c.network.Cut(s.ip, f.ip))
		}
		end()
	})
	var outcome error
	wait := c.beside(func() { outcome = c.transact(putLine(keys[0]), putLine(keys[1])) })
	c.outside(func() { <-struck.Done() })
	c.knobs.setTrap(at, nil)
	if len(heals) > 0 {
		c.answered("a failover at "+step, nil)
	}
	c.sleep(pick(c.world, 5*time.Millisecond, 400*time.Millisecond, 900*time.Millisecond))
	heals = append(heals, s.cutPower())
	c.network.Reset(s.ip) // the cut links must not deliver what they have held back
	c.aim("a successor in a transaction", 250*time.Millisecond, func() bool {
		return c.partitions()[victim.ID].Primary.Node != s.id
	})
	for _, heal := range heals {
		heal()
	}
	s.restart()
	wait()
	c.await("the transaction has written both keys or none", func() error {
		home, homeErr := c.export(keys[0])
		other, otherErr := c.export(keys[1])
		if err := errors.Join(homeErr, otherErr); err != nil {
			return err
		}
		c.check(safety, outcome != nil || len(home)+len(other) == 2,
			"after a failover at %s, an acknowledged transaction has written only %v and %v", step, home, other)
		if len(home) != len(other) {
			return errors.New("it has written one")
		}
		return nil
	})
}
