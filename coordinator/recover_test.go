package coordinator

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/ringpb"
)

// TestRecoverPartitionsRefusesWhatLives checks that a leader that sees the nodes refuses the request and says why. A
// follower forwards the call.
func TestRecoverPartitionsRefusesWhatLives(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 3, 3)
		c.form(3)
		follower := c.followers()[0]
		table := follower.coordinator.mapFeed.table()
		p := &table.Partitions[5]
		req := &kringv1.RecoverPartitionsRequest{ClusterId: "another", Items: []*kringv1.RecoverPartitionsRequest_Item{{
			Partition: 5, ExpectedEpoch: uint64(p.Epoch), Chosen: ringpb.FromReplica(p.Primary),
		}}}
		_, err := follower.client().RecoverPartitions(timeout(t), req)
		statetest.Refused(t, kverr.WrongCluster, kverr.FromGRPC(err))
		req.ClusterId = table.Settings.ClusterID
		resp, err := follower.client().RecoverPartitions(timeout(t), req)
		require.NoError(t, err)
		require.Nil(t, resp.GetResults()[0].GetDecided())
		require.Equal(t, kverr.Conflict, resp.GetResults()[0].GetCode())
		require.Contains(t, resp.GetResults()[0].GetMessage(), "not lost")
		req.Items = append(req.Items, req.GetItems()[0])
		_, err = follower.client().RecoverPartitions(timeout(t), req)
		statetest.Refused(t, kverr.BadRequest, kverr.FromGRPC(err))
	})
}
