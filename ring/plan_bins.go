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

func (s *binBalancer) loadRatio(at int32, more float64) float64 {
	return (s.bins[at].load + more) / s.bins[at].fairShare
}

func (s *binBalancer) addToBin(part *placedPartition, at int32) {
	b := &s.bins[at]
	b.load, b.parts = b.load+s.weight(part), append(b.parts, part)
}

func (s *binBalancer) applyMove(next binMove) {
	b := &s.bins[next.from]
	b.load, b.parts = b.load-s.weight(next.part), slices.DeleteFunc(b.parts, func(part *placedPartition) bool { return part == next.part })
	s.addToBin(next.part, next.to)
}

// balance calls relieve for the fullest bin that it can help, until it can help none. relieve reports whether it has taken a step.
func (s *binBalancer) balance(relieve func(from int32) bool) {
	for moved := true; moved; {
		moved = false
		stuck := make([]bool, len(s.bins))
		for from := s.fullestBin(stuck); from != none; from = s.fullestBin(stuck) {
			stuck[from] = !relieve(from)
			moved = moved || !stuck[from]
		}
	}
}

func (s *binBalancer) fullestBin(except []bool) int32 {
	best, ratio := none, 0.0
	for i := range s.bins {
		if b := &s.bins[i]; !except[i] && b.fairShare > 0 && b.load > ratio*b.fairShare {
			best, ratio = int32(i), b.load/b.fairShare
		}
	}
	return best
}

// maxRatioAfterMove returns the ratio that no bin may exceed after from has given part away.
func (s *binBalancer) maxRatioAfterMove(part *placedPartition, from int32) float64 {
	return s.loadRatio(from, -minGainRatio*s.weight(part))
}

// accepts reports whether to differs from the bin that is being relieved by more than the slack, and stays within limit with part.
func (s *binBalancer) accepts(to, relieved int32, part *placedPartition, limit float64) bool {
	b := &s.bins[to]
	return b.fairShare > 0 && b.load+s.weight(part) <= limit*b.fairShare && s.loadRatio(relieved, 0)-s.loadRatio(to, 0) > balanceTolerance
}

// bestMove returns the step that leaves the worse of from and its receiver lowest. Among equal steps, the emptier
// receiver wins.
func (s *binBalancer) bestMove(from int32, could receiverFunc) (best binMove, found bool) {
	var bestWorse, bestTaker float64
	for _, part := range s.bins[from].parts {
		weight, limit := s.weight(part), s.maxRatioAfterMove(part, from)
		after := func(to int32) (worse, taker float64) {
			return max(s.loadRatio(from, -weight), s.loadRatio(to, weight)), s.loadRatio(to, 0)
		}
		better := func(to int32) bool {
			if !s.accepts(to, from, part, limit) {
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
func (s *binBalancer) findMoveChain(from int32, could receiverFunc) (steps []binMove) {
	came, limits := make([]binMove, len(s.bins)), make([]float64, len(s.bins))
	unseen := func(to int32) bool { return to != from && came[to].part == nil && s.bins[to].fairShare > 0 }
	for queue := []int32{from}; len(queue) > 0; queue = queue[1:] {
		at := queue[0]
		for _, part := range s.bins[at].parts {
			limit := limits[at]
			if at == from {
				limit = s.maxRatioAfterMove(part, from)
			} else if s.loadRatio(at, s.weight(came[at].part)-s.weight(part)) > limit {
				continue
			}
			for to := range could(part, at, unseen) {
				came[to], limits[to] = binMove{part, at, to}, limit
				if !s.accepts(to, from, part, limit) {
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
