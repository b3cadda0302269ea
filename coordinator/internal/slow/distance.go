package slow

import (
	"cmp"
	"time"

	"github.com/kringdb/kring/ring"
)

// distanceMargin times the shortest round trip between two zones counts as their distance. The delays of a long path vary with its
// length: a path of 150 ms often takes 20 ms more, which would exceed the threshold.
const distanceMargin = 1.25

// updateZoneDelays sets the distance of each link. All links between two zones have the same distance, which follows from the
// shortest round trip that any of their nodes has seen. So a slow link stands out if it was fast once, or if another link between
// the zones is fast. Within a zone there is no distance. Nodes without a zone count as one zone.
func (n reportsByNode) updateZoneDelays(t *ring.Table, now time.Time) {
	zones := make(map[ring.NodeID]string, len(t.Members))
	for i := range t.Members {
		zones[t.Members[i].Node], _ = ring.SplitZone(t.Members[i].Zone)
	}
	type route struct{ from, to string } // from sorts first
	shortest, routes := map[route]uint32{}, map[*linkStats]route{}
	for id, w := range n {
		from, member := zones[id]
		if !member || now.Sub(w.lastReport) > maxReportAge {
			continue
		}
		for peer, l := range w.peers {
			l.zoneDelay = 0
			if to, member := zones[peer]; member && to != from {
				r := route{min(from, to), max(from, to)}
				routes[l] = r
				if l.minRTT > 0 {
					shortest[r] = min(l.minRTT, cmp.Or(shortest[r], l.minRTT))
				}
			}
		}
	}
	for l, r := range routes {
		l.zoneDelay = distanceMargin * float64(shortest[r])
	}
}
