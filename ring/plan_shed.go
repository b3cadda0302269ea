package ring

import "slices"

// shedOverloaded moves copies away from nodes above their cap. Copies that the plan has just added go first, and copies of
// which the node is primary go last. The copies go to nodes below their share. If there are none, they go to nodes
// below their cap, or along a chain of several nodes.
func (p *placer) shedOverloaded() {
	for i := range p.nodes {
		n := &p.nodes[i]
		if !n.hasShare {
			continue
		}
		for round := range shedRounds {
			for j := 0; j < len(p.partitions) && n.copies.aboveMax(); j++ {
				p.shedCopy(&p.partitions[j], int32(i), round)
			}
		}
		for n.copies.aboveMax() && p.shedViaChain(int32(i)) {
			continue // terminates: each call lowers the load
		}
	}
}

// The rounds in which shedOverloaded drains a node.
const (
	shedAdded      = 0 // copies that the plan has added
	shedFollowers  = 1 // copies of which the node is not the primary
	shedAboveShare = 2 // the same, to nodes above their share
	shedPrimaries  = 3 // copies of which the node is the primary
	shedRounds     = 4
)

func (p *placer) shedCopy(part *placedPartition, node int32, round int) {
	h := part.holderOn(node)
	added, led := !h.hasData || p.initialLayout, part.primary == node
	if h.node == none || round == shedAdded && !added || round != shedPrimaries && led || part.isPinnedTo(node) || !p.movable(part, h) {
		return
	}
	if to := p.pickReceiver(part, node, round >= shedAboveShare); to != none {
		p.replaceCopy(part, node, to)
	}
}

// pickReceiver returns the least loaded node that can take the copy of part from node from, or none. The receiver must
// be below its share or, if upToMax is set, below its cap.
func (p *placer) pickReceiver(part *placedPartition, from int32, upToMax bool) int32 {
	best, ratio := none, 0.0
	for i := range p.nodes {
		n := &p.nodes[i]
		if !n.copies.hasRoom(upToMax) || part.hasCopyOn(int32(i)) || !p.acceptsForBalance(part, int32(i)) ||
			!p.mayMoveForBalance(part, from, int32(i)) {
			continue
		}
		if r := n.copies.loadRatio(1); best == none || r < ratio {
			best, ratio = int32(i), r
		}
	}
	return best
}

func (q *quota) hasRoom(upToMax bool) bool { return q.load < q.targetLoad || upToMax && q.belowMax() }

// shedViaChain lowers the load of node by one, along the shortest chain of moves to a node with room. If zones or
// co-holders rule out a direct move, a third node takes the copy and passes on another. shedViaChain reports whether there
// is such a chain.
func (p *placer) shedViaChain(node int32) bool {
	unseen, room := p.receivers(node)
	if !room {
		return false
	}
	p.indexCopies()
	reachedBy := make([]chainLink, len(p.nodes)) // how the search reached each node
	queue := []int32{node}
	for len(queue) > 0 && len(unseen) > 0 {
		at := queue[0]
		queue = queue[1:]
		for _, i := range p.partitionsByNode[at] {
			part := &p.partitions[i]
			if !p.canDonateCopy(part, at) || chainMovesPartition(reachedBy, at, part) {
				continue
			}
			left := unseen[:0]
			for _, to := range unseen {
				if part.hasCopyOn(to) || !p.acceptsForBalance(part, to) || !p.keepsGroupAndSpread(part, at, to) {
					left = append(left, to)
					continue
				}
				reachedBy[to] = chainLink{at, part}
				if p.nodes[to].copies.hasRoom(true) {
					for ; to != node; to = reachedBy[to].from {
						p.replaceCopy(reachedBy[to].part, reachedBy[to].from, to)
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
		if n := &p.nodes[i]; n.acceptsCopies && int32(i) != but {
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
	if p.partitionsByNode != nil {
		return
	}
	p.partitionsByNode = make([][]int32, len(p.nodes))
	for i := range p.nodes {
		p.partitionsByNode[i] = make([]int32, 0, p.nodes[i].copies.load+1)
	}
	for i := range p.partitions {
		for _, h := range p.partitions[i].holders {
			p.partitionsByNode[h.node] = append(p.partitionsByNode[h.node], int32(i))
		}
	}
}

// updateCopyIndex updates the lists of indexCopies after node has received or lost its copy of the partition.
func (p *placer) updateCopyIndex(id PartitionID, node int32, has bool) {
	if p.partitionsByNode == nil {
		return
	}
	at, known := slices.BinarySearch(p.partitionsByNode[node], int32(id))
	switch {
	case has && !known:
		p.partitionsByNode[node] = slices.Insert(p.partitionsByNode[node], at, int32(id))
	case !has && known:
		p.partitionsByNode[node] = slices.Delete(p.partitionsByNode[node], at, at+1)
	}
}

// canDonateCopy reports whether node holds a copy of part that may move. The primary's copy may move only if partitions have
// a single copy.
func (p *placer) canDonateCopy(part *placedPartition, node int32) bool {
	h := part.holderOn(node)
	return h.node != none && (part.primary != node || p.copiesPerPartition == 1) && !part.isPinnedTo(node) && p.movable(part, h)
}

// chainMovesPartition reports whether the chain to node already moves part. A partition may move only once.
func chainMovesPartition(reachedBy []chainLink, node int32, part *placedPartition) bool {
	for reachedBy[node].part != nil && reachedBy[node].part != part {
		node = reachedBy[node].from
	}
	return reachedBy[node].part == part
}
