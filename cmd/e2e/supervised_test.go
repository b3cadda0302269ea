package e2e

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring/concern"
)

// startSupervised starts a cluster with the settings of the Kubernetes manifests.
func startSupervised(t *testing.T) *changing {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	c := &changing{}
	c.fixture = start(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 1, Partitions: 16}, func(dir string, layout *local.Topology) local.Runner {
		c.dir = dir
		return local.Processes{
			Binary: kring, LogDir: filepath.Join(dir, "logs"),
			Env: append(resources.SharedMachineEnv(len(layout.Members)), "KRING_STOP_WAIT=1h", "KRING_BOOTSTRAP_WAIT=24h", "KRING_MACHINE=host1"),
		}
	})
	t.Cleanup(func() { // if the nodes stopped one after the other, the second one would wait
		for _, m := range c.Topology().MembersWithRole(local.Node) {
			if c.Running(m.ID) {
				require.NoError(t, c.Kill(m.ID))
			}
		}
	})
	return c
}

// stopLater signals a member. The channel receives the result of its stop.
func (f *fixture) stopLater(id string) <-chan error {
	handle, stopped := f.Handle(id), make(chan error, 1)
	go func() { stopped <- handle.Stop(2 * healthyWithin) }()
	return stopped
}

func hasConcern(c *api.Cluster, kind concern.Kind, member string) bool {
	return slices.ContainsFunc(c.Concerns, func(found api.Concern) bool { return found.Kind == string(kind) && found.Member == member })
}

// TestStopWaitsForTheOtherCopies signals a node while another one is down. Then it signals all nodes, which must not wait
// for each other.
func TestStopWaitsForTheOtherCopies(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	c := startSupervised(t)
	require.NoError(t, c.Kill("n1"))
	c.await(t, "n1 down", func(_ *api.Ring, cluster *api.Cluster) bool { return cluster.Nodes.Up == 2 })
	stopped := c.stopLater("n3")
	c.await(t, "a warning about n3", func(_ *api.Ring, cluster *api.Cluster) bool {
		return hasConcern(cluster, concern.StopWaits, "node n3") && hasConcern(cluster, concern.SharedMachine, "machine host1")
	})
	const n = 50
	require.NoError(t, each(t, n, func(ctx context.Context, i int) error { return c.putInTheEnd(ctx, i, 0) }))
	require.Empty(t, stopped, "n3 serves")

	require.NoError(t, c.Start("n1"))
	require.NoError(t, <-stopped)
	require.NoError(t, each(t, n, func(ctx context.Context, i int) error { return c.putInTheEnd(ctx, i, 1) }), "n1 and n2 serve")
	for _, stopped := range []<-chan error{c.stopLater("n1"), c.stopLater("n2")} {
		require.NoError(t, <-stopped)
	}
}

// TestLostCoordinatorFoundsNoCluster empties the directory of the only coordinator. It must wait, and accept a rebuild in
// that directory.
func TestLostCoordinatorFoundsNoCluster(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	c := startSupervised(t)
	const n = 50
	require.NoError(t, each(t, n, func(ctx context.Context, i int) error { return c.putInTheEnd(ctx, i, 0) }))
	c1, log := c.member(t, "c1"), filepath.Join(c.dir, "logs", "c1.log")
	require.NoError(t, c.Kill("c1"))
	require.NoError(t, os.RemoveAll(c1.Data))
	require.NoError(t, c.Start("c1"))
	await.Until(t, "c1 to meet the nodes", func() bool {
		text, err := os.ReadFile(log)
		return err == nil && strings.Contains(string(text), "nodes of an existing cluster are there")
	})
	require.NoError(t, c.Stop("c1"))
	code, _, errs := c.offline(t, "coordinator", "rebuild", "--yes", "--id", "c1", "--data", c1.Data, "--raft", c1.Raft, "--nodes", c.member(t, "n1").Listen)
	require.Zero(t, code, errs)
	code, _, errs = c.offline(t, "coordinator", "rebuild", "--yes", "--id", "c1", "--data", c1.Data, "--nodes", c.member(t, "n1").Listen)
	require.NotZero(t, code)
	require.Contains(t, errs, "is not empty")
	require.NoError(t, c.Start("c1"))
	c.waitHealthy(t)
	c.readAll(t, 0, n, 0)
}
