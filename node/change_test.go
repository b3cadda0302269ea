package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/replica"
	"github.com/kringdb/kring/ring"
)

func changeOf(id ring.PartitionID, expected ring.Epoch) replica.ChangeRequest {
	return replica.ChangeRequest{Expected: expected, Desired: ring.Partition{ID: id}}
}

// On a thin link, the answer to a call takes seconds. So a call must not leave with only the first requests of a step.
func TestChangesOfOneStepShareACall(t *testing.T) {
	requests := make([]replica.ChangeRequest, 4096)
	for i := range requests {
		requests[i] = changeOf(ring.PartitionID(i), 1)
	}
	requests[7].CanWait = true
	for range 20 {
		c := newChanger(nil)
		go c.add(requests, false)
		<-c.due
		require.Equal(t, len(requests)-1, len(c.take()))
	}
}

func TestOutdatedChangesAreNotSent(t *testing.T) {
	c := newChanger(nil)
	c.add([]replica.ChangeRequest{changeOf(0, 1), changeOf(1, 2), changeOf(2, 1)}, false)
	c.forget([]ring.Partition{{ID: 0, Epoch: 2}, {ID: 1, Epoch: 2}, {ID: 3, Epoch: 2}})
	require.Equal(t, []replica.ChangeRequest{changeOf(1, 2), changeOf(2, 1)}, c.take())
}
