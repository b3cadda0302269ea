package ring

import (
	"math"
	"slices"
)

// slack is ε: how far, relative to its share, a node may deviate before copies or primaries move for balance alone.
const slack = 0.05

// zoneLevels returns how many copies of one partition each zone should hold: at least low[z] and at most high[z]. This
// is the most even spread of copies over zones of these sizes (in nodes). Zones fill level by level. A full zone stays
// full, and the zones that still have room share the last level.
func zoneLevels(sizes []int, copies int) (low, high []int) {
	total, largest := 0, 0
	for _, n := range sizes {
		total += n
		largest = max(largest, n)
	}
	copies = min(copies, total)
	level := 0
	for ; level < largest; level++ {
		filled := 0
		for _, n := range sizes {
			filled += min(n, level)
		}
		if filled >= copies {
			break
		}
	}
	low, high = make([]int, len(sizes)), make([]int, len(sizes))
	for z, n := range sizes {
		low[z], high[z] = min(n, max(level-1, 0)), min(n, level)
	}
	return low, high
}

// fillShares sets the share of every node: how many of the copies·partitions copies it should hold. Shares follow the
// weights as far as two limits allow. A node holds a partition at most once, and a zone holds as many copies of each
// partition as zoneLevels says. So nodes in small zones get more copies, and nodes in large zones get fewer. Without
// these limits, caps derived from the shares could be impossible to keep.
//
// The method is water-filling: the level rises until all copies are placed. The share of nodes that take no copies is
// zero.
func fillShares(nodes []placedNode, zones, copies, partitions int) {
	sizes, weights := make([]int, zones), make([][]int, zones)
	for i := range nodes {
		if n := &nodes[i]; n.counts {
			sizes[n.zone]++
			weights[n.zone] = append(weights[n.zone], i)
		}
	}
	low, high := zoneLevels(sizes, copies)
	total := 0
	for _, n := range sizes {
		total += n
	}
	want := float64(min(copies, total)) * float64(partitions)
	perNode := float64(partitions)
	zoneTotal := func(z int, level float64) float64 {
		sum := 0.0
		for _, i := range weights[z] {
			sum += nodes[i].shareAt(level, perNode)
		}
		return min(max(sum, float64(low[z]*partitions)), float64(high[z]*partitions))
	}
	level := bisect(want, func(level float64) float64 {
		sum := 0.0
		for z := range sizes {
			sum += zoneTotal(z, level)
		}
		return sum
	})
	for z := range sizes {
		pour(nodes, weights[z], zoneTotal(z, level), perNode)
	}
}

// fillMachineShares is fillShares for nodes that may share machines. If there is a machine for each copy, a machine holds a
// partition at most once, and its nodes divide its share by weight. Otherwise the copies are spread evenly over the machines.
// The shares then ignore zones. With more than three copies, zones may keep a node from reaching its share.
func fillMachineShares(nodes []placedNode, zones, machines, copies, partitions int) {
	if machines == len(nodes) {
		fillShares(nodes, zones, copies, partitions)
		return
	}
	whole, parts, counting := make([]placedNode, machines), make([][]int, machines), 0
	for i := range nodes {
		n := &nodes[i]
		if !n.counts {
			continue
		}
		m := &whole[n.machine]
		if !m.counts {
			counting++
		}
		m.counts, m.zone, m.weight, m.offset = true, n.zone, m.weight+n.weight, m.offset+n.offset
		parts[n.machine] = append(parts[n.machine], i)
	}
	if counting >= copies {
		fillShares(whole, zones, copies, partitions)
		for m := range whole {
			pour(nodes, parts[m], whole[m].share, float64(partitions))
		}
		return
	}
	byMachine := slices.Clone(nodes)
	for i := range byMachine {
		byMachine[i].zone = byMachine[i].machine
	}
	fillShares(byMachine, machines, copies, partitions)
	for i := range nodes {
		nodes[i].share = byMachine[i].share
	}
}

// shareAt returns what n gets if the water has this level. Its offset lies beneath.
func (n *placedNode) shareAt(level, limit float64) float64 {
	return min(limit, max(float64(level*n.weight)-n.offset, 0))
}

// pour divides amount among the listed nodes by weight, as far as their offsets allow. No node gets more than limit.
func pour(nodes []placedNode, list []int, amount, limit float64) {
	if slices.ContainsFunc(list, func(i int) bool { return nodes[i].offset > 0 }) {
		pourOver(nodes, list, amount, func(int) float64 { return limit })
		return
	}
	heaviest := slices.Clone(list)
	slices.SortStableFunc(heaviest, func(a, b int) int { return cmpFloat(nodes[b].weight, nodes[a].weight) })
	weight := 0.0
	for _, i := range list {
		weight += nodes[i].weight
	}
	for _, i := range heaviest {
		n := &nodes[i]
		// Rounding keeps the last bits of bisect from turning a whole share into the next higher cap.
		n.share = math.Round(min(limit, amount*n.weight/weight)*1e6) / 1e6
		amount -= n.share
		weight -= n.weight
	}
}

// pourOver is pour for nodes with offsets, and with a limit for each.
func pourOver(nodes []placedNode, list []int, amount float64, limit func(node int) float64) {
	if len(list) == 1 {
		nodes[list[0]].share = min(amount, limit(list[0]))
		return
	}
	level := bisect(amount, func(level float64) (sum float64) {
		for _, i := range list {
			sum += nodes[i].shareAt(level, limit(i))
		}
		return sum
	})
	for _, i := range list {
		nodes[i].share = math.Round(nodes[i].shareAt(level, limit(i))*1e6) / 1e6
	}
}

// bisect returns the lowest level from 0 up at which rising reaches want. If rising never does, it returns the last
// level tried.
func bisect(want float64, rising func(level float64) float64) float64 {
	low, high := 0.0, 1.0
	for range 64 {
		if rising(high) >= want {
			break
		}
		high *= 2
	}
	for range 100 {
		middle := (low + high) / 2
		if rising(middle) >= want {
			high = middle
		} else {
			low = middle
		}
	}
	return high
}

func cmpFloat(a, b float64) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}
