package e2e

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// degradedNode is the node with the lasting condition. It has the small disk.
const degradedNode = "n1"

// lastingCondition never ends. begin causes it, and the coordinators then show it.
type lastingCondition struct {
	shows func(api.Node) bool
	begin func(t *testing.T, b *breakable)
}

func noPrimaryAs(standing string) func(api.Node) bool {
	return func(n api.Node) bool { return n.Standing == standing && n.Primaries == 0 }
}

var lastingConditions = map[string]lastingCondition{
	"sidelined": {noPrimaryAs("aside"), func(t *testing.T, b *breakable) {
		_, err := b.rest[0].Sideline(t.Context(), degradedNode, true)
		require.NoError(t, err)
	}},
	"slow-disk": {noPrimaryAs("aside"), func(t *testing.T, b *breakable) { require.NoError(t, b.degrader().Infect(degradedNode, "slow-disk")) }},
	"low-disk":  {noPrimaryAs("reluctant"), func(t *testing.T, b *breakable) { b.leaveFree(t, 200<<20) }},
	"full-disk": {noPrimaryAs("full"), func(t *testing.T, b *breakable) { b.leaveFree(t, 100<<20) }},
	"wrong-clock": { // The node follows the cluster's clock, so it stays fit.
		func(n api.Node) bool {
			return n.Primaries > 0 && n.Report != nil && (time.Duration(n.Report.ClockSkewMillis)*time.Millisecond).Abs() > time.Minute
		},
		func(t *testing.T, b *breakable) { require.NoError(t, b.syncs.SetClock(degradedNode, time.Hour)) },
	},
}

func (b *breakable) leaveFree(t *testing.T, bytes uint64) {
	t.Helper()
	if len(b.disks.Small()) == 0 {
		t.Skip("mounting a small disk needs root")
	}
	require.NoError(t, b.disks.LimitFreeSpace(degradedNode, bytes))
}

// befall begins a lasting condition, and waits until the cluster is whole beside it.
func (b *breakable) befall(t *testing.T, name string) {
	t.Helper()
	c, known := lastingConditions[name]
	require.True(t, known, "no lasting condition is called %q; there are %v", name, slices.Sorted(maps.Keys(lastingConditions)))
	c.begin(t, b)
	puts := 0
	await.Until(t, degradedNode+" shows the condition "+name, func() bool {
		puts++ // a slow disk shows only while there are writes
		if _, err := b.store.Put(t.Context(), fmt.Sprint("lasting/", puts), []byte("v"), faults.PutOptions{}); err != nil {
			return false
		}
		return c.shows(b.member(t, degradedNode))
	})
	b.waitHealthy(t)
}

// beneath gives the soak the lasting condition in KRING_E2E_LASTING, if that is set.
func (b *breakable) beneath(t *testing.T, plan *faults.Plan) {
	t.Helper()
	if name := os.Getenv("KRING_E2E_LASTING"); name != "" {
		b.befall(t, name)
		plan.Ill = degradedNode
		t.Logf("%s has the lasting condition %s", degradedNode, name)
	}
}

func (f *fixture) member(t *testing.T, id string) api.Node {
	t.Helper()
	members, err := f.rest[0].Members(t.Context())
	require.NoError(t, err)
	at := slices.IndexFunc(members.Nodes, func(n api.Node) bool { return n.Node == id })
	require.GreaterOrEqual(t, at, 0, id)
	return members.Nodes[at]
}

// succeeds runs a command that must exit with 0, and returns its output.
func (f *fixture) succeeds(t *testing.T, args ...string) string {
	t.Helper()
	code, out := f.kring(t, args...)
	require.Zero(t, code, "%v: %s", args, out)
	return out
}

// startFour starts four nodes. Only a test makes one of them slow.
func startFour(t *testing.T, i isolation) *breakable {
	t.Helper()
	b := startBreakable(t, local.TopologySpec{Coordinators: 1, Nodes: 4, Gateways: 1, Partitions: 32}, i)
	b.succeeds(t, "sideline", "--auto", "off")
	b.putAll(t, 200, 16<<10)
	return b
}

// The following tests are cells of the simulation in coordinator/internal/liveness, with real processes. They keep its model true.

func TestJobsBesideASidelinedNode(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	b := startFour(t, isolation{})
	b.befall(t, "sidelined")
	sidelined := 0
	await.Until(t, "all its copies have left the in-sync sets, and follow the logs", func() bool {
		n := b.member(t, degradedNode)
		sidelined = n.Report.StandbyCopies
		return n.Copies == 0 && sidelined > 0 && sidelined == n.Report.JoiningCopies
	})
	require.Regexp(t, fmt.Sprintf(`n1 +intact +%d `, sidelined), b.succeeds(t, "check", "--wait"))
	b.loaded(t, 0, "", func(func() map[string]uint64) {
		for _, id := range []string{"n2", degradedNode} {
			b.restart(t, 0, id, func() {})
		}
	})
	b.succeeds(t, "drain", "n2", "--wait")
	b.waitHealthy(t)
	require.Equal(t, 32, b.member(t, degradedNode).Report.StandbyCopies, "no other node could take the copies")
	b.succeeds(t, "undrain", "n2", "--wait")
	b.succeeds(t, "drain", degradedNode, "--wait")
	await.Until(t, "the empty node does not degrade the cluster", func() bool {
		cluster, err := b.rest[0].Cluster(t.Context())
		return err == nil && cluster.Health == api.HealthHealthy
	})
}

func TestJobsBesideAFullDisk(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	b := startFour(t, isolation{smallDisks: possible(t, nil).smallDisks})
	b.befall(t, "full-disk")
	require.Zero(t, b.member(t, degradedNode).Copies)
	b.putAll(t, 200, 16<<10)
	b.succeeds(t, "drain", "n2")
	await.Until(t, "the drain names the full disk", func() bool {
		var all api.Operations
		return b.rest[0].JSON(t.Context(), api.OperationsPath, nil, &all) == nil && slices.ContainsFunc(all.Operations, func(o api.Operation) bool {
			return o.Message == "waits: the disk of n1 has no room for more copies: free space on it, or add a node"
		})
	})
}

func TestPrimariesStayInTheirZone(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	b := startFour(t, isolation{zones: map[string]string{"n1": "a", "n2": "b", "n3": "c", "n4": "a"}})
	code, out := b.kring(t, "primaries", "x")
	require.NotZero(t, code)
	require.Contains(t, out, "the zones are a, b, c")
	require.Contains(t, b.succeeds(t, "primaries", "b", "c", "--wait"), "all are in b")
	require.Equal(t, 32, b.member(t, "n2").Primaries)
	require.NoError(t, b.Kill("n2"))
	await.Until(t, "the second zone takes over", func() bool { return b.member(t, "n3").Primaries == 32 })
	require.Contains(t, b.succeeds(t, "status"), "32 outside b")
	require.NoError(t, b.Start("n2"))
	await.Until(t, "the primaries return", func() bool { return b.member(t, "n2").Primaries == 32 })
	b.succeeds(t, "primaries", "--anywhere")
	await.Until(t, "the primaries spread", func() bool { return b.member(t, "n2").Primaries < 16 })
}
