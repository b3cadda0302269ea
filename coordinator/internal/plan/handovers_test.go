package plan

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

// fiveNodes returns a new cluster with nodes n1 to n5.
func fiveNodes(t *testing.T, partitions uint32) *ring.Table { return formedTable(t, 5, partitions) }

func formedTable(t *testing.T, nodes int, partitions uint32) *ring.Table {
	t.Helper()
	table := &ring.Table{Version: 1, Settings: ring.Settings{ClusterID: "k", Partitions: partitions, Replicas: 3, MinInSync: 2}}
	for i := range nodes {
		table.Members = append(table.Members, ring.Member{
			Node: ring.NodeID(fmt.Sprintf("n%d", i+1)), Store: 100, Boot: 1, Address: "x", Weight: 100, State: ring.MemberUp,
		})
	}
	var err error
	table.Partitions, err = ring.Initial(table.Settings, table.Members)
	require.NoError(t, err)
	return table
}

func primariesOf(table *ring.Table) map[ring.NodeID]int {
	leads := map[ring.NodeID]int{}
	for i := range table.Partitions {
		leads[table.Partitions[i].Primary.Node]++
	}
	return leads
}

// A node that has failed and returned has no primaries. Its former ones return to it, a few at a time. The leader
// requests that in its answers to the heartbeats of their present nodes.
func TestLeadershipComesBack(t *testing.T) {
	table := fiveNodes(t, 1024)
	led := primariesOf(table)["n2"]
	table = applyChanges(t, table, Failover(table, viewOf(table, Failed, "n2"), nil))
	for i := range table.Partitions { // it has caught up
		p := table.Partitions[i].Clone()
		if len(p.Joining) == 0 {
			continue
		}
		p.InSync, p.Joining = append(p.InSync, p.Joining...), nil
		next, err := table.Change(p.Epoch, p)
		require.NoError(t, err)
		table = table.WithPartition(table.Version+1, next)
	}
	in := inputOf(table, viewOf(table, Healthy), nil)
	plan, err := Make(in)
	require.NoError(t, err)
	require.Zero(t, plan.moveCounts.Ill)
	require.NotEmpty(t, plan.desiredPrimaries)
	h := NewHandovers()
	h.Ask(table, plan.desiredPrimaries, true, after(0))
	require.Empty(t, h.pending, "it may be well for a moment only")
	now := epochStart.Add(WellBeforeHandovers)
	rounds := 0
	for ; ; rounds++ {
		in.Table = table
		plan.refresh(in)
		h.Ask(table, plan.desiredPrimaries, plan.moveCounts.Ill == 0, now)
		all := 0
		for i := range table.Members {
			asked := h.Of(table.Members[i].Replica())
			require.LessOrEqual(t, len(asked), maxHandoversPerNode)
			require.Equal(t, asked, h.Of(table.Members[i].Replica()), "until it is done")
			all += len(asked)
			for _, a := range asked {
				p := table.Partitions[a.GetPartition()].Clone()
				require.Equal(t, table.Members[i].Replica(), p.Primary)
				require.EqualValues(t, p.Epoch, a.GetEpoch())
				p.Primary = ring.Replica{Node: ring.NodeID(a.GetTo().GetNodeId()), Store: ring.StoreID(a.GetTo().GetStoreId())}
				p.Released = true
				next, err := table.Change(p.Epoch, p)
				require.NoError(t, err)
				table = table.WithPartition(table.Version+1, next)
			}
		}
		require.LessOrEqual(t, all, maxConcurrentHandovers)
		require.Equal(t, all, h.RemoveFinished(table, now))
		if all == 0 {
			break
		}
		now = now.Add(200 * time.Millisecond)
	}
	require.Greater(t, rounds, 2)
	require.Less(t, rounds, 6, "200 handovers take a second")
	require.InDelta(t, led, primariesOf(table)["n2"], float64(led)/10)
	require.Empty(t, planOf(t, table, in.View, nil).desiredPrimaries, "and then rests")
}

func TestHandoversThatComeToNothing(t *testing.T) {
	table := fiveNodes(t, 8)
	p := &table.Partitions[3]
	to := Without(p.InSync, p.Primary)[0]
	for _, needed := range []bool{false, true} {
		desired := []PrimaryWish{{partition: 3, to: to, required: needed}}
		h := NewHandovers()
		ask := func(millis int) { h.Ask(table, desired, true, after(millis)) }
		ask(-5000)
		require.Equal(t, needed, len(h.Of(p.Primary)) == 1, "what is needed is asked for at once")
		h.Forget()
		ask(-3000)
		ask(0)
		require.Len(t, h.Of(p.Primary), 1)
		require.Empty(t, h.Of(ring.Replica{Node: p.Primary.Node, Store: 5}), "another disk is asked nothing")
		asked := 0
		if needed {
			asked = -3000
		}
		require.Zero(t, h.RemoveFinished(table, after(asked+4999)))
		require.Len(t, h.Of(p.Primary), 1)
		require.Zero(t, h.RemoveFinished(table, after(asked+5000)))
		require.Empty(t, h.Of(p.Primary), "it had its time")
		ask(5000)
		require.Empty(t, h.Of(p.Primary), "not at once again")
		require.Zero(t, h.RemoveFinished(table, after(5000).Add(handoverRetryDelay)))
		ask(70_000)
		require.Len(t, h.Of(p.Primary), 1)

		h.Ask(table, desired, false, after(70_100))
		require.Equal(t, needed, len(h.Of(p.Primary)) == 1, "something else is to be done")
		ask(70_200)
		require.Equal(t, needed, len(h.Of(p.Primary)) == 1, "it must be well for a while again")
		ask(74_000)
		require.Len(t, h.Of(p.Primary), 1)
		h.Ask(table, nil, true, after(74_100))
		require.Empty(t, h.Of(p.Primary), "wished no longer")
		ask(74_200)
		h.Forget()
		require.Empty(t, h.Of(p.Primary))
	}
}

func TestWhenTheClusterIsWell(t *testing.T) {
	abc := ring.Partition{Primary: rA, InSync: reps(rA, rB, rC)}
	for name, test := range map[string]struct {
		p    ring.Partition
		v    View
		want bool
	}{
		"all":                          {p: abc, want: true},
		"one that holds it is suspect": {p: abc, v: View{"b": {Health: Suspect}}},
		"one that holds it leaves":     {p: abc, v: View{"b": {Leaving: true}}},
		"another has failed":           {p: abc, v: View{"d": {Health: Failed}}, want: true},
		"a copy is missing":            {p: ring.Partition{Primary: rA, InSync: reps(rA, rB)}},
		"no more can be had": {
			p: ring.Partition{Primary: rA, InSync: reps(rA, rB), Joining: reps(rC)}, want: true,
			v: View{"c": {Health: Failed}, "d": {Health: Failed}, "e": {Health: Failed}},
		},
		"one joins":      {p: ring.Partition{Primary: rA, InSync: reps(rA, rB, rC), Joining: reps(rD)}, want: true},
		"a disk is gone": {p: ring.Partition{Primary: rA, InSync: reps(rA, oldB, rC)}},
	} {
		t.Run(name, func(t *testing.T) {
			table := testTable(test.p)
			v := viewOf(table, Healthy)
			maps.Copy(v, test.v)
			require.Equal(t, test.want, planOf(t, table, v, nil).moveCounts.Ill == 0)
		})
	}
}
