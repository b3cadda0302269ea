package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// countedRead reads partition 0 at one node, without retries. It counts the answer as a stream does.
func countedRead(n *Node, epoch uint64) error {
	answer := &scanSink{done: make(chan struct{})}
	answer.remaining.Store(1)
	r := &request{sink: answer, req: &kringv1.Request{Op: kringv1.Op_OP_GET, Key: raceKey, Epoch: epoch}}
	n.diskReads.readAsync(n, r, n.cfg.Clock())
	<-answer.done
	n.recordLatencyAndFailure(r)
	return errorOf(&r.response, nil)
}

// reportsErrors waits for heartbeats, and reports whether any has had errors since the start.
func (c *raceCluster) reportsErrors() bool {
	c.pass(time.Second)
	c.coordinator.mu.Lock()
	defer c.coordinator.mu.Unlock()
	return c.coordinator.sawErrors
}

func TestRaceRetriesDuringAHandoverAreNoErrors(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		c.coordinator.mu.Lock()
		c.coordinator.allowed = new(0) // the partition stays closed for a second
		c.coordinator.mu.Unlock()
		n := c.n1.node
		n.engine.step(&replica.Release{Epoch: ring.Epoch(c.epoch(0)), To: c.n2.node.self()})
		require.ErrorContains(t, countedRead(n, c.epoch(0)), "being handed over")
		mustPut(t, c.cl, "k", "v")
		require.False(t, c.reportsErrors())
	})
}

func TestRaceRetriesAtANewPrimaryAreNoErrors(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		mustPut(t, c.cl, "k", "v")
		n, next := c.n2.node, c.epoch(0)+1
		resume := c.hold(c.n2, afterRead, func() error { return countedRead(n, next) })
		c.makePrimary(c.n2, 0)
		require.ErrorContains(t, resume(), "has just opened")
		require.False(t, c.reportsErrors())
	})
}

func TestRaceRetriesAtAStalledPrimaryAreErrors(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		mustPut(t, c.cl, "k", "v")
		n := c.n2.node
		c.fabric.setCut("n1", "n2", true)
		defer c.fabric.setCut("n1", "n2", false)
		c.coordinator.decide(t, 0, func(p *ring.Partition) { p.Primary = n.self() })
		c.pass(5 * time.Second)
		require.ErrorContains(t, countedRead(n, c.epoch(0)), "not open yet")
		require.True(t, c.reportsErrors())
	})
}

func TestRaceAWriteWithoutItsReplicaIsAnError(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		c.fabric.setCut("n1", "n2", true)
		defer c.fabric.setCut("n1", "n2", false)
		c.pass(5 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.cl.Put(ctx, raceKey, nil)
		require.Error(t, err)
		require.True(t, c.reportsErrors())
	})
}
