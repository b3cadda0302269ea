package gossip

import (
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
)

// TestSeedsFollowMostOfJoin: the first address in Join has passed to another cluster, whose coordinator has started later.
func TestSeedsFollowMostOfJoin(t *testing.T) {
	t.Parallel()
	coordinator := func(cluster, id, grpc string, join ...string) string {
		return start(t, func(c *Config) { c.ClusterID, c.ID, c.GRPCAddress, c.Join = cluster, id, grpc, join }).Addr()
	}
	c1 := coordinator("own", "c1", "127.0.0.1:1")
	c2 := coordinator("own", "c2", "127.0.0.1:2", c1)
	foreignMember := coordinator("other", "c1", "127.0.0.1:3")
	own := []string{"127.0.0.1:1", "127.0.0.1:2"}

	// gateway contacts each address only when the test says so.
	gateway := func(join ...string) *Gossip {
		g, err := New(Config{ClusterName: "test", ID: "g1", Role: RoleGateway, BindAddr: "127.0.0.1:0", Join: join})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, g.Close()) })
		g.joinReplies.deadline = time.Now().Add(time.Hour)
		return g
	}
	reach := func(g *Gossip, address string) {
		await.Until(t, "an answer", func() bool {
			g.resolveAndJoin(t.Context(), address)
			g.resolveAndJoin(t.Context(), address)
			answers := g.queryAllIPs(t.Context(), address)
			g.joinReplies.set(address, answers)
			return len(answers) == 1 && slices.ContainsFunc(g.view.coordinatorsOf(answers[address]), func(m Member) bool { return m.Address == address })
		})
	}

	g := gateway(foreignMember, c1, c2)
	reach(g, foreignMember)
	require.Empty(t, g.Seeds(), "the other addresses may outvote the first answer")
	reach(g, c1)
	reach(g, c2)
	require.Equal(t, own, g.Seeds())

	g = gateway(c1, c2, "127.0.0.1:4")
	reach(g, c1)
	reach(g, c2)
	require.Equal(t, own, g.Seeds(), "a silent address cannot change the result")

	g = gateway(c1, "127.0.0.1:4", "127.0.0.1:5")
	reach(g, c1)
	require.Empty(t, g.Seeds())
	g.joinReplies.deadline = time.Now()
	require.Contains(t, g.Seeds(), own[0], "silent addresses delay a start only briefly")

	g = gateway(foreignMember, c1)
	reach(g, foreignMember)
	reach(g, c1)
	require.Empty(t, g.Seeds(), "neither cluster has more addresses")
	require.NoError(t, g.SetCluster("other"))
	require.Equal(t, []string{"127.0.0.1:3"}, g.Seeds(), "a member of a cluster needs no plurality")
}

// forward passes TCP connections from a listener on to an address, as a load balancer does.
func forward(t *testing.T, front net.Listener, to string) {
	t.Helper()
	var copying sync.WaitGroup
	pass := func(from, to net.Conn) {
		defer to.Close()
		_, _ = io.Copy(to, from) // either side may end first
	}
	copying.Go(func() {
		for {
			near, err := front.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				_ = near.Close()
				continue
			}
			copying.Go(func() { pass(near, far) })
			copying.Go(func() { pass(far, near) })
		}
	})
	t.Cleanup(func() {
		require.NoError(t, front.Close())
		copying.Wait()
	})
}

// TestCallersAreNotJoined: another cluster calls a starting gateway, whose own cluster answers later, behind a load balancer.
func TestCallersAreNotJoined(t *testing.T) {
	t.Parallel()
	for name, id := range map[string]string{"a cluster that exists": "own", "a cluster that is founded": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			front, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			g := start(t, func(c *Config) { c.ID, c.Role, c.Join = "g1", RoleGateway, []string{front.Addr().String()} })
			start(t, func(c *Config) {
				c.ClusterID, c.ID, c.GRPCAddress, c.Join = "other", "c9", "127.0.0.1:3", []string{g.Addr()}
			})
			await.Until(t, "the other cluster has called", func() bool { return len(g.Members()) == 2 })
			require.Empty(t, g.Seeds())
			require.False(t, g.Invited("other"))

			own := start(t, func(c *Config) { c.ClusterID, c.GRPCAddress = id, "127.0.0.1:1" })
			forward(t, front, own.Addr())
			await.Until(t, "the own cluster answers", func() bool { return len(g.Seeds()) > 0 })
			require.Equal(t, []string{"127.0.0.1:1"}, g.Seeds())
			require.NoError(t, own.SetCluster("own"))
			await.Until(t, "a coordinator would follow it", func() bool { return g.Invited("own") })
			require.False(t, g.Invited("other"))
		})
	}
}

func TestReplyNamesOnlyFreshCoordinators(t *testing.T) {
	q := clusterQuery{members: []Member{
		{Role: RoleCoordinator, Address: "a", clusterDigest: 7}, {Role: RoleNode, Address: "b", clusterDigest: 7},
		{Role: RoleGateway, Address: "c"}, {Role: RoleCoordinator, Address: "d", BootID: 4},
	}}
	require.Equal(t, map[uint64]bool{4: true}, q.reply().freshCoordinators)
	require.NoError(t, q.NotifyMerge([]*memberlist.Node{{Name: "broken", Meta: []byte{0xff}}}))
	require.Len(t, q.members, 4)
}
