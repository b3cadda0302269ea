package plan

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

// Zones have 3, 3 and 3 nodes, or 4, 3 and 3. No partition may have two copies in one zone while another zone has a
// free node. That must hold from the start, and after a join, a failure and a return in any zone.
func TestZonesAreKeptApart(t *testing.T) {
	for _, sizes := range [][]int{{3, 3, 3}, {4, 3, 3}} {
		for grown := range sizes {
			t.Run(fmt.Sprintf("%v, zone %d grows", sizes, grown), func(t *testing.T) {
				w := newZonedWorld(t, sizes)
				w.checkZones()
				require.Zero(t, crowded(w.table), "laid out")

				w.set(w.memberIn(grown))
				w.restWithin("joined")
				for zone := range sizes {
					w.dieAndReturn(zone)
				}
			})
		}
	}
}

// dieAndReturn keeps a node of the zone down until all its copies are on other nodes. Then the node returns.
func (w *world) dieAndReturn(zone int) {
	at := slices.IndexFunc(w.table.Members, func(m ring.Member) bool { return m.Zone == zoneName(zone) })
	dead := w.table.Members[at].Node
	w.view[dead] = Condition{Health: Failed}
	for range outAfterLooks {
		w.lookAround()
	}
	w.restWithin("permanently dead: " + string(dead))
	require.Zero(w.t, CountCopies(w.table)[dead])
	w.view[dead] = Condition{}
	w.restWithin("back")
	require.Positive(w.t, CountCopies(w.table)[dead])
}

// newZonedWorld returns a cluster with sizes[i] nodes in zone i.
func newZonedWorld(t *testing.T, sizes []int) *world {
	settings := ring.Settings{ClusterID: "k", Partitions: 256, Replicas: 3, MinInSync: 2}
	var zones []string
	for zone, size := range sizes {
		zones = append(zones, slices.Repeat([]string{zoneName(zone)}, size)...)
	}
	w := newWorld(t, 1, settings, []string{""}, len(zones))
	for i, zone := range zones {
		m := w.table.Members[i]
		m.Zone = zone
		w.set(m)
	}
	var err error
	w.table.Partitions, err = ring.Initial(settings, w.table.Members)
	require.NoError(t, err)
	return w
}

func zoneName(zone int) string { return string(rune('a' + zone)) }

func (w *world) memberIn(zone int) ring.Member {
	m := w.newMember()
	m.Zone = zoneName(zone)
	return m
}

func (w *world) restWithin(what string) {
	w.t.Helper()
	looks := w.settle(20000)
	w.checkZones()
	w.verify()
	require.Zero(w.t, crowded(w.table), what)
	w.t.Logf("%s: %d copies moved in all, %d looks", what, w.began, looks)
}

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
