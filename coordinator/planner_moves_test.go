package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestLimitsInAnswersToNodes(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 1, 2)
		n := c.form(2)[0]
		await.Until(t, "limits", func() bool {
			resp, err := c.processes[0].client().Heartbeat(timeout(t), &kringv1.HeartbeatRequest{
				ClusterId: n.clusterID, Id: n.member.GetNodeId(), Role: kringv1.HeartbeatRole_HEARTBEAT_ROLE_NODE,
				NewestLevel: ring.NewestLevel,
				StoreId:     n.member.GetStoreId(), BootCount: n.member.GetBootCount(),
			})
			require.NoError(t, err)
			return resp.GetTransferLimits().GetBytesPerSecond() == state.DefaultNodeBytesPerSecond
		})
		await.Until(t, "client latency", func() bool { // the figures of a silent gateway are not known
			resp, err := c.processes[0].client().Heartbeat(timeout(t), &kringv1.HeartbeatRequest{
				ClusterId: n.clusterID, Id: "g1", Role: kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY,
				NewestLevel: ring.NewestLevel,
				Latency: &kringv1.LatencyCounts{
					UpperMicros: []uint64{1000}, Counts: []uint64{1000}, OverMillis: 200,
				},
			})
			require.NoError(t, err)
			require.Nil(t, resp.GetTransferLimits())
			var r kringv1.GetRebalanceResponse
			c.processes[0].coordinator.moves.Report(&r, time.Now())
			return r.GetClients().GetP99Micros() >= 1000
		})
	})
}
