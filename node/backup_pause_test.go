package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TestVirtualContinuousBackupRestsAfterFailedCuts: while one transaction is slow, each attempt of a cut pauses all others in vain.
func TestVirtualContinuousBackupRestsAfterFailedCuts(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		stopped, resume := c.stopAt(entry.OpResolve)
		done := c.transfer()
		<-stopped
		backups, err := c.cl.Backups()
		require.NoError(t, err)
		taken := inBackground(func() error {
			_, err := backups.Positions(t.Context(), &kringv1.BackupPositionsRequest{Exact: true, Stream: true})
			return err
		})
		const looks, lookEvery = 100, 25 * time.Millisecond
		paused, e := 0, c.primary(homePartition).node.engine
		for range looks {
			c.pass(lookEvery)
			e.withCore(func(replica.Time, *replica.Core) {
				if e.backup.pauseID != 0 {
					paused++
				}
			})
		}
		require.Positive(t, paused)
		require.LessOrEqual(t, paused, looks/8)
		resume()
		require.NoError(t, <-taken)
		require.NoError(t, <-done)
	})
}
