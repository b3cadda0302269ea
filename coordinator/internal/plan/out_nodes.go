package plan

import (
	"time"

	"github.com/kringdb/kring/ring"
)

// CountCopies counts the in-sync copies on each node.
func CountCopies(t *ring.Table) map[ring.NodeID]int {
	copies := map[ring.NodeID]int{}
	for i := range t.Partitions {
		for _, r := range t.Partitions[i].InSync {
			copies[r.Node]++
		}
	}
	return copies
}

// CountJoins counts the joiners on each node.
func CountJoins(t *ring.Table) map[ring.NodeID]int {
	joins := map[ring.NodeID]int{}
	for i := range t.Partitions {
		for _, r := range t.Partitions[i].Joining {
			joins[r.Node]++
		}
	}
	return joins
}

// OutOf returns the members that have failed and been down for at least outAfter. since holds Unix milliseconds by the
// clock of the leader at that time. If that clock was ahead, the silence that this leader has observed counts.
func OutOf(t *ring.Table, v View, since map[ring.NodeID]int64, outAfter time.Duration, now time.Time) map[ring.NodeID]bool {
	out := map[ring.NodeID]bool{}
	for i := range t.Members {
		m := &t.Members[i]
		down := max(now.Sub(time.UnixMilli(since[m.Node])), v[m.Node].Silence)
		if v[m.Node].Health == Failed && m.State == ring.MemberDown && down >= outAfter {
			out[m.Node] = true
		}
	}
	return out
}
