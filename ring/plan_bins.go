package ring

import (
	"iter"
	"slices"
)

// Heavy partitions are placed before the ordinary ones, and without regard to them. The shares of ordinary partitions then make up
// for what is left uneven (see setBounds). So the two rules cannot undo each other.

// binBalancer evens out heavy partitions among bins, which are nodes or groups. Each step lowers the worse of its bins by a clear amount.
// So the steps end, also if one partition exceeds a bin's share.
type binBalancer struct {
	bins   []bin
	weight func(*placedPartition) float64
}

type bin struct {
	fairShare float64 // its share of the weight of all partitions, heavy or not; 0: it gives and takes nothing
	load      float64 // weight of parts and near reads; a whole number, so that sums do not depend on their order
	parts     []*placedPartition
}

// binMove gives a heavy partition to another bin.
type binMove struct {
	part     *placedPartition
	from, to int32
}

// receiverFunc returns the bins that could take part from a bin. It asks wanted before it examines a bin, because that is cheaper.
type receiverFunc func(part *placedPartition, from int32, wanted func(to int32) bool) iter.Seq[int32]

// minGainRatio is the part of a partition's weight by which a step must lower the worse bin. Otherwise large partitions would move for
// nearly nothing.
const minGainRatio = 0.25

func (bb *binBalancer) loadRatio(at int32, more float64) float64 {
	return (bb.bins[at].load + more) / bb.bins[at].fairShare
}

func (bb *binBalancer) addToBin(part *placedPartition, at int32) {
	b := &bb.bins[at]
	b.load, b.parts = b.load+bb.weight(part), append(b.parts, part)
}

func (bb *binBalancer) applyMove(next binMove) {
	b := &bb.bins[next.from]
	b.load, b.parts = b.load-bb.weight(next.part), slices.DeleteFunc(b.parts, func(part *placedPartition) bool { return part == next.part })
	bb.addToBin(next.part, next.to)
}

// balance calls relieve for the fullest bin that it can help, until it can help none. relieve reports whether it has taken a step.
func (bb *binBalancer) balance(relieve func(from int32) bool) {
	for moved := true; moved; {
		moved = false
		stuck := make([]bool, len(bb.bins))
		for from := bb.fullestBin(stuck); from != none; from = bb.fullestBin(stuck) {
			stuck[from] = !relieve(from)
			moved = moved || !stuck[from]
		}
	}
}

func (bb *binBalancer) fullestBin(except []bool) int32 {
	best, ratio := none, 0.0
	for i := range bb.bins {
		if b := &bb.bins[i]; !except[i] && b.fairShare > 0 && b.load > ratio*b.fairShare {
			best, ratio = int32(i), b.load/b.fairShare
		}
	}
	return best
}

// maxRatioAfterMove returns the ratio that no bin may exceed after from has given part away.
func (bb *binBalancer) maxRatioAfterMove(part *placedPartition, from int32) float64 {
	return bb.loadRatio(from, -minGainRatio*bb.weight(part))
}

// accepts reports whether to differs from the bin that is being relieved by more than the slack, and stays within limit with part.
func (bb *binBalancer) accepts(to, relieved int32, part *placedPartition, limit float64) bool {
	b := &bb.bins[to]
	return b.fairShare > 0 && b.load+bb.weight(part) <= limit*b.fairShare && bb.loadRatio(relieved, 0)-bb.loadRatio(to, 0) > balanceTolerance
}

// bestMove returns the step that leaves the worse of from and its receiver lowest. Among equal steps, the emptier
// receiver wins.
func (bb *binBalancer) bestMove(from int32, could receiverFunc) (best binMove, found bool) {
	var bestWorse, bestTaker float64
	for _, part := range bb.bins[from].parts {
		weight, limit := bb.weight(part), bb.maxRatioAfterMove(part, from)
		after := func(to int32) (worse, taker float64) {
			return max(bb.loadRatio(from, -weight), bb.loadRatio(to, weight)), bb.loadRatio(to, 0)
		}
		better := func(to int32) bool {
			if !bb.accepts(to, from, part, limit) {
				return false
			}
			worse, taker := after(to)
			return !found || worse < bestWorse || worse == bestWorse && taker < bestTaker
		}
		for to := range could(part, from, better) {
			best, found = binMove{part, from, to}, true
			bestWorse, bestTaker = after(to)
		}
	}
	return best, found
}

// findMoveChain returns the shortest chain of steps that relieves from: it gives a partition to a second bin, which gives another to a third,
// and so on. The last step comes first in the result.
func (bb *binBalancer) findMoveChain(from int32, could receiverFunc) (steps []binMove) {
	came, limits := make([]binMove, len(bb.bins)), make([]float64, len(bb.bins))
	unseen := func(to int32) bool { return to != from && came[to].part == nil && bb.bins[to].fairShare > 0 }
	for queue := []int32{from}; len(queue) > 0; queue = queue[1:] {
		at := queue[0]
		for _, part := range bb.bins[at].parts {
			limit := limits[at]
			if at == from {
				limit = bb.maxRatioAfterMove(part, from)
			} else if bb.loadRatio(at, bb.weight(came[at].part)-bb.weight(part)) > limit {
				continue
			}
			for to := range could(part, at, unseen) {
				came[to], limits[to] = binMove{part, at, to}, limit
				if !bb.accepts(to, from, part, limit) {
					queue = append(queue, to)
					continue
				}
				for ; to != from; to = came[to].from {
					steps = append(steps, came[to])
				}
				return steps
			}
		}
	}
	return nil
}

// filterIndexes returns the bins from 0 to count-1 for which wanted and can are true.
func filterIndexes(count int, wanted, can func(int32) bool) iter.Seq[int32] {
	return func(yield func(int32) bool) {
		for i := range int32(count) {
			if wanted(i) && can(i) && !yield(i) {
				return
			}
		}
	}
}
