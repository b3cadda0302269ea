package member

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
	"github.com/kringdb/kring/ring/ringpb"
)

// flipLog flips a bit in the first frame of a stopped node's log.
func (c *testCluster) flipLog(id string) {
	c.t.Helper()
	names, err := filepath.Glob(filepath.Join(c.dir, id, "log", "*.log"))
	require.NoError(c.t, err)
	b, err := os.ReadFile(names[0])
	require.NoError(c.t, err)
	b[300] ^= 4
	require.NoError(c.t, os.WriteFile(names[0], b, 0o600))
}

// TestAllDamaged damages every node. No directory is replaced, since no complete copy would be left. The test salvages
// the readable data of one node and recovers the cluster from it. Then the coordinators let empty directories replace
// the damaged ones.
func TestAllDamaged(t *testing.T) {
	c := newTestCluster(t, nil)
	old := []string{"n1", "n2", "n3"}
	for _, id := range old {
		c.nodes[id].cancel()
	}
	for _, id := range old {
		require.NoError(t, <-c.nodes[id].ended)
		c.flipLog(id)
	}
	for _, id := range old {
		c.start(id)
	}
	for _, id := range old {
		err := <-c.nodes[id].ended
		require.ErrorContains(t, err, "nothing was moved")
		require.FileExists(t, filepath.Join(c.dir, id, "QUARANTINED"))
		require.NoDirExists(t, filepath.Join(c.dir, id, "quarantine-1"))
		delete(c.nodes, id)
	}

	found, damage, err := store.Salvage(filepath.Join(c.dir, "n2"), filepath.Join(c.dir, "n4"), store.Options{Node: "n4"})
	require.NoError(t, err)
	require.ErrorIs(t, damage, store.ErrCorrupt)
	require.Len(t, found, 16)
	c.start("n4")
	await.Until(t, "n4 is ready", c.nodes["n4"].Ready)
	c.choose("n4", found)
	c.check()
	for _, id := range old {
		c.start(id)
	}
	await.Until(t, "the damaged directories are replaced", func() bool {
		for _, id := range old {
			if _, err := os.Stat(filepath.Join(c.dir, id, "quarantine-1")); err != nil {
				return false
			}
		}
		return true
	})
	c.healthy()
}

// choose recovers every partition from the copies on one node, as kring recover does.
func (c *testCluster) choose(id string, copies []store.Salvaged) {
	c.t.Helper()
	coordinators, err := client.NewCoordinators(client.CoordinatorsConfig{Seeds: c.nodes[id].gossip.Seeds, DialOptions: identity.Security{}.DialOptions()})
	require.NoError(c.t, err)
	defer func() { require.NoError(c.t, coordinators.Close()) }()
	await.Until(c.t, "the copies are chosen", func() bool {
		t := c.client.Table()
		req := &kringv1.RecoverPartitionsRequest{ClusterId: t.Settings.ClusterID}
		m := t.Member(ring.NodeID(id))
		if m == nil {
			return false
		}
		for _, found := range copies {
			req.Items = append(req.Items, &kringv1.RecoverPartitionsRequest_Item{
				Partition: uint32(found.Partition), ExpectedEpoch: uint64(t.Partition(found.Partition).Epoch),
				Chosen: ringpb.FromReplica(m.Replica()), HighestKnownSeq: found.Last,
			})
		}
		resp, err := coordinators.RecoverPartitions(c.t.Context(), req)
		require.NoError(c.t, err)
		for _, r := range resp.GetResults() {
			if r.GetDecided() == nil {
				return false
			}
		}
		return true
	})
}
