package node

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

var idleNodes = flag.Int("idle.nodes", 18, "nodes of the larger cluster in TestVirtualIdleCost; a multiple of 3")

var inGroups = ring.Settings{Partitions: anyKeys.Partitions, Replicas: 3, MinInSync: 2, GroupSize: 3}

func (m *member) linkCount() int {
	e := m.node.engine
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.links.byPeer)
}

func (m *member) hasLink(to *member) bool {
	e := m.node.engine
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.links.byPeer[to.node.self()] != nil
}

// idleCost returns the most links of a node, and the most frames that a node sends in a second.
func (v *virtual) idleCost(t *testing.T) (links int, frames float64) {
	const seconds = 3
	before := make([]float64, len(v.members))
	for i, m := range v.members {
		before[i] = counted(t, m.node.metrics.peerFrames)
	}
	v.pass(seconds * time.Second)
	for i, m := range v.members {
		links, frames = max(links, m.linkCount()), max(frames, (counted(t, m.node.metrics.peerFrames)-before[i])/seconds)
	}
	return links, frames
}

// TestVirtualIdleCost counts the links and frames of whole nodes, after a transaction over all groups. Each link has one connection
// and one timer.
func TestVirtualIdleCost(t *testing.T) {
	for _, nodes := range []int{6, *idleNodes} {
		bubble.Run(t, func(t *testing.T) {
			settings := inGroups
			for settings.Partitions < uint32(nodes) {
				settings.Partitions *= 2
			}
			v := newVirtual(t, nodes, settings)
			v.healthy()
			var keys [][]byte
			for i := range 64 {
				keys = append(keys, fmt.Appendf(nil, "key %d", i))
			}
			_, err := v.client().Atomic(t.Context(), puts("v", keys...))
			require.NoError(t, err)
			require.True(t, slices.ContainsFunc(v.members, func(m *member) bool { return m.linkCount() > 2 }))
			v.pass(linkIdleTimeout + 2*time.Second)
			links, frames := v.idleCost(t)
			t.Logf("%d nodes: at most %d links and %.1f frames a second for each", nodes, links, frames)
			require.Equal(t, 2, links)
			require.LessOrEqual(t, frames, 2*2*4.0, "four beacons and four answers for each peer")
		})
	}
}

// unlinked waits until the primaries of the home and the participant have no links to each other.
func (c *trapped) unlinked() (home, other *member) {
	home, other = c.primary(homePartition), c.primary(otherPartition)
	await.Until(c.t, "the links end", func() bool {
		c.pass(time.Second)
		return !home.hasLink(other) && !other.hasLink(home)
	})
	return home, other
}

// TestVirtualTransactionOpensLinks: connections take no virtual time, so any delay would be a dropped message or a timer.
func TestVirtualTransactionOpensLinks(t *testing.T) {
	withTraps(t, inGroups, func(t *testing.T, c *trapped) {
		transfer := func(within time.Duration) {
			began := time.Now()
			require.NoError(t, <-c.transfer())
			require.Less(t, time.Since(began), within)
		}
		c.unlinked()
		transfer(10 * time.Millisecond)
		for early := 100 * time.Millisecond; early >= -100*time.Millisecond; early -= 50 * time.Millisecond {
			c.pass(linkIdleTimeout - early) // the links are about to end, or have just ended
			began := time.Now()
			require.Equal(t, []string{"-1", "1"}, valuesOf(t, c.cl, c.a, c.b))
			require.Less(t, time.Since(began), 10*time.Millisecond)
		}
		for _, backwards := range []bool{false, true} {
			from, to := c.unlinked()
			if backwards {
				from, to = to, from
			}
			c.fabric.setCut(string(from.id), string(to.id), true)
			transfer(2 * time.Second)
			c.nothingPending()
			c.fabric.setCut(string(from.id), string(to.id), false)
		}
		require.Equal(t, []string{"-3", "3"}, valuesOf(t, c.cl, c.a, c.b))
	})
}

// TestVirtualRecoveryOpensLinks cuts the power of a primary during a move. Its successor has no link to the other group.
func TestVirtualRecoveryOpensLinks(t *testing.T) {
	withTraps(t, inGroups, func(t *testing.T, c *trapped) {
		rng, transfers := rand.New(rand.NewPCG(1, 1)), 0
		for _, op := range []entry.Op{entry.OpPrepare, entry.OpDecide} {
			for _, victim := range []ring.PartitionID{homePartition, otherPartition} {
				name := fmt.Sprintf("op %d, partition %d", op, victim)
				c.unlinked()
				c.cutPowerAt(name, op, committed, c.primary(victim), rng)
				transfers++
				require.Equal(t, []string{strconv.Itoa(-transfers), strconv.Itoa(transfers)}, valuesOf(t, c.cl, c.a, c.b), name)
				c.separate()
				c.nothingPending()
			}
		}
	})
}
