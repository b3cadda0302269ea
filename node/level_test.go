package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/testkit/bubble"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// startAlone starts the one node of a cluster, and does not wait for its partition map.
func startAlone(t *testing.T, level uint32, configure func(*Config)) (*virtual, *member) {
	v, m := unstartedVirtual(t), &member{id: "n1"}
	settings := ring.Settings{Partitions: 2, Replicas: 1, MinInSync: 1, Level: level}
	coordinator, stop := startCoordinator(t, v.via, settings, 1)
	t.Cleanup(stop)
	v.coordinator, v.configure = coordinator, configure
	v.start(m)
	return v, m
}

func TestVirtualNodeStopsBelowTheFloor(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		_, m := startAlone(t, clusterlevel.Floor-1, nil)
		require.ErrorContains(t, <-m.done, clusterlevel.UpgradeAdvice)
		require.Zero(t, m.store.Settings(), "the old release must still open the directory")
		require.NoError(t, m.store.Close())
	})
}

func TestVirtualNodeWithoutAMapLetsClientsRetry(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v, m := startAlone(t, ring.NewestLevel, func(c *Config) { c.Seeds = client.StaticSeeds("nowhere:1") })
		defer v.stop(m)
		key := []byte("k")
		parts := []*kringv1.Request_Part{{Op: kringv1.Op_OP_PUT, Key: key}}
		for _, req := range []*kringv1.Request{
			{Op: kringv1.Op_OP_GET}, {Op: kringv1.Op_OP_PUT}, {Op: kringv1.Op_OP_TOUCH},
			{Op: kringv1.Op_OP_INCREMENT, Reservation: 1},
			{Op: kringv1.Op_OP_TRANSACT, Guarded: true, Parts: parts},
		} {
			req.Key, req.RequestId, req.Attempt = key, make([]byte, 16), 1
			resp, err := m.node.Single(t.Context(), req)
			require.NoError(t, err)
			require.Contains(t, []kverr.Code{kverr.Unavailable, kverr.NotPrimary}, resp.GetCode(), resp)
		}
		_, err := m.node.backups.GetPositions(t.Context(), &kringv1.GetPositionsRequest{})
		require.Equal(t, kverr.Unavailable, kverr.CodeOf(kverr.FromGRPC(err)))
	})
}
