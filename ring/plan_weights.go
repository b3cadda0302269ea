package ring

import (
	"cmp"
	"maps"
	"slices"
)

// WholeWeight is the weight of all partitions together.
const WholeWeight = 1_000_000

// Weights say which partitions cost more than the others. With the zero value, all partitions are equal.
type Weights struct {
	Load  Skew // divides requests: a primary weighs by it. Its heavy partitions are called hot.
	Bytes Skew // a copy weighs by it. Its heavy partitions are called large.
	// MovableBytes is the size up to which a copy may move because of its load. A handover always comes first.
	MovableBytes uint64
	// Near has the load of nodes that no handover moves. It has the unit of Load, and comes on top of WholeWeight.
	Near map[NodeID]uint32
}

// Skew describes how one quantity is divided among the partitions. The heavy partitions have weights of their own. All others are
// ordinary, and divide the rest of WholeWeight evenly.
type Skew struct {
	Heavy []Heavy // each partition at most once
	// Least is the weight of the smallest difference between two nodes that matters. If the ordinary partitions of a node weigh
	// less, they cannot make up for heavy ones, and are balanced by their number alone.
	Least uint32
}

// Heavy is a partition with a weight of its own.
type Heavy struct {
	Partition PartitionID
	Weight    uint32 // its part of WholeWeight
}

// Equal reports whether both lead to the same plans.
func (w *Weights) Equal(other *Weights) bool {
	same := func(a, b Skew) bool { return a.Least == b.Least && slices.Equal(a.Heavy, b.Heavy) }
	return same(w.Load, other.Load) && same(w.Bytes, other.Bytes) && w.MovableBytes == other.MovableBytes && maps.Equal(w.Near, other.Near)
}

// heavySet is a Skew in the working state of Plan.
type heavySet struct {
	parts []*placedPartition // the heaviest first
	// ordinaryWeight is the weight of an ordinary partition; 0: they cannot make up for heavy ones.
	ordinaryWeight float64
}

// newHeavySet stores the weights of s in the field that weightOf returns. Each partition counts on perPartition nodes. near is
// the weight beside that of the partitions.
func (p *placer) newHeavySet(s Skew, perPartition int, near float64, weightOf func(*placedPartition) *float64) (set heavySet) {
	rest := float64(WholeWeight)
	for _, h := range s.Heavy {
		if int(h.Partition) < len(p.partitions) && h.Weight > 0 {
			part := &p.partitions[h.Partition]
			*weightOf(part), rest = float64(h.Weight), rest-float64(h.Weight)
			set.parts = append(set.parts, part)
		}
	}
	slices.SortFunc(set.parts, func(a, b *placedPartition) int {
		return cmp.Or(cmp.Compare(*weightOf(b), *weightOf(a)), cmp.Compare(a.id, b.id))
	})
	counting := 0
	for i := range p.nodes {
		counting += oneIf(p.nodes[i].hasShare)
	}
	ordinary := len(p.partitions) - len(set.parts)
	if ordinary > 0 && rest > balanceTolerance*(WholeWeight+near) && rest*float64(perPartition) > float64(s.Least)*float64(counting) {
		set.ordinaryWeight = rest / float64(ordinary)
	}
	return set
}

// asOrdinaryPartitions returns how many ordinary partitions make up for a weight.
func (s *heavySet) asOrdinaryPartitions(weight float64) float64 {
	if s.ordinaryWeight == 0 {
		return 0
	}
	return weight / s.ordinaryWeight
}
