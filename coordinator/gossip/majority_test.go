package gossip

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/await"
)

// TestSeedsFollowMostOfJoin: the first address in Join has passed to another cluster, whose coordinator has started later.
func TestSeedsFollowMostOfJoin(t *testing.T) {
	t.Parallel()
	coordinator := func(cluster, id, grpc string, join ...string) string {
		return start(t, func(c *Config) { c.ClusterID, c.ID, c.GRPCAddress, c.Join = cluster, id, grpc, join }).Addr()
	}
	c1 := coordinator("own", "c1", "127.0.0.1:1")
	c2 := coordinator("own", "c2", "127.0.0.1:2", c1)
	stranger := coordinator("other", "c1", "127.0.0.1:3")
	own := []string{"127.0.0.1:1", "127.0.0.1:2"}

	// gateway contacts each address only when the test says so.
	gateway := func(join ...string) *Gossip {
		g, err := New(Config{ClusterName: "test", ID: "g1", Role: RoleGateway, BindAddr: "127.0.0.1:0", Join: join})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, g.Close()) })
		g.calls.until = time.Now().Add(time.Hour)
		return g
	}
	reach := func(g *Gossip, address string) {
		await.Until(t, "an answer", func() bool {
			g.call(t.Context(), address)
			return len(g.view.clustersAt(map[string]bool{address: true})) == 1
		})
	}

	g := gateway(stranger, c1, c2)
	reach(g, stranger)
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
	g.calls.until = time.Time{}
	require.Contains(t, g.Seeds(), own[0], "silent addresses delay a start only briefly")

	g = gateway(stranger, c1)
	reach(g, stranger)
	reach(g, c1)
	require.Empty(t, g.Seeds(), "neither cluster has more addresses")
	require.NoError(t, g.SetCluster("other"))
	require.Equal(t, []string{"127.0.0.1:3"}, g.Seeds(), "a member of a cluster needs no majority")
}
