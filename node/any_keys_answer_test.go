package node

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// TestVirtualAcknowledgedWriteNeedsNoHome cuts the power of the home and the participant, and restarts only the
// participant. The client must have an acknowledgement exactly if the participant can serve the write alone (rule 8).
func TestVirtualAcknowledgedWriteNeedsNoHome(t *testing.T) {
	settings := ring.Settings{Partitions: anyKeys.Partitions, Replicas: 1, MinInSync: 1}
	for _, synced := range []bool{true, false} {
		withTraps(t, settings, func(t *testing.T, c *trapped) {
			home, other := c.primary(homePartition), c.primary(otherPartition)
			disk, release := c.disks[other.id], make(chan struct{})
			durable := make(chan *vfs.MemFS, 1)
			if !synced {
				c.trap.Store(&trap{node: other.id, op: entry.OpResolve, moment: logged, run: func() {
					c.heldSyncs.Store(&release)
					durable <- disk.CrashClone(vfs.CrashCloneCfg{})
				}})
			}
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			_, writeErr := c.cl.Atomic(ctx, puts("v", c.a, c.b))
			if synced {
				durable <- disk.CrashClone(vfs.CrashCloneCfg{})
			}
			afterCrash := <-durable
			close(release)
			rng := rand.New(rand.NewPCG(1, 1))
			c.powerCut(home, rng)
			c.powerCut(other, rng)
			c.disks[other.id] = afterCrash
			c.start(other)

			_, readErr := c.cl.Get(t.Context(), c.b)
			require.Equal(t, synced, readErr == nil, "the read: %v", readErr)
			require.Equal(t, synced, writeErr == nil, "the transaction: %v; the read: %v", writeErr, readErr)
		})
	}
}
