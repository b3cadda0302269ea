package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

func beatOf(n int, boot uint64) *kringv1.HeartbeatRequest {
	m := statetest.Member(n)
	return &kringv1.HeartbeatRequest{
		Id: m.GetNodeId(), Role: kringv1.HeartbeatRole_HEARTBEAT_ROLE_NODE, StoreId: m.GetStoreId(), BootCount: boot, ClusterId: "k",
		NewestLevel: ring.NewestLevel,
	}
}

func TestAliveCountsOnlyTheNewestStart(t *testing.T) {
	s := statetest.Formed(t)
	h := newHeartbeatTracker(750*time.Millisecond, 3*time.Second, 0)
	now := time.Unix(1000, 0)
	h.startListening(now)
	require.NoError(t, h.recordHeartbeat(beatOf(1, 1), now))
	require.NoError(t, h.recordHeartbeat(beatOf(2, 9), now))
	require.Len(t, h.liveMembers(s.State.Table, now), 1)
	require.Empty(t, h.liveMembers(s.State.Table, now.Add(4*time.Second)))
}

func TestCheckHeartbeat(t *testing.T) {
	s := statetest.Formed(t)
	table := s.State.Table
	require.NoError(t, checkHeartbeat(table, beatOf(1, 1)))
	statetest.Refused(t, kverr.NotFound, checkHeartbeat(table, beatOf(9, 1)))
	statetest.Refused(t, kverr.Unavailable, checkHeartbeat(table, beatOf(1, 2)))
	statetest.Refused(t, kverr.Unavailable, checkHeartbeat(&ring.Table{}, beatOf(1, 1)))
	spoilt := beatOf(1, 1)
	spoilt.StoreId++
	statetest.Refused(t, kverr.WrongStore, checkHeartbeat(table, spoilt))
	spoilt = beatOf(1, 1)
	spoilt.ClusterId = "other"
	statetest.Refused(t, kverr.WrongCluster, checkHeartbeat(table, spoilt))
	spoilt = beatOf(1, 1)
	spoilt.Role = 0
	statetest.Refused(t, kverr.BadRequest, checkHeartbeat(table, spoilt))
	statetest.Refused(t, kverr.BadRequest, checkHeartbeat(table, &kringv1.HeartbeatRequest{}))
	n := statetest.Member(1)
	n.BootCount = 2
	require.NoError(t, s.Apply(statetest.RegisterCommand("k", n)))
	statetest.Refused(t, kverr.WrongStore, checkHeartbeat(s.State.Table, beatOf(1, 1)))
}

func TestGatewaysAreBounded(t *testing.T) {
	h := newHeartbeatTracker(time.Second, time.Second, 0)
	now := time.Unix(1000, 0)
	for i := range maxGateways {
		require.NoError(t, h.recordGatewayHeartbeat(string(rune('a'+i)), gatewayHeartbeat{receivedAt: now, address: "x"}))
	}
	statetest.Refused(t, kverr.Busy, h.recordGatewayHeartbeat("one more", gatewayHeartbeat{receivedAt: now, address: "x"}))
	require.NoError(t, h.recordGatewayHeartbeat("one more", gatewayHeartbeat{receivedAt: now.Add(2 * gatewayExpiry), address: "x"}))
	require.Len(t, h.gatewayList(now.Add(2*gatewayExpiry)), 1)
}
