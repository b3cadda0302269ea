package member

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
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

// TestAllDamaged damages every node. The directories with the last in-sync copies are not replaced. The test salvages
// the readable data of one of them and recovers the cluster from it. Then the coordinators let empty directories replace
// the damaged ones.
func TestAllDamaged(t *testing.T) {
	slowtest.Mark(t)
	c := newTestCluster(t, nil)
	// A node that stops leaves each in-sync set that keeps min_insync without it. So the order decides who has the last copies.
	c.nodes["n1"].cancel()
	require.NoError(t, c.end("n1"))
	c.flipLog("n1")
	await.Until(t, "only n2 and n3 are in sync", func() bool {
		return !slices.ContainsFunc(c.client.Table().Partitions, func(p ring.Partition) bool { return state.NodesOf(p.InSync) != "n2, n3" })
	})
	last := []string{"n2", "n3"}
	for _, id := range last {
		c.nodes[id].cancel()
	}
	for _, id := range last {
		require.NoError(t, c.end(id))
		c.flipLog(id)
	}
	for _, id := range []string{"n1", "n2", "n3"} {
		c.start(id)
	}
	c.awaitReplaced("n1")
	for _, id := range last {
		require.ErrorContains(t, c.end(id), "nothing was moved")
		require.FileExists(t, filepath.Join(c.dir, id, "QUARANTINED"))
		require.NoDirExists(t, filepath.Join(c.dir, id, "quarantine-1"))
	}

	found, damage, err := store.Salvage(filepath.Join(c.dir, "n2"), filepath.Join(c.dir, "n4"), store.Options{Node: "n4"})
	require.NoError(t, err)
	require.ErrorIs(t, damage, store.ErrCorrupt)
	require.Len(t, found, 16)
	c.start("n4")
	await.Until(t, "n4 is ready", c.nodes["n4"].Ready)
	c.choose("n4", found)
	c.check()
	for _, id := range last {
		c.start(id)
	}
	for _, id := range last {
		c.awaitReplaced(id)
	}
	c.healthy()
}

// awaitReplaced waits until a node moves its damaged files aside.
func (c *testCluster) awaitReplaced(id string) {
	c.t.Helper()
	await.Until(c.t, "the directory of "+id+" is replaced", func() bool {
		_, err := os.Stat(filepath.Join(c.dir, id, "quarantine-1"))
		return err == nil
	})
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
