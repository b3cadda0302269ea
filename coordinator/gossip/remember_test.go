package gossip

import (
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
