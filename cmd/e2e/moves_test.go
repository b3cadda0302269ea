package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// movedWithin bounds the time until all copies are in their places.
const movedWithin = 3 * time.Minute

// TestANodeJoins adds a sixth node to a cluster under load. No request may fail and no key
// may be lost. Afterwards, copies and primaries must be even.
func TestANodeJoins(t *testing.T) {
	slowtest.Mark(t)
	f := startWithout(t, local.TopologySpec{Coordinators: 3, Nodes: 6, Gateways: 2, Partitions: 256}, "n6")
	n := keyCount(t)
	require.NoError(t, each(t, n, func(ctx context.Context, i int) error { return f.putInTheEnd(ctx, i, 0) }))
	load := startLoad(t, f.store, evenMix)

	require.NoError(t, f.Start("n6"))
	f.waitEven(t, []string{"n1", "n2", "n3", "n4", "n5", "n6"})

	requireNoneFailed(t, f.endAndDelete(t, load))
	f.readAll(t, 0, n, 0)
	f.audit(t, n)
	f.requireNoErrorLogged(t)
}

// startWithout starts all nodes but one. The cluster forms without that node.
func startWithout(t *testing.T, request local.TopologySpec, later string) *fixture {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	request.Dir = t.TempDir()
	layout, err := local.NewTopology(request)
	require.NoError(t, err)
	runner := local.Processes{
		Binary: kring, LogDir: filepath.Join(request.Dir, "logs"), Env: resources.SharedMachineEnv(len(layout.Members)),
		AdaptCommand: func(_ local.Member, c *local.Command) { expectNodes(layout, c, 1) },
	}
	return startLaidOut(t, request.Dir, layout, runner, later)
}

// expectNodes makes coordinators form the cluster without the given number of its nodes.
func expectNodes(layout *local.Topology, c *local.Command, later int) {
	if at := slices.Index(c.Args, "--bootstrap-nodes"); at >= 0 {
		c.Args[at+1] = strconv.Itoa(len(layout.MembersWithRole(local.Node)) - later)
	}
}

// waitEven waits until exactly these nodes hold all copies and primaries, evenly, and no copy is in transfer.
func (f *fixture) waitEven(t *testing.T, nodes []string) {
	t.Helper()
	f.waitEvenFor(t, movedWithin, nodes)
}

func (f *fixture) waitEvenFor(t *testing.T, within time.Duration, nodes []string) {
	t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	state := ""
	require.NoError(t, f.rest[0].Wait(ctx, func(ctx context.Context) (bool, string, error) {
		ring := &api.Ring{}
		if err := f.rest[0].JSON(ctx, api.RingPath, nil, ring); err != nil {
			return false, "", err
		}
		copies, leads, moving := map[string]int{}, map[string]int{}, 0
		for i := range ring.Partitions {
			p := &ring.Partitions[i]
			if len(p.Joining) > 0 || len(p.InSync) != int(f.Topology().Replicas) {
				moving++
			}
			for _, r := range p.InSync {
				copies[r.Node]++
			}
			leads[p.Primary.Node]++
		}
		state = fmt.Sprintf("copies %v, leads %v, %d partitions on their way", copies, leads, moving)
		even := func(counts map[string]int, most float64) bool {
			total, highest := 0, 0
			for id, count := range counts {
				if !slices.Contains(nodes, id) {
					return false
				}
				total, highest = total+count, max(highest, count)
			}
			return len(counts) == len(nodes) && float64(highest) <= most*float64(total)/float64(len(nodes))
		}
		placed := moving == 0 && even(copies, 1.08)
		if !placed || even(leads, 1.10) {
			return placed, state, nil
		}
		weighed, err := f.primariesFollowLoad(ctx)
		return weighed, state, err
	}), "even over %v", nodes)
	t.Logf("%v: even after %v: %s", nodes, time.Since(began).Round(100*time.Millisecond), state)
}

// primariesFollowLoad reports whether the cluster has hot partitions, and each node has the primaries that the plan gives it. Their
// numbers then differ on purpose: a node with a hot partition has fewer other primaries.
func (f *fixture) primariesFollowLoad(ctx context.Context) (bool, error) {
	var status api.Cluster
	if err := f.rest[0].JSON(ctx, api.ClusterPath, nil, &status); err != nil || status.Balance == nil || status.Balance.HotPartitions == 0 {
		return false, err
	}
	plan, err := f.rest[0].Rebalance(ctx)
	if err != nil {
		return false, err
	}
	return !slices.ContainsFunc(plan.Nodes, func(n api.Balance) bool { return n.PrimariesBefore != n.PrimariesAfter }), nil
}
