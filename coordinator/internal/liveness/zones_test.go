package liveness

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

// Zones have 3, 3 and 3 nodes, or 4, 3 and 3. No partition may have two copies in one zone while another zone has a
// free node. That must hold from the start, and after a join, a failure and a return in any zone.
func TestZonesAreKeptApart(t *testing.T) {
	slowtest.Mark(t)
	for _, sizes := range [][]int{{3, 3, 3}, {4, 3, 3}} {
		for grown := range sizes {
			t.Run(fmt.Sprintf("%v, zone %d grows", sizes, grown), func(t *testing.T) {
				t.Parallel()
				s := shape{replicas: 3, minInSync: 2}
				for zone, size := range sizes {
					s.nodes, s.zones = s.nodes+size, append(s.zones, slices.Repeat([]string{zoneName(zone)}, size)...)
				}
				s.zones = append(s.zones, zoneName(grown))
				w := newFineWorld(s, 256, 1)
				require.Zero(t, crowded(w.table()), "laid out")
				copiesAtRest := func(n *node) int {
					w.settle()
					w.verify(t)
					require.Zero(t, crowded(w.table()))
					return plan.CountCopies(w.table())[n.id]
				}
				require.Positive(t, copiesAtRest(w.addNode()))
				for zone := range sizes {
					n := w.nodes[slices.Index(s.zones, zoneName(zone))]
					n.runs = false
					require.Zero(t, copiesAtRest(n))
					w.heal(n)
					require.Positive(t, copiesAtRest(n))
				}
			})
		}
	}
}

func zoneName(zone int) string { return string(rune('a' + zone)) }

// crowded counts the partitions with two copies in one zone. With three copies and three live zones, there need not be
// any.
func crowded(t *ring.Table) (n int) {
	for i := range t.Partitions {
		seen := map[string]bool{}
		for _, r := range t.Partitions[i].InSync {
			zone := t.Member(r.Node).Zone
			if seen[zone] {
				n++
				break
			}
			seen[zone] = true
		}
	}
	return n
}
