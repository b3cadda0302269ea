package slow

import "github.com/kringdb/kring/ring"

// networkRateSmoothing is added to the kB a second of each node, because small numbers differ by chance.
const networkRateSmoothing = 200

// loadSaturatesLink reports whether a node's traffic explains its slow network: while it was slow, it has carried more than
// half of its peers. If it were sidelined, that traffic would fill the next link. A thinner link is full with no more
// than the others carry.
func (c *comparison) loadSaturatesLink(id ring.NodeID, win window) bool {
	weights := make([]float64, win.reports) // squares, so that earlier traffic hardly counts
	for _, w := range c.observers[id] {
		for i := range weights {
			delay := float64(w.peers[id].bySignal[signalBeaconDelay][i])
			weights[i] += delay * delay
		}
	}
	carried := func(w *nodeReports) (sum float64) {
		for i, weight := range weights {
			sum += weight * (float64(w.networkRate[i]) + networkRateSmoothing)
		}
		return sum
	}
	own, lighter := carried(c.reports[id]), 0
	for _, w := range c.observers[id] {
		if w.networkRate[0] > 0 && own > overloadFactor*carried(w) {
			lighter++
		}
	}
	return 2*lighter >= len(c.observers[id])
}

// entriesMayExplainDelay reports whether the late acks of a node may be due to the entries that it gets. A large entry
// takes long on any link, so a follower that gets only large ones seems slower than one that also gets small ones. Such
// an entry is late at its other follower too. So are all entries if two links are thin, but then several primaries
// complain.
func entriesMayExplainDelay(complaints []*slowObservation) bool {
	return len(complaints) == 1 && complaints[0].shared
}
