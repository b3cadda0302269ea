package ring

import (
	"maps"
	"math"
	"slices"
)

// With groups or large partitions, a change takes several plans, and later ones revise the choices of earlier ones.
// Each revision would waste a move. So the plans are first followed to their end in memory, where revisions cost
// nothing. The holders of a partition there are its destination, and the real plan takes the next step towards it.

// maxLookaheadPlans ends the search for destinations if the plans go in a circle.
const maxLookaheadPlans = 12

// planTowardsDestinations returns the next step towards the end of all plans, or nil if no such step can be taken.
func planTowardsDestinations(t *Table, options PlanOptions) (*Target, error) {
	end, err := lookAhead(t, options)
	if err != nil {
		return nil, err
	}
	p, err := loadPlacer(t, options)
	if err != nil {
		return nil, err
	}
	for i := range p.partitions {
		for _, r := range end.Placements[i].Holders {
			p.partitions[i].destination = append(p.partitions[i].destination, p.indexOfNode(r.Node))
		}
	}
	p.restoreRedundancy(t)
	for i := range p.partitions {
		p.moveTowardsDestination(&p.partitions[i])
	}
	p.setCopyBounds()
	p.balanceHotByHandover()
	p.choosePrimaries()
	dropsCopy := slices.ContainsFunc(p.partitions, func(part placedPartition) bool { return part.copyEvicted })
	if !dropsCopy && p.countMovingPartitions() == 0 {
		return nil, nil //nolint:nilnil // the caller then makes an ordinary plan
	}
	target := p.buildTarget(t.Partitions)
	target.Version = t.Version
	for i := range target.Placements {
		next, last := &target.Placements[i], &end.Placements[i]
		next.Destination, next.Group, next.Later = last.Holders, last.Group, len(without(last.Holders, next.Holders))
	}
	for i := range target.Nodes {
		target.Nodes[i].Cramped = target.Nodes[i].Cramped || end.Nodes[i].Cramped
	}
	return target, nil
}

// lookAhead carries out plans in memory, and returns the last one. It begins at the destinations that are known.
func lookAhead(t *Table, options PlanOptions) (*Target, error) {
	ahead, rooms := t.WithPartitions(t.Version), options.Rooms
	known := options.Intents
	options.Intents = map[PartitionID]Intent{}
	maps.Copy(options.Intents, known)
	for id, intent := range options.Intents {
		p := ahead.Partition(id)
		if p != nil && len(intent.Destination) > 0 && len(without(p.Joining, intent.Destination)) == 0 {
			p.InSync, p.Joining = intent.Destination, nil
		}
	}
	for round := 1; ; round++ {
		options.Rooms = roomsAfter(t, ahead, rooms, options.Bytes)
		p, err := loadPlacer(ahead, options)
		if err != nil {
			return nil, err
		}
		options.Preferred = p.preferredNodes
		p.run(ahead)
		target, changed := p.buildTarget(ahead.Partitions), false
		for i := range ahead.Partitions {
			part, placed := &ahead.Partitions[i], &target.Placements[i]
			if len(placed.Adds(part))+len(placed.Drops(part)) > 0 {
				intent := options.Intents[part.ID]
				intent.Group, changed = placed.Group, true
				options.Intents[part.ID] = intent
			}
			part.InSync, part.Joining, part.Primary = placed.Holders, nil, placed.Primary
			if !placed.Lead.IsZero() {
				part.Primary = placed.Lead
			}
		}
		if !changed || round == maxLookaheadPlans {
			return target, nil
		}
	}
}

// roomsAfter returns the rooms that are left after the nodes have received the copies that they have in ahead.
func roomsAfter(t, ahead *Table, rooms map[NodeID]Room, bytes func(PartitionID) uint64) map[NodeID]Room {
	left := maps.Clone(rooms)
	for i := 0; bytes != nil && i < len(t.Partitions); i++ {
		for _, r := range without(ahead.Partitions[i].InSync, t.Partitions[i].InSync) {
			if room, limited := left[r.Node]; limited {
				size := int64(bytes(PartitionID(i)))
				left[r.Node] = Room{room.Ample - size, room.Tight - size}
			}
		}
	}
	return left
}

// moveTowardsDestination moves the copy that part needs least, of those outside its destination, to the emptiest node
// of the destination.
func (p *placer) moveTowardsDestination(part *placedPartition) {
	to := none
	from := p.pickCopyToEvict(part, func(h holder) bool {
		if !p.isMisplaced(part, h.node) || !h.hasData || !p.movable(part, h) {
			return false
		}
		least := math.Inf(1)
		for _, node := range part.destination {
			ratio := min(p.nodes[node].copies.loadRatio(1), math.MaxFloat64)
			fits := !part.hasCopyOn(node) && p.keepsSpread(part, h.node, node) && p.acceptsForBalance(part, node)
			if fits && ratio < least {
				to, least = node, ratio
			}
		}
		return !math.IsInf(least, 1)
	})
	if to != none {
		p.replaceCopy(part, from.node, to)
	}
}

// isMisplaced reports whether a copy of part on node is outside its destination or, if it has none, outside its group.
func (p *placer) isMisplaced(part *placedPartition, node int32) bool {
	if part.destination != nil {
		return !slices.Contains(part.destination, node)
	}
	return p.isOutsideGroup(part, node)
}
