package ring

import "container/heap"

// candidate is a partition of which a node could take a copy.
type candidate struct {
	part *placedPartition
	cost float64
}

// lazySortedCandidates sorts candidates only as far as they are read. In a large cluster, a node needs 50 of 16,000.
type lazySortedCandidates struct {
	sorted   []candidate
	unsorted candidateHeap
}

func (c *lazySortedCandidates) all(yield func(candidate) bool) {
	for i := 0; i < len(c.sorted) || len(c.unsorted) > 0; i++ {
		if i == len(c.sorted) {
			c.sorted = append(c.sorted, c.unsorted[0])
			heap.Pop(&c.unsorted)
		}
		if !yield(c.sorted[i]) {
			return
		}
	}
}

type candidateHeap []candidate

func (h candidateHeap) Len() int      { return len(h) }
func (h candidateHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

// Less lets the partition ID decide between equal costs.
func (h candidateHeap) Less(i, j int) bool {
	return h[i].cost < h[j].cost || h[i].cost == h[j].cost && h[i].part.id < h[j].part.id
}

func (*candidateHeap) Push(any) { panic("ring: all candidates are known before the first is read") }

// Pop returns nothing, which saves an allocation.
func (h *candidateHeap) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil
}
