package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

// advise tells all nodes which ones are sidelined.
func (r *rig) advise(nodes ...ring.NodeID) {
	for _, n := range r.nodes {
		n.core.Step(r.now, &Sideline{Nodes: nodes})
	}
	r.pass(2 * tickEvery)
}

// accept decides the newest change that node i has requested, and returns it.
func (r *rig) accept(i int) ChangeRequest {
	n := r.nodes[i]
	require.NotEmpty(r.t, n.changes)
	change := n.changes[len(n.changes)-1]
	n.changes, change.Desired.Epoch = nil, change.Expected.Next()
	r.configure(change.Desired)
	r.settle()
	return change
}

func TestSidelinedFollowerFollowsWithoutCounting(t *testing.T) {
	r := threeOpen(t)
	n1, n3 := r.nodes[0], r.nodes[2]
	r.advise("n3")
	n3.unsynced = true
	r.put(0, "w", "k", 1, nil)
	r.settle()
	require.Empty(t, r.told(0), "commits wait for n3 until its removal is decided")
	change := r.accept(0)
	require.Equal(t, "n3 is sidelined", change.Reason)
	require.Equal(t, []ring.Replica{n3.replica}, change.Desired.Joining)
	require.Equal(t, "w: ok version 2", r.told(0))

	n3.unsynced = false
	r.pass(2 * time.Second)
	require.Empty(t, n1.changes, "it has caught up, and stays out")
	n3.unsynced = true
	r.put(0, "x", "k", 2, nil)
	r.settle()
	require.Equal(t, "x: ok version 3", r.told(0), "commits do not wait for it as for a joiner that is close")
	n3.unsynced = false
	r.settle()
	require.Equal(t, r.log(0), r.log(2))

	r.advise()
	require.Equal(t, "n3 has caught up", r.accept(0).Reason)
}

func TestSidelinedFollowerReplacesAFailedOne(t *testing.T) {
	r := threeOpen(t)
	r.advise("n3")
	r.accept(0)
	r.nodes[1].unsynced = true
	r.put(0, "w", "k", 2, nil)
	r.pass(DefaultConfig().StuckAfter + 4*tickEvery)
	require.Empty(t, r.told(0))
	require.Equal(t, []ring.Replica{r.nodes[0].replica, r.nodes[2].replica}, r.accept(0).Desired.InSync)
	require.Equal(t, "w: ok version 2", r.told(0))

	r.nodes[1].unsynced = false
	r.pass(time.Second)
	require.Equal(t, []ring.Replica{r.nodes[0].replica, r.nodes[1].replica}, r.accept(0).Desired.InSync, "it steps aside again")
}

func TestSidelinedCopyReplacesANodeBeforeItStops(t *testing.T) {
	r := threeOpen(t)
	n1, n2, n3 := r.nodes[0], r.nodes[1], r.nodes[2]
	for _, n := range r.nodes {
		n.core.Step(r.now, &Standings{Members: []ring.Member{{Node: "n3", Store: n3.replica.Store, Sidelined: true}}})
	}
	r.pass(2 * tickEvery)
	r.accept(0)
	n2.core.Step(r.now, &Leave{})
	require.False(t, n2.core.Left(), "the partition would have to wait until it notices the silence")
	r.pass(2 * tickEvery)
	require.Equal(t, "n3 has caught up", r.accept(0).Reason)
	r.pass(2 * tickEvery)
	require.Empty(t, n1.changes, "n3 stays in the set")
	require.Equal(t, []ring.Replica{n1.replica, n3.replica}, r.accept(1).Desired.InSync)
	require.True(t, n2.core.Left())
}

func TestSidelinedFollowerBoundsItsMemory(t *testing.T) {
	r := threeOpen(t)
	n3 := r.nodes[2]
	n3.core.cfg.MaxTailBytes = 200 * sidelinedTailDivisor
	r.advise("n3")
	r.accept(0)
	n3.unsynced = true
	for range 100 {
		r.put(0, "w", "k", 2, nil)
		r.settle()
	}
	require.Less(t, n3.core.tailBytes, 400)
	n3.unsynced = false
	r.pass(2 * time.Second)
	require.Equal(t, r.log(0), r.log(2))
}

func TestSidelinedPrimaryHandsOver(t *testing.T) {
	r := threeOpen(t)
	r.advise("n1", "n2")
	desired := r.accept(0).Desired
	require.Equal(t, r.nodes[2].replica, desired.Primary, "not to another sidelined node")
	require.True(t, desired.Released)
	require.Equal(t, []ring.Replica{r.nodes[0].replica}, desired.Joining)
	r.pass(2 * time.Second)
	require.Empty(t, r.nodes[2].changes, "only one copy stays out")
}

// A second request would wait for the answer to the first, and the partitions with the most writes would move last.
func TestSidelinedPrimaryDoesNotWaitForItsEntries(t *testing.T) {
	r := threeOpen(t)
	r.nodes[0].unsynced = true
	r.put(0, "w", "k", 1, nil)
	r.nodes[0].core.Step(r.now, &Release{Epoch: 1})
	r.pass(2 * tickEvery)
	require.Empty(t, r.nodes[0].changes, "a fit node answers its writes first")

	r = threeOpen(t)
	r.nodes[0].unsynced = true
	r.put(0, "w", "k", 1, nil)
	r.advise("n1")
	require.True(t, r.accept(0).Desired.Released)
	r.nodes[0].unsynced = false
	r.pass(time.Second)
	require.Equal(t, "w: unknown", r.told(0), "the client retries")
	require.Equal(t, r.log(1), r.log(0))
}

// A node with a thin link gets all answers late. That must not make it doubt the nodes to which it should hand over.
func TestSidelinedPrimaryHandsOverWhileAnswersAreOnTheirWay(t *testing.T) {
	for _, progress := range []bool{true, false} {
		r := threeOpen(t)
		r.cut["n2→n1"], r.cut["n3→n1"] = true, true
		r.pass(DefaultConfig().SilentAfter/2 + tickEvery)
		if progress {
			r.transit(0, r.now)
		}
		r.advise("n1")
		if !progress {
			require.Empty(t, r.nodes[0].changes, "both may have failed")
			continue
		}
		require.Equal(t, []ring.Replica{r.nodes[0].replica}, r.accept(0).Desired.Joining)
	}
}

// n1 has an old partition map, in which it is still sidelined. The new primary has a newer one, and hands the partition back.
func TestSidelinedNodeWaitsBeforeItHandsOverAgain(t *testing.T) {
	r := threeOpen(t)
	r.advise("n1")
	back := r.partition(r.accept(0).Desired.Epoch.Next(), 0)
	back.Released = true
	r.configure(back)
	r.pass(sidelineHandoverCooldown / 2)
	require.Empty(t, r.nodes[0].changes)
	r.pass(sidelineHandoverCooldown)
	require.NotEqual(t, r.nodes[0].replica, r.accept(0).Desired.Primary)
}

func TestNoHandoverToANodeThatIsStopping(t *testing.T) {
	r := threeOpen(t)
	r.nodes[2].core.Step(r.now, &Leave{})
	r.pass(2 * tickEvery)
	r.advise("n1", "n2")
	for _, change := range r.nodes[0].changes {
		require.Equal(t, r.nodes[0].replica, change.Desired.Primary)
	}
	r.advise("n1")
	require.Equal(t, r.nodes[1].replica, r.accept(0).Desired.Primary)
}

func TestSidelinedReplicaThatCannotBeSpared(t *testing.T) {
	for name, settings := range map[string]Configure{
		"all copies are needed to write": {MinInSync: 3, Replicas: 3},
		"another copy is missing":        {MinInSync: 2, Replicas: 4},
	} {
		t.Run(name, func(t *testing.T) {
			r := opened(t)
			r.nodes[0].core.Step(r.now, &settings)
			r.advise("n3")
			r.pass(time.Second)
			require.Empty(t, r.nodes[0].changes)
		})
	}
	t.Run("one copy would remain", func(t *testing.T) {
		r := opened(t)
		r.nodes[0].core.Step(r.now, &Configure{MinInSync: 1, Replicas: 2})
		config := r.partition(2, 0)
		config.InSync = config.InSync[:2]
		r.configure(config)
		r.advise("n2")
		r.pass(time.Second)
		require.Empty(t, r.nodes[0].changes)
	})
}

func TestDelaysNameTheSlowDisk(t *testing.T) {
	r := threeOpen(t)
	r.pass(time.Second)
	r.nodes[0].core.TakeDelays()
	r.nodes[2].unsynced = true
	r.put(0, "w", "k", 1, nil)
	r.settle()
	r.pass(5 * tickEvery)
	r.nodes[2].unsynced = false
	r.settle()
	peers, sync := r.nodes[0].core.TakeDelays()
	require.Len(t, peers, 2)
	require.Less(t, max(sync, peers[0].Ack, peers[0].Beacon, peers[1].Beacon), time.Millisecond)
	require.InDelta(t, 5*tickEvery, peers[1].Ack, float64(tickEvery))
	peers, _ = r.nodes[0].core.TakeDelays()
	require.Empty(t, peers)
}

// TestGaugeWeighsAPauseByItsLength: callers that wait during a pause send nothing, so the pause yields only one sample.
func TestGaugeWeighsAPauseByItsLength(t *testing.T) {
	now := Time(time.Hour)
	g := gauge{endedAt: now}
	sample := func(took time.Duration) {
		require.True(t, g.startSample(now))
		g.stopSample(now.add(took))
		now = now.add(max(took, minSampleInterval))
	}
	for range 50 {
		sample(time.Millisecond)
	}
	sample(500 * time.Millisecond)
	require.InDelta(t, 250*time.Millisecond, g.takeMean(), float64(20*time.Millisecond))
}

// stand tells all nodes the standings of n1 to n3.
func (r *rig) stand(zones ring.PrimaryZones, members ...ring.Member) {
	for i, n := range r.nodes {
		members[i].Node = n.replica.Node
	}
	for _, n := range r.nodes {
		n.core.Step(r.now, &Standings{Members: members, Settings: ring.Settings{PrimaryZones: zones}})
	}
	r.pass(2 * tickEvery)
}

func TestSlowSidelinedCopyReplacesAFullFollower(t *testing.T) {
	r := threeOpen(t)
	n2, n3 := r.nodes[1].replica, r.nodes[2].replica
	r.stand("", ring.Member{}, ring.Member{Sidelined: true}, ring.Member{})
	require.Equal(t, []ring.Replica{n2}, r.accept(0).Desired.Joining)
	r.stand("", ring.Member{}, ring.Member{Sidelined: true}, ring.Member{Full: true})
	r.pass(time.Second)
	require.Equal(t, []ring.Replica{n3}, r.accept(0).Desired.Joining)
	r.pass(2 * time.Second)
	require.Empty(t, r.nodes[0].changes)
}

func TestHeirHasTheBestRank(t *testing.T) {
	for want, members := range map[ring.NodeID][]ring.Member{
		"n3": {{Sidelined: true}, {Zone: "b"}, {Zone: "a"}},
		"n2": {{Sidelined: true}, {Zone: "b"}, {Zone: "a", Reluctant: true}},
	} {
		r := threeOpen(t)
		r.stand("a\n", members...)
		require.Equal(t, want, r.accept(0).Desired.Primary.Node)
	}
}

func TestOnlyASidelinedCopyThatFollowsIsReported(t *testing.T) {
	r := threeOpen(t)
	n1 := r.nodes[0].core
	r.advise("n3")
	require.Empty(t, n1.Standbys(), "it is still in sync")
	r.accept(0)
	r.pass(time.Second)
	require.Equal(t, map[ring.NodeID][]ring.PartitionID{"n3": {0}}, n1.Standbys())
	r.nodes[2].unsynced = true
	for range nearlyCaughtUpEntries + 1 {
		r.put(0, "w", "k", 2, nil)
		r.settle()
	}
	require.Empty(t, n1.Standbys())
}
