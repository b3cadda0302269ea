package ring

import (
	"cmp"
	"math"
	"slices"
)

const (
	// balanceTolerance is ε: how far, relative to its share, a node may deviate before copies move for balance alone.
	balanceTolerance = 0.05
	// primaryTolerance is the same for primaries. A handover copies no data, and the busiest node limits the cluster.
	primaryTolerance = 0.01
)

// quota says how many partitions of some kind a node or a group should have, and how many it has in the plan so far. The copies of a
// node, its primaries, and the partitions of a group each have one.
type quota struct {
	fairShare  float64 // what it would get if all partitions were equal
	heavyCount int     // heavy partitions that it has; all further fields count ordinary ones

	// distributeByWeight computes the share from these.
	weight      float64
	heavyOffset float64 // ordinary partitions that its heavy partitions stand for
	maxShare    float64 // the upper limit of share

	share float64
	// A quota is filled up to minLoad, and drained down to maxLoad. Missing copies fill it up to targetLoad, and if
	// necessary to maxLoad.
	minLoad, targetLoad, maxLoad int
	load                         int
}

// setBounds derives the bounds from the share. The slack applies to the share and the offset together.
func (q *quota) setBounds(slack float64) {
	q.minLoad, q.targetLoad, q.maxLoad = 0, 0, 0
	if whole := q.share + q.heavyOffset; q.share != 0 {
		q.minLoad, q.targetLoad = int(math.Floor(float64(whole*(1-slack))-q.heavyOffset)), int(math.Ceil(q.share))
		q.maxLoad = int(math.Ceil(float64(whole*(1+slack)) - q.heavyOffset))
	}
}

// adjustCount records that q has gained (1) or lost (-1) a partition with this weight; 0: an ordinary one.
func (q *quota) adjustCount(weight float64, change int) {
	if weight > 0 {
		q.heavyCount += change
	} else {
		q.load += change
	}
}

func (q *quota) belowMin() bool { return q.load < q.minLoad }
func (q *quota) aboveMin() bool { return q.load > q.minLoad }
func (q *quota) belowMax() bool { return q.load < q.maxLoad }
func (q *quota) aboveMax() bool { return q.load > q.maxLoad }

// loadRatio is the load after adding more partitions, relative to the share.
func (q *quota) loadRatio(more int) float64 {
	if q.share+q.heavyOffset == 0 {
		return math.Inf(1)
	}
	return (float64(q.load+more) + q.heavyOffset) / (q.share + q.heavyOffset)
}

// copiesPerZone returns how many copies of one partition each zone should hold: at least low[z] and at most high[z]. This
// is the most even spread of copies over zones of these sizes (in nodes). Zones fill level by level. A full zone stays
// full, and the zones that still have room share the last level.
func copiesPerZone(sizes []int, copies int) (low, high []int) {
	filled := func(level int) (sum int) {
		for _, n := range sizes {
			sum += min(n, level)
		}
		return sum
	}
	level := 0
	for filled(level) < min(copies, filled(copies)) {
		level++
	}
	low, high = make([]int, len(sizes)), make([]int, len(sizes))
	for z, n := range sizes {
		low[z], high[z] = min(n, max(level-1, 0)), min(n, level)
	}
	return low, high
}

// computeShares sets the share of every node: how many of the copies·partitions copies it should hold. Shares follow the
// weights as far as two limits allow. A node holds a partition at most once, and a zone holds as many copies of each
// partition as copiesPerZone says. So nodes in small zones get more copies, and nodes in large zones get fewer. Without
// these limits, caps derived from the shares could be impossible to keep.
//
// The method is water-filling: the level rises until all copies are placed. zones has the quotas of the nodes that take copies.
func computeShares(zones [][]*quota, copies, partitions int) {
	sizes, total := make([]int, len(zones)), 0
	for z := range zones {
		sizes[z], total = len(zones[z]), total+len(zones[z])
	}
	low, high := copiesPerZone(sizes, copies)
	zoneTotal := func(z int, level float64) float64 {
		return min(max(sharesAtLevel(level, zones[z]...), float64(low[z]*partitions)), float64(high[z]*partitions))
	}
	level := bisect(float64(min(copies, total)*partitions), func(level float64) (sum float64) {
		for z := range zones {
			sum += zoneTotal(z, level)
		}
		return sum
	})
	for z := range zones {
		distributeSameCap(zones[z], zoneTotal(z, level))
	}
}

// measureRetainedCopies finds the copies that yielding nodes cannot give away, because no other place keeps the zones.
// retainedRatio[k] becomes the part of all partitions that have k of them.
func (p *placer) measureRetainedCopies() {
	counts := make([]float64, p.replicas+1)
	for i := range p.partitions {
		part, retained := &p.partitions[i], 0
		for _, h := range part.holders {
			n := &p.nodes[h.node]
			retained += oneIf(!n.hasShare && !n.draining && !p.hasOtherPlace(part, h.node))
		}
		counts[min(retained, p.replicas)]++
	}
	if all := float64(len(p.partitions)); counts[0] < all {
		for _, count := range counts {
			p.retainedRatio = append(p.retainedRatio, count/all)
		}
	}
}

// hasOtherPlace reports whether a node with a share could hold the copy of part on from, without a loss of spread. A
// partition with a surplus may have that node already.
func (p *placer) hasOtherPlace(part *placedPartition, from int32) bool {
	if len(part.holders) > p.copiesPerPartition && !slices.ContainsFunc(part.holders, func(h holder) bool {
		return p.colocationScore(part, h.node, h.node) > p.colocationScore(part, from, from)
	}) {
		return true
	}
	for i := range p.nodes {
		if p.nodes[i].hasShare && !part.hasCopyOn(int32(i)) && p.keepsSpread(part, from, int32(i)) {
			return true
		}
	}
	return false
}

// computeCopyShares divides those copies of so many partitions that yielding nodes do not retain. Otherwise the other
// nodes would all be below their shares, and none would give a copy to a new node.
func (p *placer) computeCopyShares(partitions int) {
	if p.retainedRatio == nil {
		p.computeMachineShares(p.replicas, partitions)
		return
	}
	shares := make([]float64, len(p.nodes))
	for retained, ratio := range p.retainedRatio[:p.replicas] {
		p.computeMachineShares(p.replicas-retained, partitions)
		for i := range p.nodes {
			shares[i] += float64(ratio * p.nodes[i].copies.share)
		}
	}
	for i := range p.nodes {
		p.nodes[i].copies.share = math.Round(shares[i]*1e6) / 1e6
	}
}

// computeMachineShares is computeShares for nodes that may share machines. If there is a machine for each copy, a machine holds a
// partition at most once, and its nodes divide its share by weight. Otherwise the copies are spread evenly over the machines.
// The shares then ignore zones. With more than three copies, zones may keep a node from reaching its share.
func (p *placer) computeMachineShares(copies, partitions int) {
	zones, onMachine := make([][]*quota, p.zoneCount), make([][]*quota, p.machineCount)
	machines, zoneOf, counting := make([]quota, p.machineCount), make([]int32, p.machineCount), 0
	for i := range p.nodes {
		if n := &p.nodes[i]; n.hasShare {
			m := &machines[n.machine]
			counting += oneIf(m.weight == 0)
			n.copies.maxShare, m.maxShare = float64(partitions), float64(partitions)
			m.weight, m.heavyOffset, zoneOf[n.machine] = m.weight+n.copies.weight, m.heavyOffset+n.copies.heavyOffset, n.zone
			onMachine[n.machine] = append(onMachine[n.machine], &n.copies)
		}
	}
	if counting < copies && p.machineCount < len(p.nodes) {
		computeShares(onMachine, copies, partitions)
		return
	}
	for m := range machines {
		if machines[m].weight > 0 {
			zones[zoneOf[m]] = append(zones[zoneOf[m]], &machines[m])
		}
	}
	computeShares(zones, copies, partitions)
	for m := range machines {
		distributeSameCap(onMachine[m], machines[m].share)
	}
}

// sharesAtLevel returns what the quotas get together if the water has this level. Their offsets lie beneath.
func sharesAtLevel(level float64, quotas ...*quota) (sum float64) {
	for _, q := range quotas {
		sum += min(q.maxShare, max(float64(level*q.weight)-q.heavyOffset, 0))
	}
	return sum
}

// distributeSameCap is distributeByWeight for quotas with the same upper limit. Without offsets, it needs no search.
func distributeSameCap(quotas []*quota, amount float64) {
	if slices.ContainsFunc(quotas, func(q *quota) bool { return q.heavyOffset > 0 }) {
		distributeByWeight(quotas, amount)
		return
	}
	weight := 0.0
	for _, q := range quotas {
		weight += q.weight
	}
	for _, q := range slices.SortedStableFunc(slices.Values(quotas), func(a, b *quota) int { return cmp.Compare(b.weight, a.weight) }) {
		// Rounding keeps the last bits of bisect from turning a whole share into the next higher cap.
		q.share = math.Round(min(q.maxShare, amount*q.weight/weight)*1e6) / 1e6
		amount, weight = amount-q.share, weight-q.weight
	}
}

// distributeByWeight divides amount among the quotas by weight, as far as their offsets and upper limits allow.
func distributeByWeight(quotas []*quota, amount float64) {
	if len(quotas) == 1 {
		quotas[0].share = min(amount, quotas[0].maxShare)
		return
	}
	level := bisect(amount, func(level float64) float64 { return sharesAtLevel(level, quotas...) })
	for _, q := range quotas {
		q.share = math.Round(sharesAtLevel(level, q)*1e6) / 1e6
	}
}

// bisect returns the lowest level from 0 up at which rising reaches want. If rising never does, it returns the last
// level tried.
func bisect(want float64, rising func(level float64) float64) float64 {
	low, high := 0.0, 1.0
	for high < 1<<64 && rising(high) < want {
		high *= 2
	}
	for range 100 {
		if middle := (low + high) / 2; rising(middle) >= want {
			high = middle
		} else {
			low = middle
		}
	}
	return high
}
