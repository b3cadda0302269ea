package liveness

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

var fiveNodes = shape{nodes: 5, replicas: 3, minInSync: 2}

func eachFineWorld(t *testing.T, run func(*world)) {
	for seed := range seeded.Each(t, 0, 12) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			seeded.LogOnFailure(t, seed)
			w := anyFineWorld(seed)
			run(w)
			w.verify(t)
		})
	}
}

// TestPlannerWorlds simulates clusters with failures, returns with the same or an empty disk, joins, drains, new
// leaders, and changes of weights, zones, limits and pauses. All of them happen during moves. The test checks the rules
// at every change. At the end the cluster must reach its targets and stay there.
func TestPlannerWorlds(t *testing.T) {
	slowtest.Mark(t)
	eachFineWorld(t, func(w *world) { w.churn(200) })
}

// TestPlannerCalmWorlds completes the moves after each event before the next one. Then no copy may return to a node
// that it has just left. Single copies are exempt: they cannot stay in place while others need room.
func TestPlannerCalmWorlds(t *testing.T) {
	slowtest.Mark(t)
	eachFineWorld(t, func(w *world) {
		for range 25 {
			w.disturb()
			w.rest()
		}
		if w.back > 0 && w.replicas > 1 {
			w.bad("%d of %d copies had just left where they joined", w.back, w.began)
		}
		w.churn(0)
	})
}

func anyFineWorld(seed uint64) *world {
	s, random := shape{replicas: 1 + int(seed%7)/2}, rand.New(rand.NewPCG(seed, 4))
	s.nodes, s.minInSync = max(s.replicas+1, 4)+int(seed%6), max(1, s.replicas-1)
	for zones := []int{0, 3, 2}[seed%5%3]; zones > 0 && len(s.zones) < maxNodes; {
		s.zones = append(s.zones, zoneName(random.IntN(zones)))
	}
	return newFineWorld(s, 64+int(seed%3)*64, seed)
}

// churn runs steps with random events. Then it ends all failures and pauses, and checks the result.
func (w *world) churn(steps int) {
	for range steps {
		if w.random.IntN(8) == 0 {
			w.disturb()
		}
		w.step()
		if len(w.wrong) > 0 {
			return
		}
	}
	for _, n := range w.nodes {
		w.heal(n)
	}
	w.held = nil
	w.must(statetest.RebalanceCommand(nil))
	w.settle()
	w.checkShares()
	w.checkRest()
	// If events overlap, moves are interrupted, so a few copies may return to a node that they have just left. For
	// single copies the limit is higher, because they cannot stay in place while others need room.
	few := 25
	if w.replicas == 1 {
		few = 6
	}
	if w.back > 1+w.began/few {
		w.bad("%d of %d copies had just left where they joined", w.back, w.began)
	}
}

// change edits n's entry in the partition map. Unlike an operation, it also drains a node that the cluster cannot spare.
func (w *world) change(n *node, edit func(*ring.Member)) {
	m := *w.table().Member(n.id)
	edit(&m)
	w.index++
	w.state.Table, n.zone, n.weight = w.table().WithMember(w.index, m), m.Zone, m.Weight
	w.happened("%s is %v, in zone %q, with weight %d", n.id, m.State, m.Zone, m.Weight)
}

func drains(m *ring.Member) { m.State = ring.MemberDraining }

const maxNodes = 14

// disturb lets one random event happen.
func (w *world) disturb() {
	n := w.nodes[w.random.IntN(len(w.nodes))]
	switch w.random.IntN(16) {
	case 0, 1:
		if w.failing() < w.replicas-1 || w.random.IntN(6) == 0 {
			n.runs = false
			w.happened("%s fails", n.id)
		}
	case 2, 3, 4:
		w.heal(n)
	case 5:
		w.newDisk(n)
	case 6:
		if len(w.nodes) < maxNodes {
			w.happened("%s joins", w.addNode().id)
		}
	case 7:
		w.change(n, drains)
	case 8:
		if w.table().Member(n.id).State == ring.MemberDraining {
			w.change(n, func(m *ring.Member) { m.State = ring.MemberUp })
		}
	case 9:
		w.change(n, func(m *ring.Member) { m.Weight = 50 << w.random.IntN(3) })
	case 10:
		if len(w.zones) > 0 {
			w.change(n, func(m *ring.Member) { m.Zone = w.zones[w.random.IntN(len(w.zones))] })
		}
	case 11:
		w.newLeader()
	case 12:
		w.must(statetest.RebalanceCommand(&kringv1.Rebalance{TransfersPerNode: 1 + w.random.Uint32N(9), Transfers: 1 + w.random.Uint32N(30)}))
	case 13:
		w.must(statetest.RebalanceCommand(&kringv1.Rebalance{Paused: w.random.IntN(2) == 0}))
		w.held = map[ring.NodeID]bool{n.id: w.random.IntN(2) == 0}
		w.happened("paused %v, held %v", w.state.Control().Rebalance.GetPaused(), w.held)
	case 14:
		leaving(200<<20)(w, n)
	case 15:
		n.stopped = !n.stopped
		w.happened("%s is stopping: %v", n.id, n.stopped)
	}
}

func (w *world) failing() (count int) {
	for _, n := range w.nodes {
		if !n.runs {
			count++
		}
	}
	return count
}

// Nodes join and leave, one after another or several at once. The number of moves is close to the minimum, and the
// cluster is balanced after each step. A new node gets its primaries long before its last copy.
func TestGrowingAndShrinkingMovesTheLeast(t *testing.T) {
	slowtest.Mark(t)
	w := newFineWorld(fiveNodes, 1024, 1)
	least, before := 0.0, 0
	step := func(name string, must float64) {
		w.settle()
		copies, leads := w.spread(plan.CountCopies(w.table())), w.spread(w.primaries())
		t.Logf("%s: %d copies moved, %.3f × the least; copies max/mean %.3f, primaries %.3f", name, w.began-before,
			float64(w.began-before)/must, copies, leads)
		require.LessOrEqual(t, float64(w.began-before), 1.1*must)
		require.LessOrEqual(t, copies, 1.08)
		require.LessOrEqual(t, leads, 1.10)
		w.checkShares()
		w.verify(t)
		least, before = least+must, w.began
	}
	w.addNode()
	for w.primaries()["n6"] < 40 {
		w.step()
		require.Less(t, w.steps, 3000)
	}
	require.Less(t, plan.CountCopies(w.table())["n6"], 400, "it waits for its last copy")
	step("5 to 6", 3072.0/6)
	w.happened("four come")
	for range 4 {
		w.addNode()
	}
	step("6 to 10", 4*3072.0/10)
	w.happened("three drain")
	must := 0.0
	for _, id := range []ring.NodeID{"n2", "n7", "n9"} {
		must += float64(plan.CountCopies(w.table())[id])
		w.change(w.node(id), drains)
	}
	step("10 to 7", must)
	require.LessOrEqual(t, float64(w.began), 1.1*least)
}

// The copies that a node has lost with its disk return to that node. Others receive them only while it is down.
func TestAnEmptiedNodeGetsItsCopiesBack(t *testing.T) {
	w := newFineWorld(fiveNodes, 1024, 1)
	lost := plan.CountCopies(w.table())["n1"]
	w.node("n1").runs = false
	w.pass(outAfter / 2)
	require.Zero(t, w.began, "it may return")
	w.newDisk(w.node("n1"))
	w.settle()
	w.checkShares()
	w.verify(t)
	got := plan.CountCopies(w.table())["n1"]
	t.Logf("%d copies were lost, %d joined, %d of them at the node itself", lost, w.began, got)
	require.Equal(t, lost, w.began, "each once")
	require.GreaterOrEqual(t, float64(got), 0.95*float64(lost))
}

// A node stays down. In the end, the other nodes hold its copies in equal parts, and nothing waits for it.
func TestANodeThatStaysAwayIsReplaced(t *testing.T) {
	w := newFineWorld(fiveNodes, 1024, 1)
	lost := plan.CountCopies(w.table())["n3"]
	w.node("n3").runs = false
	w.pass(outAfter)
	require.Zero(t, w.began, "it may return")
	w.settle()
	w.verify(t)
	require.Equal(t, lost, w.began, "each once")
	copies := plan.CountCopies(w.table())
	require.Zero(t, copies["n3"])
	for id, n := range copies {
		require.LessOrEqual(t, n, 1024*3/4*106/100, "%s: %v", id, copies)
	}
	require.Equal(t, 1024*3, copies["n1"]+copies["n2"]+copies["n4"]+copies["n5"])
	require.Equal(t, 1024, w.primaries()["n1"]+w.primaries()["n2"]+w.primaries()["n4"]+w.primaries()["n5"])
}

// TestBrokenPlansAreNoticed checks the checks: each case breaks one rule of the planner, and a few simulated clusters
// must reveal it.
func TestBrokenPlansAreNoticed(t *testing.T) {
	for name, spoil := range map[string]func(w *world){
		"limits are ignored": func(w *world) {
			w.tamper = func(in *plan.Input) {
				in.Rebalance = &kringv1.Rebalance{TransfersPerNode: 1 << 20, Transfers: 1 << 20, Paused: in.Rebalance.GetPaused()}
			}
		},
		"pauses are ignored": func(w *world) {
			w.tamper = func(in *plan.Input) {
				in.Rebalance = &kringv1.Rebalance{TransfersPerNode: in.Rebalance.GetTransfersPerNode(), Transfers: in.Rebalance.GetTransfers()}
				in.Held = nil
			}
		},
		"full and stopping nodes are given copies": func(w *world) {
			w.tamper = func(in *plan.Input) {
				lies := plan.View{}
				for id, c := range in.View {
					lies[id] = plan.Condition{Health: c.Health}
				}
				in.View = lies
			}
		},
		"copies leave before others have come": func(w *world) {
			w.ruin = func(changes []*kringv1.ChangePartitionCommand, _ *[]plan.PrimaryWish) {
				for _, c := range changes {
					if d := c.GetDesired(); len(d.GetJoining()) > 0 && len(d.GetInSync()) > 1 {
						for i, r := range d.GetInSync() {
							if r.GetNodeId() != d.GetPrimary().GetNodeId() {
								d.InSync = append(d.InSync[:i:i], d.InSync[i+1:]...)
								return
							}
						}
					}
				}
			}
		},
		"what is under way does not count": func(w *world) {
			w.tamper = func(in *plan.Input) {
				hidden := *in.Table
				hidden.Partitions = nil
				for _, p := range in.Table.Partitions {
					p.Joining = nil
					hidden.Partitions = append(hidden.Partitions, p)
				}
				in.Table = &hidden
			}
		},
		"it is not planned again": func(w *world) {
			w.clock = func() time.Time { return time.Unix(1e9, 0) }
		},
		"no primary hands over": func(w *world) {
			w.ruin = func(_ []*kringv1.ChangePartitionCommand, desiredPrimaries *[]plan.PrimaryWish) {
				*desiredPrimaries = nil
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(40) {
				w := anyFineWorld(seed)
				spoil(w)
				w.churn(120)
				if len(w.wrong) > 0 {
					t.Logf("seed %d: %s", seed, w.wrong[0])
					return
				}
			}
			require.Fail(t, "nothing was noticed")
		})
	}
}
