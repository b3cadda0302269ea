package node

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/ring"
)

func changeOf(id ring.PartitionID, expected ring.Epoch) replica.ChangeRequest {
	return replica.ChangeRequest{Expected: expected, Desired: ring.Partition{ID: id}}
}

func TestChangesOfOneStepShareACall(t *testing.T) {
	requests := make([]replica.ChangeRequest, 4096)
	for i := range requests {
		requests[i] = changeOf(ring.PartitionID(i), 1)
	}
	requests[7].CanWait = true
	for range 20 {
		c := newConfigChanger(nil)
		go c.add(requests, false)
		<-c.wakeup
		require.Equal(t, len(requests)-1, len(c.takeBatch()))
	}
}

func TestLateAnswerHoldsUpOnlyItsOwnPartitions(t *testing.T) {
	for answerTakes, want := range map[time.Duration][]string{
		100 * time.Millisecond: {"0s: [0]", "100ms: [0 1 2]"},
		2 * time.Second:        {"0s: [0]", "250ms: [1 2]", "2s: [0]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, began, calls := newConfigChanger(nil), time.Now(), make(chan string, 8)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			c.add([]replica.ChangeRequest{changeOf(0, 1)}, false)
			for id := range ring.PartitionID(3) {
				time.AfterFunc(time.Duration(id+1)*time.Millisecond, func() { c.add([]replica.ChangeRequest{changeOf(id, 1)}, false) })
			}
			c.sendLoop(ctx, func(_ context.Context, batch []replica.ChangeRequest) {
				var ids []ring.PartitionID
				for i := range batch {
					ids = append(ids, batch[i].Desired.ID)
				}
				calls <- fmt.Sprintf("%v: %v", time.Since(began), ids)
				time.Sleep(answerTakes) //nolint:forbidigo // the call takes this long, in virtual time
			})
			require.Len(t, calls, len(want))
			for _, call := range want {
				require.Equal(t, call, <-calls)
			}
		})
	}
}

func TestOutdatedChangesAreNotSent(t *testing.T) {
	c := newConfigChanger(nil)
	c.add([]replica.ChangeRequest{changeOf(0, 1), changeOf(1, 2), changeOf(2, 1)}, false)
	c.dropOutdated([]ring.Partition{{ID: 0, Epoch: 2}, {ID: 1, Epoch: 2}, {ID: 3, Epoch: 2}})
	require.Equal(t, []replica.ChangeRequest{changeOf(1, 2), changeOf(2, 1)}, c.takeBatch())
}
