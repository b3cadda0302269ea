package liveness

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

var (
	verbose = flag.Bool("changes", false, "log every change of a partition in a world that fails")
)

// shapes have 3, 4 and 6 nodes. With zones, one of them has a single node, or each has two.
var shapes = []shape{
	{3, 3, 2, nil}, {4, 3, 2, nil}, {6, 3, 2, nil},
	{3, 3, 2, []string{"c", "b", "a"}}, {4, 3, 2, []string{"c", "a", "b", "a"}}, {6, 3, 2, []string{"a", "b", "c"}},
}

// befall is a condition of the node with an index.
type befall struct {
	condition
	node int
}

// cell runs one job beside lasting conditions. The job begins at once, or after the cluster has come to rest.
func cell(t *testing.T, s shape, j job, atOnce bool, injectedFaults ...befall) {
	name := fmt.Sprintf("%s,%s,at once %v", s, j.name, atOnce)
	for _, injected := range injectedFaults {
		name += fmt.Sprintf(",n%d %s", injected.node+1, injected.name)
	}
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		w := newWorld(s, 1)
		w.step()
		for _, injected := range injectedFaults {
			injected.begin(w, w.nodes[injected.node])
		}
		w.step()
		if !atOnce {
			w.rest()
		}
		j.do(w)
		w.end(t)
	})
}

// end lets the world come to rest, and checks it.
func (w *world) end(t *testing.T) {
	w.rest()
	if len(w.wrong) == 0 {
		w.checkRest()
	}
	w.verify(t)
}

// verify fails t with the last events if a check has failed.
func (w *world) verify(t *testing.T) {
	t.Helper()
	if len(w.wrong) > 0 {
		require.Fail(t, w.wrong[0], strings.Join(w.log[max(len(w.log)-200, 0):], "\n"))
	}
}

func TestEveryCondition(t *testing.T) {
	slowtest.Mark(t)
	for _, s := range shapes {
		for k, j := range jobs {
			cell(t, s, j, false)
			for i, c := range conditions {
				cell(t, s, j, (i+k)%2 == 0, befall{c, 0})
			}
		}
	}
}

// TestEveryPair gives two conditions to two nodes, and to one.
func TestEveryPair(t *testing.T) {
	slowtest.Mark(t)
	for _, s := range shapes {
		for k, j := range jobs {
			for a, first := range conditions {
				for b, second := range conditions[a:] {
					cell(t, s, j, (b+k)%2 == 0, befall{first, 0}, befall{second, 1})
					if b > 0 && s.nodes == 4 {
						cell(t, s, j, (b+k)%2 == 1, befall{second, 0}, befall{first, 0})
					}
				}
			}
		}
	}
}

// TestAllButOneNodeAreSlow: every job ends and partitions take writes, even if only sidelined nodes can receive copies.
func TestAllButOneNodeAreSlow(t *testing.T) {
	slowtest.Mark(t)
	slow := conditions[slices.IndexFunc(conditions, func(c condition) bool { return c.name == "slow" })]
	for _, s := range []shape{{2, 1, 1, nil}, {2, 2, 1, nil}, {3, 2, 1, nil}, {3, 3, 2, nil}} {
		var others []befall
		for i := 1; i < s.nodes; i++ {
			others = append(others, befall{slow, i})
		}
		for k, j := range jobs {
			for i, c := range conditions {
				cell(t, s, j, (i+k)%2 == 0, append(slices.Clip(others), befall{c, 0})...)
			}
		}
	}
}

// TestRandomWorlds varies the number of copies too. Conditions begin and end at any moment, and some last.
func TestRandomWorlds(t *testing.T) {
	slowtest.Mark(t)
	for seed := range seeded.Each(t, 0, 100) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			seeded.LogOnFailure(t, seed)
			runRandomWorld(t, seed)
		})
	}
}

// TestRareWorlds runs seeds of TestRandomWorlds that have found defects.
func TestRareWorlds(t *testing.T) {
	for name, seed := range map[string]uint64{
		"a lagging node is alone in its zone":       931173,
		"fewer copies beside a lagging one":         904922,
		"a joiner has the second zone":              5004153,
		"a sidelined copy is in sync after its lag": 7007250,
		"a move begins beside a lagging copy":       7106471,
		"a drain follows such a move":               7112631,
		"a full disk and a lag in one zone":         7216199,
		"two full disks in one zone":                7301651,
		"the room for a group wavers":               7412352,
	} {
		t.Run(name, func(t *testing.T) { runRandomWorld(t, seed) })
	}
}

func runRandomWorld(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 1))
	s := shape{replicas: []int{1, 2, 3, 3, 3, 4, 5}[random.IntN(7)]}
	s.nodes, s.minInSync = max(s.replicas, 2)+random.IntN(7-s.replicas), max(s.replicas-random.IntN(3), 1)
	s.zones = [][]string{nil, nil, {"a", "b"}, {"a", "b", "c"}, {"c", "a", "b", "a", "a"}}[random.IntN(5)]
	w := newWorld(s, seed)
	w.note("%s", s)
	if seed%4 == 0 {
		for len(w.nodes) < 2*s.replicas+int(seed/4%3) {
			w.addNode()
		}
		w.setGroups(s.replicas)
	}
	if seed%3 == 0 {
		w.skew(random)
	}
	for range 1 + random.IntN(6) {
		w.happen()
		for range 1 + random.IntN(40) {
			w.step()
		}
	}
	j := jobs[random.IntN(len(jobs))]
	w.note("job: %s", j.name)
	j.do(w)
	w.end(t)
}

func (w *world) happen() {
	n := w.nodes[w.random.IntN(len(w.nodes))]
	switch w.random.IntN(6) {
	case 0:
		w.newLeader()
	case 1, 2:
		w.heal(n)
	default:
		c := conditions[w.random.IntN(len(conditions))]
		w.note("%s is %s", n.id, c.name)
		c.begin(w, n)
	}
}
