package coordinator

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/internal/consensus"
	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

func TestCoordinatorKeepsToItsCluster(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.form(1)
		id := c.leader().coordinator.fsm.clusterID()
		for _, p := range c.processes {
			await.Until(t, "the directory names the cluster", func() bool {
				_, kept, err := ReadIdentity(p.dir)
				require.NoError(t, err)
				return kept == id
			})
			require.Equal(t, id, p.talk.ClusterID())
			require.Equal(t, id, p.coordinator.consensus.Cluster())
			for cluster, welcome := range map[string]bool{"": true, id: true, "other": false} {
				_, err := p.client().GetCluster(guard.ForCluster(timeout(t), cluster), &kringv1.GetClusterRequest{})
				if welcome {
					require.NoError(t, err)
				} else {
					statetest.Refused(t, kverr.WrongCluster, kverr.FromGRPC(err))
				}
			}
		}
		swapped, err := consensus.OpenDisk(t.TempDir(), "c1", testLogger("c1"), nil)
		require.NoError(t, err)
		defer func() { require.NoError(t, swapped.Close()) }()
		require.NoError(t, swapped.SetCluster("other"))
		require.ErrorContains(t, c.processes[0].coordinator.saveClusterID(timeout(t), swapped, id), swapped.Dir()+" belongs to cluster other")
	})
}

// TestCopyOfANodeIsRefused registers a start with the same store and another address, once while the first one runs and
// once after its end.
func TestCopyOfANodeIsRefused(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 1, 1)
		c.allReady()
		n, serving := newNode(1), listen(t, reserve(t)) // the first one's gRPC
		n.member.Address = serving.Addr().String()
		_, err := n.register(t, c.processes[0])
		require.NoError(t, err)
		stop := n.beat(t, c)
		c.formed()
		talk, err := gossip.New(gossip.Config{
			ClusterName: "test", ID: n.member.GetNodeId(), Role: gossip.RoleNode, BindAddr: reserve(t),
			GRPCAddress: n.member.GetAddress(), Join: []string{c.processes[0].gossip},
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, talk.Close()) }()
		leader := c.leader().coordinator
		copied := newNode(1)
		copied.clusterID = n.clusterID
		copied.member.Address, copied.member.BootCount = "127.0.0.1:1", n.member.GetBootCount()+1
		err = leader.checkClonedStore(leader.mapFeed.table(), copied.member)
		statetest.Refused(t, kverr.Unavailable, err) // gossip knows nothing of the first one, but its heartbeats arrive
		join(t, talk)
		await.Until(t, "gossip knows the node", func() bool {
			m, ok := c.processes[0].talk.Member(gossip.RoleNode, n.member.GetNodeId())
			return ok && m.Alive
		})
		_, err = copied.register(t, c.processes[0])
		statetest.Refused(t, kverr.WrongStore, err)
		stop()
		require.NoError(t, errors.Join(talk.Close(), serving.Close()))
		known := leader.mapFeed.table().Member(ring.NodeID(n.member.GetNodeId()))
		later := time.Now().Add(leader.cfg.SilentAfter + time.Second)
		require.NoError(t, leader.heartbeats.checkAddressChange(known, later), "an ordinary restart with a new address")
		_, runs := leader.cfg.Gossip.Elsewhere(gossip.RoleNode, n.member.GetNodeId(), copied.member.GetAddress())
		require.False(t, runs)
	})
}

// join runs the gossip of a node until the test ends.
func join(t *testing.T, talk *gossip.Gossip) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- talk.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("gossip: %v", err)
		}
	})
}

// TestListKeepsTheFirstGateway: the list of gateways has one entry for each ID.
func TestListKeepsTheFirstGateway(t *testing.T) {
	h := newHeartbeatTracker(time.Second, time.Second, 0)
	beat := func(address string, millis int) string {
		require.NoError(t, h.recordGatewayHeartbeat("g1", gatewayHeartbeat{receivedAt: after(millis), address: address}))
		return h.gateways["g1"].address
	}
	require.Equal(t, "a:1", beat("a:1", 0))
	require.Equal(t, "a:1", beat("b:1", 100))
	require.Equal(t, "a:1", beat("a:1", 200))
	require.Equal(t, "b:1", beat("b:1", 1300), "the first one is silent")
}

func TestMetricsOfALeaderEnd(t *testing.T) {
	virtually(t, func(t *testing.T) {
		p := prepareCluster(t, 1, 1).processes[0]
		p.create()
		m := p.coordinator.metrics
		m.copiesAhead.Set(3)
		m.recordMoves(plan.Counts{UnderWay: 1, Waiting: 2, Held: 3})
		(&leader{Coordinator: p.coordinator}).resetLeaderState()
		require.Zero(t, valueOf(t, m.copiesAhead))
		for _, s := range []string{"under_way", "waiting", "held"} {
			require.Zero(t, valueOf(t, m.moves.WithLabelValues(s)), s)
		}
		require.NoError(t, p.talk.Close())
		require.NoError(t, p.coordinator.cfg.Listener.Close())
		require.NoError(t, p.coordinator.cfg.RaftListener.Close())
	})
}

func valueOf(t *testing.T, g prometheus.Gauge) float64 {
	t.Helper()
	var out dto.Metric
	require.NoError(t, g.Write(&out))
	return out.GetGauge().GetValue()
}

func TestOnlyAMemberMayReplaceItsDamagedStore(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 1, 1)
		n := c.form(1)[0]
		req := &kringv1.RegisterRequest{ClusterId: n.clusterID, Member: n.member, OnlyReplaces: true,
			NewestLevel: ring.NewestLevel}
		_, err := c.leader().client().Register(timeout(t), req)
		require.NoError(t, err)
		req.Member = statetest.Member(2)
		_, err = c.leader().client().Register(timeout(t), req)
		require.ErrorContains(t, err, "n2 was removed")
	})
}
