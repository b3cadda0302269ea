package node

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
)

// TestTokensOutliveARestart: a node keeps the list of tokens for gateways and restored coordinators, also if it restarts
// without a coordinator. It does not use such a list itself, because it may be old.
func TestTokensOutliveARestart(t *testing.T) {
	c := newCluster(t, 1, ring.Settings{Partitions: 4, Replicas: 1, MinInSync: 1})
	m := c.members[0]
	asked := func(cluster string) (*kringv1.KnownAccess, error) {
		resp, err := m.node.GetAccess(t.Context(), &kringv1.GetAccessRequest{ClusterId: cluster})
		return resp.GetAccess(), err
	}
	await.Until(t, "the node knows that there are no tokens", func() bool {
		known, err := asked("test")
		return err == nil && known != nil && known.GetList() == nil
	})
	_, err := asked("another")
	require.Equal(t, kverr.WrongCluster, kverr.CodeOf(kverr.FromGRPC(err)))

	list := &kringv1.AccessList{Version: 5, Tokens: []*kringv1.Token{{Name: "anonymous", Read: [][]byte{[]byte("public/")}}}}
	c.coordinator.mu.Lock()
	c.coordinator.access = list
	c.coordinator.mu.Unlock()
	await.Until(t, "the list is on the disk", func() bool {
		var kept kringv1.KnownAccess
		b, err := m.store.Access()
		require.NoError(t, err)
		require.NoError(t, proto.Unmarshal(b, &kept))
		return proto.Equal(list, kept.GetList())
	})
	c.stop(m)
	c.coordinator.server.Stop()
	c.start(m)
	known, err := asked("test")
	require.NoError(t, err)
	require.True(t, proto.Equal(list, known.GetList()))
	require.True(t, proto.Equal(list, records(t, m.node, &kringv1.GetRecordsRequest{}).GetAccess().GetList()))
	_, err = m.node.checkToken(t.Context(), "", 0)
	require.Equal(t, kverr.Unavailable, kverr.CodeOf(err))
}

// TestReservationsNeedTheRightToWrite: a caller that may only read a key cannot delay its writes.
func TestReservationsNeedTheRightToWrite(t *testing.T) {
	var n Node
	access.Learn(&n.accessList, &kringv1.HeartbeatResponse{Access: &kringv1.AccessList{Version: 1, Tokens: []*kringv1.Token{
		{Name: "anonymous", Read: [][]byte{[]byte("public/"), []byte("own/")}, Write: [][]byte{[]byte("own/")}},
	}}})
	for key, want := range map[string]uint64{"own/a": 7, "public/a": 0} {
		req := &kringv1.Request{Op: kringv1.Op_OP_TRANSACT, Reservation: 7, Parts: []*kringv1.Request_Part{{Op: kringv1.Op_OP_GET, Key: []byte(key)}}}
		require.NoError(t, (&caller{node: &n}).authorize(req))
		require.Equal(t, want, req.GetReservation(), key)
	}
}
