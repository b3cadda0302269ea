package plan

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// inputOf returns an Input whose limits are too high to matter.
func inputOf(table *ring.Table, v View, out map[ring.NodeID]bool) *Input {
	return &Input{Table: table, View: v, Out: out, Rebalance: &kringv1.Rebalance{TransfersPerNode: 1 << 20, Transfers: 1 << 20}}
}

func planOf(t require.TestingT, table *ring.Table, v View, out map[ring.NodeID]bool) *Plan {
	m, err := Make(inputOf(table, v, out))
	require.NoError(t, err)
	return m
}

// hasRoom reports whether any node can receive a copy of p.
func hasRoom(t *ring.Table, v View, p *ring.Partition) bool {
	for i := range t.Members {
		m := &t.Members[i]
		mayReceive := v.Standing(m) <= ring.StandingReluctant && v.diskRoom(m).Ample >= 0
		if mayReceive && !p.IsInSync(m.Replica()) && !p.IsJoining(m.Replica()) {
			return true
		}
	}
	return false
}

func TestRereplication(t *testing.T) {
	rE := rep("e")
	abc := ring.Partition{Primary: rA, InSync: reps(rA, rB, rC)}
	ab := ring.Partition{Primary: rA, InSync: reps(rA, rB)}
	for name, test := range map[string]struct {
		p      ring.Partition
		failed []ring.NodeID
		out    []ring.NodeID
		unfit  []ring.NodeID  // leaving
		want   ring.Partition // zero: no change
		joins  []ring.NodeID  // wantN of these join, in addition to want's joiners
		wantN  int
	}{
		"all is well": {p: abc},
		"a node is down, and may return": {
			p: ring.Partition{Primary: rA, InSync: reps(rA, rB), Joining: reps(rC)}, failed: []ring.NodeID{"c"},
		},
		"a node is out": {
			p: ring.Partition{Primary: rA, InSync: reps(rA, rB), Joining: reps(rC)}, failed: []ring.NodeID{"c"}, out: []ring.NodeID{"c"},
			want: ab, joins: []ring.NodeID{"d", "e"}, wantN: 1,
		},
		"a node is out, and who could replace it may not": {
			p: ring.Partition{Primary: rA, InSync: reps(rA, rB), Joining: reps(rC)}, failed: []ring.NodeID{"c"}, out: []ring.NodeID{"c"},
			unfit: []ring.NodeID{"d", "e"},
		},
		"a node is out, and one other may take its copies": {
			p: ring.Partition{Primary: rA, InSync: reps(rA, rB), Joining: reps(rC)}, failed: []ring.NodeID{"c"}, out: []ring.NodeID{"c"},
			unfit: []ring.NodeID{"d"}, want: ring.Partition{Primary: rA, InSync: reps(rA, rB), Joining: reps(rE)},
		},
		"a copy is missing altogether":   {p: ab, want: ab, joins: []ring.NodeID{"c", "d", "e"}, wantN: 1},
		"a copy is missing, one joins":   {p: ring.Partition{Primary: rA, InSync: reps(rA, rB), Joining: reps(rD)}},
		"one of the last two has failed": {p: ab, failed: []ring.NodeID{"b"}, want: ab, joins: []ring.NodeID{"c", "d", "e"}, wantN: 1},
		"one of the last two has failed, while the third is down": {
			p: ring.Partition{Primary: rA, InSync: reps(rA, rB), Joining: reps(rC)}, failed: []ring.NodeID{"b", "c"},
			want: ring.Partition{Primary: rA, InSync: reps(rA, rB), Joining: reps(rC)}, joins: []ring.NodeID{"d", "e"}, wantN: 1,
		},
		"one of the last two has failed, while a third joins": {
			p: ring.Partition{Primary: rA, InSync: reps(rA, rB), Joining: reps(rD)}, failed: []ring.NodeID{"b"},
		},
		"a disk is gone, at min_insync": {
			p: ring.Partition{Primary: rA, InSync: reps(rA, oldB)}, unfit: []ring.NodeID{"c", "d", "e"},
			want: ring.Partition{Primary: rA, InSync: reps(rA, oldB), Joining: reps(rB)},
		},
		"no node has the data": {p: ab, failed: []ring.NodeID{"a", "b"}, out: []ring.NodeID{"a", "b"}},
		"a joiner too many":    {p: ring.Partition{Primary: rA, InSync: reps(rA, rB, rC), Joining: reps(rD)}, want: abc},
		"a joiner too many, on a node that is down": {
			p: ring.Partition{Primary: rA, InSync: reps(rA, rB, rC), Joining: reps(rD)}, failed: []ring.NodeID{"d"}, want: abc,
		},
		"a joiner for one that has failed": {
			p: ring.Partition{Primary: rA, InSync: reps(rA, rB, rC), Joining: reps(rD)}, failed: []ring.NodeID{"c"},
		},
		"one in sync too many": {
			p: ring.Partition{Primary: rA, InSync: reps(rA, rB, rC, rD)}, unfit: []ring.NodeID{"c"}, want: ring.Partition{Primary: rA, InSync: reps(rA, rB, rD)},
		},
		"the primary is not the one too many": {
			p: ring.Partition{Primary: rC, InSync: reps(rA, rB, rC, rD)}, unfit: []ring.NodeID{"c", "b"}, want: ring.Partition{Primary: rC, InSync: reps(rA, rC, rD)},
		},
	} {
		t.Run(name, func(t *testing.T) {
			table := testTable(test.p)
			v := viewOf(table, Failed, test.failed...)
			for _, id := range test.unfit {
				v[id] = Condition{Leaving: true}
			}
			out := map[ring.NodeID]bool{}
			for _, id := range test.out {
				out[id] = true
			}
			changes := planOf(t, table, v, out).changes
			if test.want.Primary.IsZero() {
				require.Empty(t, changes)
				return
			}
			after := applyChanges(t, table, changes)
			got := after.Partitions[0].Clone()
			joined := 0
			for _, id := range test.joins {
				if got.IsJoining(rep(id)) {
					joined++
					got.Joining = Without(got.Joining, rep(id))
				}
			}
			require.Equal(t, test.wantN, joined, "%+v", after.Partitions[0])
			test.want.Epoch = 6
			require.True(t, test.want.Equal(&got), "%+v", after.Partitions[0])
			changes = planOf(t, after, v, out).changes
			require.Empty(t, changes, "once decided, nothing more")
		})
	}
}

// Surplus copies that are down leave together, because a copy leaves only if all copies of the target are alive. They
// stay unless two healthy copies remain: a single one may be an older copy of its data directory (rule 27).
func TestSurplusCopiesThatAreDown(t *testing.T) {
	for name, test := range map[string]struct {
		replicas        uint32
		failed, suspect []ring.NodeID
		copies          int
	}{
		"live copies leave one at a time": {2, nil, nil, 3},
		"both surplus copies are down":    {2, []ring.NodeID{"c", "d"}, nil, 2},
		"too few copies are alive":        {2, []ring.NodeID{"b", "c", "d"}, nil, 4},
		"a copy that stays is suspect":    {2, []ring.NodeID{"c", "d"}, []ring.NodeID{"b"}, 4},
		"a single copy would stay":        {1, []ring.NodeID{"b", "c", "d"}, nil, 4},
	} {
		t.Run(name, func(t *testing.T) {
			table := testTable(ring.Partition{Primary: rA, InSync: reps(rA, rB, rC, rD)})
			table.Settings.Replicas, table.Settings.MinInSync = test.replicas, 1
			v := viewOf(table, Failed, test.failed...)
			for _, id := range test.suspect {
				v[id] = Condition{Health: Suspect}
			}
			after := applyChanges(t, table, planOf(t, table, v, nil).changes)
			require.Len(t, after.Partitions[0].InSync, test.copies)
			require.Contains(t, after.Partitions[0].InSync, rA)
		})
	}
}

// A restarted primary may lack writes that the other copy has, until it has compared their logs.
func TestTheSecondCopyStaysWhileThePrimaryOpens(t *testing.T) {
	for name, test := range map[string]struct {
		opening, released bool
		copies            int
	}{
		"the primary opens":     {true, false, 2},
		"the primary serves":    {false, false, 1},
		"it was handed the log": {true, true, 1},
	} {
		t.Run(name, func(t *testing.T) {
			table := drained(testTable(ring.Partition{Primary: rA, InSync: reps(rA, rB), Released: test.released}), "b")
			table.Settings.Replicas, table.Settings.MinInSync = 1, 1
			v := viewOf(table, Healthy)
			v["a"] = Condition{Opening: test.opening}
			require.Len(t, applyChanges(t, table, planOf(t, table, v, nil).changes).Partitions[0].InSync, test.copies)
		})
	}
}

// TestRestartWithAFullDiskMovesNoData: a clean stop makes all copies of a node joiners. They count until the node returns or is out.
func TestRestartWithAFullDiskMovesNoData(t *testing.T) {
	table := testTable(ring.Partition{Primary: rA, InSync: reps(rA, rB), Joining: reps(rC)})
	rereplications := func(c Condition, out bool) int {
		v := viewOf(table, Failed)
		v["c"] = c
		return planOf(t, table, v, map[ring.NodeID]bool{"c": out}).moveCounts.Begun
	}
	require.Zero(t, rereplications(Condition{Full: true, Leaving: true}, false), "it stops")
	require.Zero(t, rereplications(Condition{Full: true, Leaving: true, Health: Failed}, false), "it has stopped")
	require.Equal(t, 1, rereplications(Condition{Full: true, Leaving: true, Health: Failed}, true), "it stays away")
	require.Zero(t, rereplications(Condition{Full: true, Health: Failed}, false), "it has crashed")
	require.Zero(t, rereplications(Condition{Full: true}, false), "it catches up before its copy moves")
	require.Equal(t, 1, rereplications(Condition{Full: true, NoSpace: true}, false), "it returns without space")
}

// A re-replication may use a low disk. If the missing copy returns first, the same target would be a drain, which may not.
func TestOutdatedTargetSparesALowDisk(t *testing.T) {
	table := testTable(ring.Partition{Primary: rA, InSync: reps(rA, rB), Joining: reps(rC)})
	table.Member("c").State = ring.MemberDraining
	v := viewOf(table, Failed)
	v["d"], v["e"] = Condition{Full: true}, Condition{Leaving: true}
	m := planOf(t, table, v, nil)
	require.True(t, applyChanges(t, table, m.changes).Partitions[0].IsJoining(rD))

	returned := table.WithPartition(table.Version+1, ring.Partition{Epoch: 6, Primary: rA, InSync: reps(rA, rB, rC)})
	m.refresh(inputOf(returned, v, nil))
	require.Empty(t, m.changes)
	require.Equal(t, targetsOutdated, m.staleness)
}

func TestOutdatedTargetUsesALowDiskForEachMissingCopy(t *testing.T) {
	table := testTable(ring.Partition{Primary: rA, InSync: reps(rA), Joining: reps(rC)})
	table.Settings.MinInSync, table.Member("c").State = 1, ring.MemberDraining
	v := viewOf(table, Failed)
	v["b"], v["d"], v["e"] = Condition{Full: true}, Condition{Full: true}, Condition{Leaving: true}
	m := planOf(t, table, v, nil)
	require.Equal(t, 2, m.moveCounts.Begun)

	m.refresh(inputOf(table.WithPartition(table.Version+1, ring.Partition{Epoch: 6, Primary: rA, InSync: reps(rA, rC)}), v, nil))
	require.Equal(t, 1, m.moveCounts.Begun)
}

// TestRereplicationHoldsForAnyTable checks random clusters and failures. The rules must allow every change. No partition loses
// a live copy that it needs, and only nodes that may receive copies get them. After all changes are applied and all
// joiners have caught up, re-replications end. Every partition with a live copy then has as many copies as the nodes allow.
func TestRereplicationHoldsForAnyTable(t *testing.T) {
	slowtest.Mark(t)
	rapid.Check(t, func(t *rapid.T) {
		table := drawTable(t)
		v := drawView(t, table)
		out := map[ring.NodeID]bool{}
		for _, m := range table.Members {
			out[m.Node] = v[m.Node].Health == Failed && rapid.Bool().Draw(t, "out")
		}
		for round := 0; ; round++ {
			require.Less(t, round, 60, "does not come to rest")
			table = applyChanges(t, table, Failover(table, v, nil))
			before := table
			changes := planOf(t, table, v, out).changes
			table = applyChanges(t, table, changes)
			checkRereplication(t, before, table, v)
			took := takeIn(t, handOverNeeded(t, table, v, out), v)
			if len(changes) == 0 && took == table {
				break
			}
			table = took
		}
		for i := range table.Partitions {
			p := &table.Partitions[i]
			s := planOf(t, table, v, out).assessCopies(&table.Settings, p)
			if s.liveCopies == 0 {
				continue
			}
			require.False(t, s.missingCopies > 0 && hasRoom(table, v, p), "partition %d still lacks copies: %+v", i, p)
			canLead := slices.ContainsFunc(Without(p.InSync, p.Primary), func(r ring.Replica) bool {
				return !v.isLost(table, r) && v.MayBePrimary(table.Member(r.Node))
			})
			// If the primary's copy is the one to leave, it stays until another replica can take over.
			stays := slices.Contains(planOf(t, table, v, out).targets[i].holders, p.Primary)
			hasSuspect := countHealthy(table, v, p.InSync) < len(living(table, v, p.InSync))
			if countHealthy(table, v, p.InSync) < len(p.InSync) && (table.Settings.Replicas == 1 || hasSuspect) {
				continue // the primary decides when to continue without the others
			}
			if s.liveCopies >= int(table.Settings.Replicas) && (canLead || stays && table.Settings.Replicas > 1 && table.Member(p.Primary.Node).State != ring.MemberDraining) {
				require.LessOrEqual(t, len(p.InSync)+len(p.Joining), int(table.Settings.Replicas), "%+v", p)
			}
		}
	})
}

// handOverNeeded returns table after all handovers that a copy's removal waits for.
func handOverNeeded(t *rapid.T, table *ring.Table, v View, out map[ring.NodeID]bool) *ring.Table {
	for _, w := range planOf(t, table, v, out).desiredPrimaries {
		if p := table.Partitions[w.partition].Clone(); w.required {
			p.Primary = w.to
			next, err := table.Change(p.Epoch, p)
			require.NoError(t, err)
			table = table.WithPartition(table.Version+1, next)
		}
	}
	return table
}

func countHealthy(table *ring.Table, v View, set []ring.Replica) int {
	return len(Filter(living(table, v, set), func(r ring.Replica) bool { return v[r.Node].Health == Healthy }))
}

// mayJoin reports whether m may get a copy. A disk that is low takes only those of re-replications.
func mayJoin(v View, m *ring.Member, rereplications bool) bool {
	c := v[m.Node]
	return c.Health == Healthy && !c.Leaving && m.State != ring.MemberDraining && (rereplications || !c.Full)
}

func checkRereplication(t *rapid.T, before, after *ring.Table, v View) {
	for i := range after.Partitions {
		old, now := &before.Partitions[i], &after.Partitions[i]
		require.Equal(t, old.Primary, now.Primary)
		least := min(len(living(before, v, old.InSync)), int(after.Settings.Replicas))
		require.GreaterOrEqual(t, len(living(after, v, now.InSync)), least, "a living copy was given up")
		for _, r := range Without(old.InSync, now.InSync...) {
			if before.Holds(r) && v[r.Node].Health != Healthy {
				require.GreaterOrEqual(t, countHealthy(after, v, now.InSync), 2, "%s may have had more writes", r)
			}
		}
		for _, r := range now.Joining {
			if !old.IsJoining(r) {
				rereplications := len(living(before, v, old.InSync)) < int(after.Settings.Replicas)
				require.True(t, mayJoin(v, after.Member(r.Node), rereplications), "%s may not be given copies", r)
			}
		}
	}
}

// takeIn returns table after every live primary has added one live joiner to the in-sync set, if necessary in place of
// a lost replica.
func takeIn(t *rapid.T, table *ring.Table, v View) *ring.Table {
	for i := range table.Partitions {
		p := table.Partitions[i].Clone()
		joiners := living(table, v, p.Joining)
		if len(joiners) == 0 || v.isLost(table, p.Primary) {
			continue
		}
		p.Joining = Without(p.Joining, joiners[0])
		for _, r := range p.InSync {
			if v.isLost(table, r) && (r.Node == joiners[0].Node || len(living(table, v, p.InSync))+1 >= int(table.Settings.MinInSync)) {
				p.InSync = Without(p.InSync, r)
			}
		}
		p.InSync = append(p.InSync, joiners[0])
		if next, err := table.Change(p.Epoch, p); err == nil {
			table = table.WithPartition(table.Version+1, next)
		}
	}
	return table
}

func TestOut(t *testing.T) {
	table := testTable(ring.Partition{Primary: rA, InSync: reps(rA)})
	for i := range table.Members {
		table.Members[i].State = ring.MemberDown
	}
	table.Members[1].State = ring.MemberUp
	since := map[ring.NodeID]int64{"a": 1000, "b": 1000, "c": 1000, "d": 2000}
	v := viewOf(table, Failed, "a", "b", "d")
	out := OutOf(table, v, since, time.Minute, time.UnixMilli(61_000))
	require.Equal(t, map[ring.NodeID]bool{"a": true}, out, "b is up by the table yet, c has come back, d was up later")

	since["d"] = time.Hour.Milliseconds()
	v["d"] = Condition{Health: Failed, Silence: time.Minute}
	out = OutOf(table, v, since, time.Minute, time.UnixMilli(61_000))
	require.True(t, out["d"], "the clock of an earlier leader was ahead")
}

// A primary whose copy moves for balance hands over before its successor joins. Otherwise its copy would be the last to
// leave in a new plan. On a draining node, the copy leaves first in any plan, so the primary need not hand over first.
func TestAPrimaryHandsOverBeforeItsCopyMoves(t *testing.T) {
	table := testTable(ring.Partition{Primary: rA, InSync: reps(rA, rB, rC)})
	target := &partitionTarget{holders: reps(rB, rC, rD), primary: rD}
	verdict := func(table *ring.Table) partitionDiff {
		return planOf(t, table, viewOf(table, Healthy), nil).diffPartition(&table.Settings, &table.Partitions[0], target)
	}
	v := verdict(table)
	require.Equal(t, reps(rD), v.toAdd)
	require.Zero(t, v.maxConcurrentAdds)
	require.True(t, v.desiredPrimary.required)
	require.Contains(t, reps(rB, rC), v.desiredPrimary.to)

	v = verdict(drained(table, "a"))
	require.Equal(t, 1, v.maxConcurrentAdds)
	require.Zero(t, v.desiredPrimary)

	p := table.Partitions[0].Clone()
	p.Primary = rB
	v = verdict(table.WithPartition(10, p))
	require.Equal(t, 1, v.maxConcurrentAdds)
	require.Zero(t, v.desiredPrimary)
}

// TestRereplicationOfAFullPartition checks a partition with the maximum number of replicas: only a joiner that has been
// dropped makes room for another.
func TestRereplicationOfAFullPartition(t *testing.T) {
	p := ring.Partition{Primary: rA, InSync: reps(rA, rB)}
	for i := len(p.InSync); i < ring.MaxCopies; i++ {
		p.Joining = append(p.Joining, rep(ring.NodeID(fmt.Sprintf("x%02d", i))))
	}
	table := testTable(p)
	for _, r := range p.Joining {
		table.Members = append(table.Members, ring.Member{Node: r.Node, Store: r.Store, State: ring.MemberDown})
	}
	first := p.Joining[0]
	for _, test := range []struct {
		out  map[ring.NodeID]bool
		want bool
	}{{map[ring.NodeID]bool{first.Node: true}, true}, {nil, false}} {
		v := viewOf(table, Healthy)
		for _, r := range p.Joining {
			v[r.Node] = Condition{Health: Failed}
		}
		v["b"] = Condition{Health: Failed}
		m := planOf(t, table, v, test.out)
		next, ok := m.withJoiner(&table.Partitions[0], &partitionTarget{holders: reps(rA, rB, rD)}, rD)
		require.Equal(t, test.want, ok)
		if test.want {
			require.True(t, next.IsJoining(rD))
			require.False(t, next.IsJoining(first))
			require.Len(t, next.Joining, ring.MaxCopies-2)
		}
	}
}
