package coordinator

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TestChangeBatcher checks that the changes of several callers form one batch, in which each caller knows its part. The
// first caller decides the batch when it is due.
func TestChangeBatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g changeBatcher
		g.sealBatch(nil, time.Now())
		var mu sync.Mutex
		firsts, places := 0, map[int]bool{}
		var asking sync.WaitGroup
		for range 5 {
			asking.Go(func() {
				b, from, first := g.addChanges(make([]*kringv1.ChangePartitionCommand, 2))
				if first {
					wait := g.flushDelay(plan.GatherForClients, time.Now())
					require.Equal(t, plan.GatherForClients, wait)
					<-time.After(wait)
					g.sealBatch(b, time.Now())
					require.Len(t, b.changes, 10)
					close(b.done)
				}
				<-b.done
				mu.Lock()
				defer mu.Unlock()
				places[from] = true
				if first {
					firsts++
				}
			})
		}
		asking.Wait()
		require.Equal(t, 1, firsts)
		require.Equal(t, map[int]bool{0: true, 2: true, 4: true, 6: true, 8: true}, places)

		_, from, first := g.addChanges(make([]*kringv1.ChangePartitionCommand, 1))
		require.True(t, first, "the next batch")
		require.Zero(t, from)
	})
}
