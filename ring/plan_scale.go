package ring

import (
	"iter"
	"slices"
)

// Heavy partitions are placed before the ordinary ones, and without regard to them. The shares of ordinary partitions then make up
// for what is left uneven (see setBounds). So the two rules cannot undo each other.

// scale evens out heavy partitions among bins, which are nodes or groups. Each step lowers the worse of its bins by a clear amount.
// So the steps end, also if one partition exceeds a bin's share.
type scale struct {
	bins   []bin
	weight func(*placedPartition) float64
}

type bin struct {
	fair  float64 // its share of the weight of all partitions, heavy or not; 0: it gives and takes nothing
	load  float64 // weight of parts and near reads; a whole number, so that sums do not depend on their order
	parts []*placedPartition
}

// step gives a heavy partition to another bin.
type step struct {
	part     *placedPartition
	from, to int32
}

// takers returns the bins that could take part from a bin. It asks wanted before it examines a bin, because that is cheaper.
type takers func(part *placedPartition, from int32, wanted func(to int32) bool) iter.Seq[int32]

// clearGain is the part of a partition's weight by which a step must lower the worse bin. Otherwise large partitions would move for
// nearly nothing.
const clearGain = 0.25

func (s *scale) ratio(at int32, more float64) float64 {
	return (s.bins[at].load + more) / s.bins[at].fair
}

func (s *scale) put(part *placedPartition, at int32) {
	b := &s.bins[at]
	b.load, b.parts = b.load+s.weight(part), append(b.parts, part)
}

func (s *scale) move(next step) {
	b := &s.bins[next.from]
	b.load, b.parts = b.load-s.weight(next.part), slices.DeleteFunc(b.parts, func(part *placedPartition) bool { return part == next.part })
	s.put(next.part, next.to)
}

// level calls relieve for the fullest bin that it can help, until it can help none. relieve reports whether it has taken a step.
func (s *scale) level(relieve func(from int32) bool) {
	for moved := true; moved; {
		moved = false
		stuck := make([]bool, len(s.bins))
		for from := s.fullest(stuck); from != none; from = s.fullest(stuck) {
			stuck[from] = !relieve(from)
			moved = moved || !stuck[from]
		}
	}
}

func (s *scale) fullest(except []bool) int32 {
	best, ratio := none, 0.0
	for i := range s.bins {
		if b := &s.bins[i]; !except[i] && b.fair > 0 && b.load > ratio*b.fair {
			best, ratio = int32(i), b.load/b.fair
		}
	}
	return best
}

// limit returns the ratio that no bin may exceed after from has given part away.
func (s *scale) limit(part *placedPartition, from int32) float64 {
	return s.ratio(from, -clearGain*s.weight(part))
}

// accepts reports whether to differs from the bin that is being relieved by more than the slack, and stays within limit with part.
func (s *scale) accepts(to, relieved int32, part *placedPartition, limit float64) bool {
	b := &s.bins[to]
	return b.fair > 0 && b.load+s.weight(part) <= limit*b.fair && s.ratio(relieved, 0)-s.ratio(to, 0) > slack
}

// bestStep returns the step that leaves the worse of from and its taker lowest. Among equal steps, the emptier taker wins.
func (s *scale) bestStep(from int32, could takers) (best step, found bool) {
	var bestWorse, bestTaker float64
	for _, part := range s.bins[from].parts {
		weight, limit := s.weight(part), s.limit(part, from)
		after := func(to int32) (worse, taker float64) {
			return max(s.ratio(from, -weight), s.ratio(to, weight)), s.ratio(to, 0)
		}
		better := func(to int32) bool {
			if !s.accepts(to, from, part, limit) {
				return false
			}
			worse, taker := after(to)
			return !found || worse < bestWorse || worse == bestWorse && taker < bestTaker
		}
		for to := range could(part, from, better) {
			best, found = step{part, from, to}, true
			bestWorse, bestTaker = after(to)
		}
	}
	return best, found
}

// chain returns the shortest chain of steps that relieves from: it gives a partition to a second bin, which gives another to a third,
// and so on. The last step comes first in the result.
func (s *scale) chain(from int32, could takers) (steps []step) {
	came, limits := make([]step, len(s.bins)), make([]float64, len(s.bins))
	unseen := func(to int32) bool { return to != from && came[to].part == nil && s.bins[to].fair > 0 }
	for queue := []int32{from}; len(queue) > 0; queue = queue[1:] {
		at := queue[0]
		for _, part := range s.bins[at].parts {
			limit := limits[at]
			if at == from {
				limit = s.limit(part, from)
			} else if s.ratio(at, s.weight(came[at].part)-s.weight(part)) > limit {
				continue
			}
			for to := range could(part, at, unseen) {
				came[to], limits[to] = step{part, at, to}, limit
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

// among returns the bins from 0 to count-1 for which wanted and can are true.
func among(count int, wanted, can func(int32) bool) iter.Seq[int32] {
	return func(yield func(int32) bool) {
		for i := range int32(count) {
			if wanted(i) && can(i) && !yield(i) {
				return
			}
		}
	}
}
