package gossip

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
)

// The only coordinator returns under a new address, which is in no node's Join.
func TestFindsTheOthersFromANewAddress(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "addresses")
	first := start(t, func(c *Config) { c.Remember = file })
	node := start(t, func(c *Config) {
		c.ID, c.Role, c.Join, c.GRPCAddress, c.RaftAddress = "n1", RoleNode, []string{first.Addr()}, "127.0.0.1:7001", ""
	})
	await.Until(t, "the node's address is kept", func() bool {
		b, err := os.ReadFile(file)
		return err == nil && strings.TrimSpace(string(b)) == node.Addr()
	})
	old := first.Addr()
	first.kill()
	again := start(t, func(c *Config) { c.Remember, c.Join, c.GRPCAddress = file, []string{old}, "127.0.0.1:6001" })
	require.NotEqual(t, old, again.Addr())
	until(t, node.Gossip, "the coordinator at its new address", func(m map[string]Member) bool {
		return m["c1"].Alive && m["c1"].GRPCAddress == "127.0.0.1:6001"
	})
}

// However many members a role has, they do not displace the other roles.
func TestRemembersEveryRole(t *testing.T) {
	var members []Member
	for role, count := range map[Role]int{RoleCoordinator: 9, RoleNode: 100, RoleGateway: 2} {
		for i := range count {
			members = append(members, Member{Role: role, Alive: true, Address: fmt.Sprint(role, "-", i)})
		}
	}
	require.Equal(t, []string{"coordinator-1", "node-0", "gateway-0", "coordinator-2", "node-1", "gateway-1", "coordinator-3", "node-2"},
		strings.Fields(formatAddressFile(members, "coordinator-0")))
}

func TestRemembersMembersThatSeemDead(t *testing.T) {
	members := []Member{
		{Role: RoleNode, Address: "dead-node"}, {Role: RoleNode, Address: "node", Alive: true},
		{Role: RoleGateway, Address: "stopped-gateway", Leaving: true}, {Role: RoleGateway, Address: "dead-gateway"},
	}
	require.Equal(t, []string{"node", "dead-gateway", "dead-node"}, strings.Fields(formatAddressFile(members, "self")))
}

func TestRememberedAddressCountsOnlyForTheOwnCluster(t *testing.T) {
	t.Parallel()
	for cluster, joins := range map[string]bool{"own": true, "other": false, "": false} {
		caller := start(t, func(c *Config) { c.ClusterID = "own" })
		there := start(t, func(c *Config) { c.ID, c.ClusterID = "c2", cluster })
		caller.rejoin(there.Addr(), 0)
		require.Equal(t, joins, caller.joined.Load(), cluster)
	}
}

func TestForgetsARemovedMember(t *testing.T) {
	var g Gossip
	g.SetRemoved(func(m Member) bool { return m.ID != "member" })
	require.Equal(t, []Member{{ID: "member"}, {ID: "joins", Alive: true}},
		g.withoutRemovedMembers([]Member{{ID: "member"}, {ID: "removed"}, {ID: "joins", Alive: true}}))
}
