package weigh

import (
	"cmp"
	"math"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// A copy answers near reads whichever node is the primary. So they are a load of its node, and no part of a partition's weight.
// Otherwise the balance would hand the partition over, find its load gone, and take it back.

// maxNearReadRatio bounds the near reads of a node, relative to all other load. Handovers change nothing long before that.
const maxNearReadRatio = 1000

func nearReadWeights(s *kringv1.Skew) map[ring.NodeID]uint32 {
	if len(s.GetNearNodes()) == 0 {
		return nil
	}
	near := make(map[ring.NodeID]uint32, len(s.GetNearNodes()))
	for i, id := range s.GetNearNodes() {
		near[ring.NodeID(id)] = s.GetNearWeights()[i]
	}
	return near
}

// applySustainedNearReads sets the near reads of next, and returns their sum relative to all other load. If a change has lasted at one node, all
// nodes get new weights, because the plan compares them with each other.
func (h *sampleHistory) applySustainedNearReads(t *ring.Table, stored, next *kringv1.Skew) (sum float64) {
	old, changed := nearReadWeights(stored), false
	for i := range t.Members {
		id := t.Members[i].Node
		median, lasted := h.median(float64(old[id])/ring.WholeWeight, func(w *sampleWindow) float64 { return w.nearReads[id] })
		changed, sum = changed || lasted, sum+median
		if median > 0 {
			next.NearNodes, next.NearWeights = append(next.NearNodes, string(id)), append(next.NearWeights, uint32(median*ring.WholeWeight))
		}
	}
	if !changed {
		next.NearNodes, next.NearWeights = stored.GetNearNodes(), stored.GetNearWeights()
	}
	return sum
}

// nearReadWeightError returns how much the change of near reads differs between two nodes of the mean weight. If all nodes get more by
// their weights, no handover helps.
func nearReadWeightError(t *ring.Table, old, next map[ring.NodeID]uint32) float64 {
	least, most, weights := math.Inf(1), math.Inf(-1), 0.0
	for i := range t.Members {
		m := &t.Members[i]
		weight := float64(cmp.Or(m.Weight, ring.DefaultWeight))
		change := (float64(next[m.Node]) - float64(old[m.Node])) / ring.WholeWeight / weight
		least, most, weights = min(least, change), max(most, change), weights+weight
	}
	return (most - least) * weights / float64(len(t.Members))
}
