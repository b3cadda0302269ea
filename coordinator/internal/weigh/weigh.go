// Package weigh turns measurements of the partitions into the weights of ring.Plan. Measurements are noisy, and each change of a weight
// can move primaries or copies. So new weights must pass three tests:
//
//  1. The difference has lasted. A partition's weight changes only if it was clearly wrong in each of five windows.
//  2. It matters. The old weights misjudge some node by a tenth of its share, and by 20 requests a second or 32 MiB.
//  3. Weights do not chase a wandering hot spot. If a decision follows closely on the last one, the windows become three times as long.
//
// Weights are parts of the whole, so a cluster that is only busier or quieter keeps them. The package is pure. All that a new leader needs
// is in the stored weights.
package weigh

import (
	"cmp"
	"math"
	"slices"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// SampleInterval is the time between two samples.
const SampleInterval = 7 * time.Second

const (
	numWindows = 5
	// A window has one sample at first, and at most maxWindowSamples. All windows together then take 47 minutes.
	windowGrowth, maxWindowSamples = 3, 81
	// A decision follows closely on the last one if that is younger than recentChangeFactor times all its windows.
	recentChangeFactor = 10

	minLoadDifference  = 20 // requests a second
	minBytesDifference = 32 << 20
	minShareDifference = 0.1 // a fraction of a node's share

	minRelativeChange  = 0.15 // a fraction of a weight
	heavyFactor        = 2    // times an ordinary partition
	maxHeavyPartitions = 1024

	// A copy may move for its load if the load has lasted for one second for each movableRate bytes. That is ten times as long as a
	// move at 8 MiB/s takes. The limit rises in steps, because each step needs a new plan.
	movableRate, minMovableBytes, movableStep = (8 << 20) / 10, 16 << 20, 4
)

// Sample is one measurement of all partitions.
type Sample struct {
	Load, Bytes []float64               // indexed by partition, as in kringv1.Balance; Load is what a handover moves
	NearReads   map[ring.NodeID]float64 // the near reads of all copies of a node
	// The busiest and the largest key of some heavy partitions.
	BusiestKeys, LargestKeys map[ring.PartitionID]string
}

// NewSample returns a sample of idle and empty partitions.
func NewSample(partitions int) Sample {
	return Sample{
		Load: make([]float64, partitions), Bytes: make([]float64, partitions), NearReads: map[ring.NodeID]float64{},
		BusiestKeys: map[ring.PartitionID]string{}, LargestKeys: map[ring.PartitionID]string{},
	}
}

// addReportedKeys adds the keys of a node's report.
func (s *Sample) addReportedKeys(reported *kringv1.CopySizes) {
	note := func(to map[ring.PartitionID]string, keys []*kringv1.HeavyKey) {
		for _, k := range keys {
			if int(k.GetPartition()) < len(s.Load) {
				to[ring.PartitionID(k.GetPartition())] = string(k.GetKey())
			}
		}
	}
	note(s.BusiestKeys, reported.GetBusiestKeys())
	note(s.LargestKeys, reported.GetLargestKeys())
}

// Weigher has the recent samples of one leader. The zero value is ready.
type Weigher struct{ load, bytes sampleHistory }

// Observe adds a sample, and returns the parts of the weights that should change; nil: none.
func (w *Weigher) Observe(t *ring.Table, stored *kringv1.Weights, s *Sample, now time.Time) *kringv1.Weights {
	load := dimension{minDifference: minLoadDifference, nodesPerPartition: 1, nodesOf: func(p *ring.Partition) []ring.Replica { return []ring.Replica{p.Primary} }}
	bytes := dimension{minDifference: minBytesDifference, nodesPerPartition: int(t.Settings.Replicas), nodesOf: t.Copies, movesData: true}
	next := &kringv1.Weights{
		Load:  w.load.observe(t, load, stored.GetLoad(), s.Load, s.NearReads, now),
		Bytes: w.bytes.observe(t, bytes, stored.GetBytes(), s.Bytes, nil, now),
	}
	if next.GetLoad() == nil && next.GetBytes() == nil {
		return nil
	}
	return next
}

// ForPlan returns the stored weights for the planner.
func ForPlan(stored *kringv1.Weights, now time.Time) ring.Weights {
	w := ring.Weights{Load: toSkew(stored.GetLoad()), Bytes: toSkew(stored.GetBytes()), Near: nearReadWeights(stored.GetLoad())}
	w.Load.Least = 0 // it has the traffic of the last decision, and handovers are cheap at any traffic
	if len(w.Load.Heavy) > 0 {
		lasted := now.Sub(time.UnixMilli(stored.GetLoad().GetSetUnixMillis())) + numWindows*SampleInterval
		w.MovableBytes = minMovableBytes
		for float64(w.MovableBytes*movableStep) <= lasted.Seconds()*movableRate {
			w.MovableBytes *= movableStep
		}
	}
	return w
}

func toSkew(s *kringv1.Skew) ring.Skew {
	out := ring.Skew{Least: s.GetLeast()}
	for i, id := range s.GetPartitions() {
		out.Heavy = append(out.Heavy, ring.Heavy{Partition: ring.PartitionID(id), Weight: s.GetWeights()[i]})
	}
	return out
}

// dimension is load or bytes.
type dimension struct {
	minDifference     float64 // the smallest difference between nodes that matters
	nodesPerPartition int     // how many nodes a partition counts on
	nodesOf           func(*ring.Partition) []ring.Replica
	movesData         bool // a change moves data, so the plan must know what is too little to move
}

// becameBalanceable reports whether the ordinary partitions were too light to make up for the heavy ones, and no longer are. The whole may have
// grown in the same proportions, which changes no weight.
func (d dimension) becameBalanceable(t *ring.Table, stored *kringv1.Skew, least float64) bool {
	ofNode := ordinaryFraction(stored) * float64(d.nodesPerPartition) / float64(len(t.Members))
	return d.movesData && len(stored.GetPartitions()) > 0 && float64(stored.GetLeast())/ring.WholeWeight >= ofNode && least*(1+minRelativeChange) < ofNode
}

// sampleHistory has the last windows of one quantity.
type sampleHistory struct {
	windows        []sampleWindow // the oldest first
	sums           []float64
	nearReadSums   map[ring.NodeID]float64
	sampleCount    uint32        // the samples in sums
	pendingWeights *kringv1.Skew // the weights that the last window would have set; nil: no change was due
}

type sampleWindow struct {
	fractions []float32               // each partition's part of the total
	nearReads map[ring.NodeID]float64 // relative to the total, and no part of it
	total     float64
}

// observe adds a sample, and returns new weights; nil: the stored ones stay. It waits for a second window that agrees, so that it does not
// weigh the first half of a change.
func (h *sampleHistory) observe(t *ring.Table, q dimension, stored *kringv1.Skew, amounts []float64, near map[ring.NodeID]float64, now time.Time) *kringv1.Skew {
	age := now.Sub(time.UnixMilli(stored.GetSetUnixMillis()))
	recent := age < recentChangeFactor*numWindows*SampleInterval*time.Duration(stored.GetWindowSamples())
	samples, nextSamples := uint32(1), uint32(1)
	if recent {
		samples = stored.GetWindowSamples()
		nextSamples = min(samples*windowGrowth, maxWindowSamples)
	}
	if !h.addSample(amounts, near, samples) {
		return nil
	}
	next := h.sustainedWeights(stored, partitionFractions(stored, len(amounts)))
	whole := 1 + h.applySustainedNearReads(t, stored, next)
	var totals [numWindows]float64
	for i := range h.windows {
		totals[i] = h.windows[i].total
	}
	slices.Sort(totals[:])
	least := q.minDifference / max(totals[numWindows/2], q.minDifference)
	matters := max(least, minShareDifference*whole*float64(q.nodesPerPartition)/float64(len(t.Members)))
	wasDue := h.pendingWeights
	h.pendingWeights = nil
	if least == 1 || maxWeightError(t, q, stored, next) <= matters && !q.becameBalanceable(t, stored, least) {
		return nil
	}
	if wasDue == nil || maxWeightError(t, q, wasDue, next) > matters {
		h.pendingWeights = next
		return nil
	}
	next.Least, next.SetUnixMillis, next.WindowSamples = uint32(least*ring.WholeWeight), now.UnixMilli(), nextSamples
	return next
}

// addSample adds a sample to the present window. It reports whether that has ended the window, and all windows are filled.
func (h *sampleHistory) addSample(amounts []float64, near map[ring.NodeID]float64, samples uint32) bool {
	if len(h.sums) != len(amounts) {
		*h = sampleHistory{sums: make([]float64, len(amounts)), nearReadSums: map[ring.NodeID]float64{}}
	}
	for id, load := range near {
		h.nearReadSums[id] += load
	}
	total := 0.0
	for i, a := range amounts {
		h.sums[i] += a
		total += h.sums[i]
	}
	h.sampleCount++
	if h.sampleCount < samples {
		return false
	}
	w := sampleWindow{fractions: make([]float32, len(amounts)), nearReads: h.nearReadSums, total: total / float64(h.sampleCount)}
	for id, load := range w.nearReads {
		w.nearReads[id] = min(load/max(total, 1), maxNearReadRatio)
	}
	h.nearReadSums = map[ring.NodeID]float64{}
	for i := 0; total > 0 && i < len(amounts); i++ {
		w.fractions[i] = float32(h.sums[i] / total)
	}
	clear(h.sums)
	h.sampleCount, h.windows = 0, append(h.windows[max(len(h.windows)-numWindows+1, 0):], w)
	return len(h.windows) == numWindows
}

// ordinaryFraction returns the part of the whole that all ordinary partitions have together.
func ordinaryFraction(s *kringv1.Skew) float64 {
	rest := 1.0
	for _, weight := range s.GetWeights() {
		rest -= float64(weight) / ring.WholeWeight
	}
	return max(rest, 0)
}

// partitionFractions returns the part of the whole that weights give each partition.
func partitionFractions(s *kringv1.Skew, partitions int) []float64 {
	parts := slices.Repeat([]float64{ordinaryFraction(s) / float64(max(partitions-len(s.GetWeights()), 1))}, partitions)
	for i, id := range s.GetPartitions() {
		if int(id) < partitions {
			parts[id] = float64(s.GetWeights()[i]) / ring.WholeWeight
		}
	}
	return parts
}

type heavyPartition struct {
	partition uint32
	fraction  float64
}

// median returns the median of a value in all windows. It has lasted if it clearly differs from old, and each window is nearer to it.
func (h *sampleHistory) median(old float64, of func(*sampleWindow) float64) (median float64, lasted bool) {
	var seen [numWindows]float64
	for i := range h.windows {
		seen[i] = of(&h.windows[i])
	}
	slices.Sort(seen[:])
	median = seen[numWindows/2]
	middle := (old + median) / 2
	return median, math.Abs(median-old) > minRelativeChange*max(median, old) && (seen[0] > middle || seen[numWindows-1] < middle)
}

// sustainedWeights returns the stored weights with the changes that have lasted.
func (h *sampleHistory) sustainedWeights(stored *kringv1.Skew, old []float64) *kringv1.Skew {
	wasHeavy := make(map[uint32]bool, len(stored.GetPartitions()))
	for _, id := range stored.GetPartitions() {
		wasHeavy[id] = true
	}
	var found []heavyPartition
	for id, part := range old {
		if median, lasted := h.median(part, func(w *sampleWindow) float64 { return float64(w.fractions[id]) }); lasted {
			found = append(found, heavyPartition{uint32(id), median})
		} else if wasHeavy[uint32(id)] {
			found = append(found, heavyPartition{uint32(id), part})
		}
	}
	return heaviestWeights(found, len(old))
}

// heaviestWeights returns the weights of those partitions that are above the mean, and far above the ordinary ones.
func heaviestWeights(found []heavyPartition, partitions int) *kringv1.Skew {
	slices.SortFunc(found, func(a, b heavyPartition) int {
		return cmp.Or(cmp.Compare(b.fraction, a.fraction), cmp.Compare(a.partition, b.partition))
	})
	sum := 0.0
	for _, f := range found {
		sum += f.fraction
	}
	s, rest := &kringv1.Skew{}, 1.0
	for i, f := range found[:min(len(found), maxHeavyPartitions, partitions-1)] {
		part := f.fraction / max(sum, 1) // medians and old parts need not add up
		rest -= part
		if part*float64(partitions) <= 1 || part <= heavyFactor*rest/float64(partitions-i-1) {
			break
		}
		s.Partitions, s.Weights = append(s.Partitions, f.partition), append(s.Weights, uint32(part*ring.WholeWeight))
	}
	return s
}

// maxWeightError returns the largest difference between old and new parts: at one node now, or at one partition. The second covers the nodes
// that a later plan may give this partition to.
func maxWeightError(t *ring.Table, q dimension, was, is *kringv1.Skew) (largest float64) {
	old, next := partitionFractions(was, len(t.Partitions)), partitionFractions(is, len(t.Partitions))
	ofNode := make(map[ring.NodeID]float64, len(t.Members))
	for i := range t.Partitions {
		difference := next[i] - old[i]
		largest = max(largest, math.Abs(difference))
		for _, r := range q.nodesOf(&t.Partitions[i]) {
			ofNode[r.Node] += difference
		}
	}
	for _, difference := range ofNode {
		largest = max(largest, math.Abs(difference))
	}
	return max(largest, nearReadWeightError(t, nearReadWeights(was), nearReadWeights(is)))
}
