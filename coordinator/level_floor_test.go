package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

func TestOnlyRunningOldMembersKeepAClusterBelowTheFloor(t *testing.T) {
	const old = clusterlevel.Floor - 1
	now := time.Now()
	check := func(level uint32, m gossip.Member, heard time.Duration) error {
		c := &Coordinator{
			cfg: DefaultConfig(), mapFeed: newMapFeed(), heartbeats: newHeartbeatTracker(time.Second, time.Second, 0),
			gossipMembers: func() []gossip.Member { return []gossip.Member{m} },
		}
		nodes := []ring.Member{{Node: "n1"}}
		c.mapFeed.current.Store(&ring.Table{Settings: ring.Settings{Level: level}, Members: nodes})
		c.heartbeats.nodes["n1"] = nodeHeartbeat{receivedAt: now.Add(-heard), maxSupportedLevel: old}
		return checkNoMemberBelowFloor(c, now)
	}
	running := gossip.Member{Role: gossip.RoleGateway, ID: "g1", Alive: true, NewestLevel: old}
	require.ErrorContains(t, check(3, running, time.Hour), ": gateway g1. ")
	require.ErrorContains(t, check(3, gossip.Member{}, 0), ": node n1. ")
	require.NoError(t, check(clusterlevel.Floor, running, 0), "they are refused instead")
	require.NoError(t, check(3, gossip.Member{NewestLevel: old}, time.Hour))
	require.NoError(t, check(3, gossip.Member{Alive: true, Leaving: true}, time.Hour))
	require.NoError(t, check(3, gossip.Member{Alive: true, NewestLevel: clusterlevel.Floor}, time.Hour))
}

// TestRebuiltClusterRaisesItselfOnceOldMembersAreGone also restarts the leader just before the raise.
func TestRebuiltClusterRaisesItselfOnceOldMembersAreGone(t *testing.T) {
	virtually(t, func(t *testing.T) {
		l := newLossy(t)
		l.last.Settings.Level = 3
		p := l.fresh("c7")
		config := RebuildConfig{RestoreConfig: l.config(p), Nodes: l.know(&kringv1.KnownAccess{})}
		_, err := Rebuild(timeout(t), config, agree)
		require.NoError(t, err)
		p.create()
		members := p.coordinator.gossipMembers
		p.coordinator.gossipMembers = func() []gossip.Member {
			return append(slices.Clone(members()), gossip.Member{Role: gossip.RoleGateway, ID: "g1", Alive: true})
		}
		p.run()
		level := func() uint32 { return p.coordinator.mapFeed.table().Settings.Level }
		began := time.Now()
		await.Until(t, "the leader has waited in vain", func() bool {
			return p.coordinator.leaderReady.Load() && time.Since(began) > 3*firstHeartbeatsTimeout
		})
		require.EqualValues(t, 3, level())
		require.False(t, p.coordinator.Ready())
		_, err = p.client().RaiseLevel(timeout(t), &kringv1.RaiseLevelRequest{})
		require.ErrorContains(t, kverr.FromGRPC(err), "gateway g1")

		p.stop()
		p.start()
		await.Until(t, "the raise", func() bool { return level() == clusterlevel.Floor })
		require.True(t, p.coordinator.Ready())
	})
}
