package ring

import "slices"

// drainHigh moves copies away from nodes above their cap. Copies that the plan has just added go first, and copies of
// which the node is primary go last. The copies go to nodes below their share. If there are none, they go to nodes
// below their cap, or along a chain of several nodes.
func (p *placer) drainHigh() {
	for i := range p.nodes {
		n := &p.nodes[i]
		if !n.counts {
			continue
		}
		for round := range drainRounds {
			for j := 0; j < len(p.partitions) && n.copies.exceeds(); j++ {
				p.drainCopy(&p.partitions[j], int32(i), round)
			}
		}
		for n.copies.exceeds() && p.drainOver(int32(i)) {
			continue // terminates: each call lowers the load
		}
	}
}

// The rounds in which drainHigh drains a node.
const (
	drainAdded     = 0 // copies that the plan has added
	drainFollowers = 1 // copies of which the node is not the primary
	drainToHigh    = 2 // the same, to nodes above their share
	drainLed       = 3 // copies of which the node is the primary
	drainRounds    = 4
)

func (p *placer) drainCopy(part *placedPartition, node int32, round int) {
	h := part.holder(node)
	added, led := !h.data || p.initial, part.primary == node
	if h.node == none || round == drainAdded && !added || round != drainLed && led || part.pinned(node) || !p.movable(part, h) {
		return
	}
	if to := p.taker(part, node, round >= drainToHigh); to != none {
		p.replace(part, node, to)
	}
}

// taker returns the least loaded node that can take the copy of part from node from, or none. The taker must be below
// its share or, if need is set, below its cap.
func (p *placer) taker(part *placedPartition, from int32, need bool) int32 {
	best, ratio := none, 0.0
	for i := range p.nodes {
		n := &p.nodes[i]
		if !n.copies.hasRoom(need) || part.holds(int32(i)) || !n.takes(part) || !p.mayBalance(part, from, int32(i)) {
			continue
		}
		if r := n.copies.ratio(1); best == none || r < ratio {
			best, ratio = int32(i), r
		}
	}
	return best
}

func (q *quota) hasRoom(need bool) bool { return q.load < q.tight || need && q.canTake() }

// drainOver lowers the load of node by one, along the shortest chain of moves to a node with room. If zones or
// co-holders rule out a direct move, a third node takes the copy and passes on another. drainOver reports whether there
// is such a chain.
func (p *placer) drainOver(node int32) bool {
	unseen, room := p.receivers(node)
	if !room {
		return false
	}
	p.indexCopies()
	came := make([]handover, len(p.nodes)) // how the search reached each node
	queue := []int32{node}
	for len(queue) > 0 && len(unseen) > 0 {
		at := queue[0]
		queue = queue[1:]
		for _, i := range p.held[at] {
			part := &p.partitions[i]
			if !p.canGive(part, at) || onChain(came, at, part) {
				continue
			}
			left := unseen[:0]
			for _, to := range unseen {
				if part.holds(to) || !p.nodes[to].fits(part) || !p.keepsPlace(part, at, to) {
					left = append(left, to)
					continue
				}
				came[to] = handover{at, part}
				if p.nodes[to].copies.hasRoom(true) {
					for ; to != node; to = came[to].from {
						p.replace(came[to].part, came[to].from, to)
					}
					return true
				}
				queue = append(queue, to)
			}
			unseen = left
		}
	}
	return false
}

// receivers returns all nodes except but that may receive copies, and whether any of them has room.
func (p *placer) receivers(but int32) (nodes []int32, room bool) {
	nodes = make([]int32, 0, len(p.nodes))
	for i := range p.nodes {
		if n := &p.nodes[i]; n.receives && int32(i) != but {
			nodes = append(nodes, int32(i))
			room = room || n.copies.hasRoom(true)
		}
	}
	return nodes, room
}

// indexCopies lists the partitions of which each node has a copy. From then on, the plan keeps these lists up to date.
// Without them, a search would go through all partitions for each node that it reaches. That takes seconds in a large
// cluster.
func (p *placer) indexCopies() {
	if p.held != nil {
		return
	}
	p.held = make([][]int32, len(p.nodes))
	for i := range p.nodes {
		p.held[i] = make([]int32, 0, p.nodes[i].copies.load+1)
	}
	for i := range p.partitions {
		for _, h := range p.partitions[i].holders {
			p.held[h.node] = append(p.held[h.node], int32(i))
		}
	}
}

// noteCopy updates the lists of indexCopies after node has received or lost its copy of the partition.
func (p *placer) noteCopy(id PartitionID, node int32, has bool) {
	if p.held == nil {
		return
	}
	at, known := slices.BinarySearch(p.held[node], int32(id))
	switch {
	case has && !known:
		p.held[node] = slices.Insert(p.held[node], at, int32(id))
	case !has && known:
		p.held[node] = slices.Delete(p.held[node], at, at+1)
	}
}

// canGive reports whether node holds a copy of part that may move. The primary's copy may move only if partitions have
// a single copy.
func (p *placer) canGive(part *placedPartition, node int32) bool {
	h := part.holder(node)
	return h.node != none && (part.primary != node || p.copies == 1) && !part.pinned(node) && p.movable(part, h)
}

// onChain reports whether the chain to node already moves part. A partition may move only once.
func onChain(came []handover, node int32, part *placedPartition) bool {
	for came[node].part != nil && came[node].part != part {
		node = came[node].from
	}
	return came[node].part == part
}
