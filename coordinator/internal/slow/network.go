package slow

import "github.com/kringdb/kring/ring"

// leastNetwork is added to the kB a second of each node, because small numbers differ by chance.
const leastNetwork = 200

// fillsOwnLink reports whether a node's traffic explains its slow network: while it was slow, it has carried more than
// half of its peers. If it were sidelined, that traffic would fill the next link. A thinner link is full with no more
// than the others carry.
func (c *comparison) fillsOwnLink(id ring.NodeID, win window) bool {
	weights := make([]float64, win.reports) // squares, so that earlier traffic hardly counts
	for _, w := range c.witnesses[id] {
		for i := range weights {
			delay := float64(w.peers[id].of[beacons][i])
			weights[i] += delay * delay
		}
	}
	carried := func(w *witness) (sum float64) {
		for i, weight := range weights {
			sum += weight * (float64(w.network[i]) + leastNetwork)
		}
		return sum
	}
	own, lighter := carried(c.evidence[id]), 0
	for _, w := range c.witnesses[id] {
		if w.network[0] > 0 && own > moreWork*carried(w) {
			lighter++
		}
	}
	return 2*lighter >= len(c.witnesses[id])
}
