package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

// TestBusyOverTheNetwork sends many requests for one key. The node that leads the key must name it.
func TestBusyOverTheNetwork(t *testing.T) {
	slowtest.Mark(t)
	c := newCluster(t, 3, ring.Settings{Partitions: 16, Replicas: 3, MinInSync: 2})
	cl := c.client()
	_, err := cl.Put(t.Context(), []byte("hot"), []byte("value"))
	require.NoError(t, err)
	for range 3000 {
		_, err := cl.Get(t.Context(), []byte("hot"))
		require.NoError(t, err)
	}
	found := ring.NodeID("")
	for _, n := range cl.Busy(t.Context(), 5) {
		require.NoError(t, n.Err)
		for _, k := range n.Busy.GetKeys() {
			require.Equal(t, "hot", string(k.GetKey()))
			require.Positive(t, k.GetReadsPerSecond())
			require.Equal(t, "127.0.0.1", string(n.Busy.GetClients()[0].GetKey()))
			found = n.Node
		}
	}
	require.Equal(t, cl.Locate([]byte("hot")).Partition.Primary.Node, found)
}
