package liveness

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

// groupShapes have two groups: both with three nodes, one with four, and both across three zones.
var groupShapes = []shape{{6, 3, 2, nil}, {7, 3, 2, nil}, {6, 3, 2, []string{"a", "b", "c"}}}

var grouped = condition{"in a group", func(w *world, _ *node) { w.setGroups(3) }}

// borrowing counts the partitions with copies in several groups.
func (w *world) borrowing() (count int) {
	t := w.table()
	for _, p := range t.Partitions {
		if slices.ContainsFunc(p.InSync, func(r ring.Replica) bool { return t.Member(r.Node).Group != t.Member(p.Primary.Node).Group }) {
			count++
		}
	}
	return count
}

// TestEveryConditionInGroups is TestEveryCondition in a cluster that has groups.
func TestEveryConditionInGroups(t *testing.T) {
	slowtest.Mark(t)
	for _, s := range groupShapes {
		for k, j := range slices.Concat(jobs, []job{{"no groups", func(w *world) { w.setGroups(0) }}}) {
			cell(t, s, j, false, befall{grouped, 0})
			for i, c := range conditions {
				cell(t, s, j, (i+k)%2 == 0, befall{grouped, 0}, befall{c, 0})
			}
		}
	}
}

func TestDoneMeansThatPartitionsAreInTheirGroups(t *testing.T) {
	w := newWorld(groupShapes[0], 1)
	w.step()
	w.setGroups(3)
	for i, name := range []string{"the change", "the first join", "the second join", "the third join"} {
		if i > 0 {
			w.addNode()
			w.awaitOperations()
		}
		moved := w.moved
		w.rest()
		require.Equal(t, moved, w.moved, name)
		require.Zero(t, w.borrowing(), name)
	}
	moved, old := w.moved, w.nodes[0]
	held := old.used()
	w.replace(old)
	w.end(t)
	require.Equal(t, held, w.moved-moved, "a successor takes the place in the group")
	require.Zero(t, w.borrowing())
}

func TestBorrowedCopiesReturn(t *testing.T) {
	for _, c := range conditions {
		w := newWorld(groupShapes[0], 1)
		w.step()
		w.setGroups(3)
		c.begin(w, w.nodes[0])
		w.rest()
		w.heal(w.nodes[0])
		w.end(t)
		require.Zero(t, w.borrowing(), c.name)
	}
}
