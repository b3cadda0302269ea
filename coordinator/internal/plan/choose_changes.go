package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/cause"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const maxChangesPerRefresh = 256 // applies to one refresh; the next one adds more

// movePriority is the priority of a move. Lower values start first.
type movePriority uint8

const (
	priorityUrgent        movePriority = iota
	priorityRereplication              // one live copy; the next priorities are for two, three and so on
	priorityDrain         = priorityRereplication + ring.MaxReplicas
	prioritySpread        = priorityDrain + 1
	priorityBalance       = prioritySpread + 1
	numPriorities         = priorityBalance + 1
)

// A small copy takes only a part of a slot among the moves. So one decision starts many small copies, which then share
// a stream and their later decisions. Each of those would cost more than their data.
const (
	partsPerSlot   = 32
	bytesPerPart   = 256 << 10
	smallCopyBytes = 1 << 20
)

// partsOf returns how many parts of a slot a copy of p takes. If an operator has lowered the number of moves, each copy
// takes a whole slot.
func (s *moveSlots) partsOf(p ring.PartitionID) uint32 {
	r := s.input.Rebalance
	bytes, measured := s.input.Measured[p]
	lowered := r.GetTransfersPerNode() < state.DefaultTransfersPerNode || r.GetTransfers() < state.DefaultTransfers
	if !measured || lowered {
		return partsPerSlot
	}
	return uint32(min(bytes/bytesPerPart+1, partsPerSlot))
}

// While clients send requests, a node has only slotsUnderLoad moves in progress: one sends its data while the other one is
// decided. More would share the same budget, so each would end later, and a move gives relief only at its end.
// Re-replications may take twice as many slots.
const slotsUnderLoad = 2

// moveSlots counts moves in parts of a slot: those that each node receives, those that it sends as a primary, and the
// total.
type moveSlots struct {
	input                              *Input
	hasClients                         bool
	maxPartsPerNode, maxPartsInCluster uint32
	incomingParts, outgoingParts       map[ring.NodeID]uint32
	usedParts                          uint32
}

func newMoveSlots(in *Input, hasClients bool) *moveSlots {
	return &moveSlots{
		input: in, hasClients: hasClients,
		maxPartsPerNode:   in.Rebalance.GetTransfersPerNode() * partsPerSlot,
		maxPartsInCluster: in.Rebalance.GetTransfers() * partsPerSlot,
		incomingParts:     map[ring.NodeID]uint32{}, outgoingParts: map[ring.NodeID]uint32{},
	}
}

// acquire counts a move. After a restart, all copies of a node may catch up at the same time. Only maxPartsPerNode of them
// count towards the total: the node runs no more at once, so re-replications elsewhere need not wait for the others.
func (s *moveSlots) acquire(p *ring.Partition, to ring.NodeID) {
	parts := s.partsOf(p.ID)
	if s.incomingParts[to] < s.maxPartsPerNode {
		s.usedParts += parts
	}
	s.incomingParts[to] += parts
	s.outgoingParts[p.Primary.Node] += parts
}

// maxPartsPerNodeFor returns how many parts of a slot each node has for moves of a priority.
func (s *moveSlots) maxPartsPerNodeFor(at movePriority) uint32 {
	switch {
	case !s.hasClients:
		return s.maxPartsPerNode
	case at < priorityDrain:
		return min(s.maxPartsPerNode, 2*slotsUnderLoad*partsPerSlot)
	}
	return min(s.maxPartsPerNode, slotsUnderLoad*partsPerSlot)
}

func (s *moveSlots) hasCapacity(p *ring.Partition, to ring.NodeID, at movePriority) bool {
	busiest := max(s.incomingParts[to], s.outgoingParts[p.Primary.Node])
	return s.usedParts < s.maxPartsInCluster && busiest < s.maxPartsPerNodeFor(at)
}

// chooseChanges selects the changes to decide now. Surplus copies leave, and joiners start in the order of their
// priority, within the limits.
func (m *Plan) chooseChanges(in *Input) {
	t := in.Table
	m.changes, m.desiredPrimaries, m.moveCounts = nil, nil, Counts{Cramped: len(m.nodesWithoutRoom) > 0}
	m.futureFollowers = map[ring.NodeID][]uint32{}
	// A re-replication takes the place of any other move, so only its own kind counts against it. The nodes slow the others down meanwhile.
	used, rereplicating := newMoveSlots(in, in.HasClients), newMoveSlots(in, in.HasClients)
	var queues [numPriorities][]ring.PartitionID
	for i := range m.diffs {
		v := &m.diffs[i]
		if v.degraded {
			m.moveCounts.Ill++
		}
		p := &t.Partitions[i]
		v.skipReasons.laggingCopy, v.skipReasons.blockedReceiver = waitReason{}, waitReason{}
		for _, r := range v.sidelinedCopies {
			if !in.View.Follows(t, p, r) { // it may never catch up, so it takes a slot only at its own node
				used.incomingParts[r.Node] += used.partsOf(p.ID)
				rereplicating.incomingParts[r.Node] += used.partsOf(p.ID)
				v.skipReasons.laggingCopy = m.member(r).lagReason()
			}
		}
		if v.idle {
			continue
		}
		for j, r := range v.joining {
			used.acquire(p, r.Node)
			if _, reason := m.causeOfJoining(p, v, j); reason == ring.ReasonRepair {
				rereplicating.acquire(p, r.Node)
			}
		}
		m.recordFutureFollowers(p.ID, v.joining)
		m.recordFutureFollowers(p.ID, v.toAdd)
		m.moveCounts.UnderWay += len(v.joining)
		m.markPausedJoiners(in, p, v)
		if v.removable != removeNothing && !m.membersChanged && len(m.changes) < maxChangesPerRefresh && v.mayRemoveCopies(in, p) {
			next, why := v.withoutRemovable(p)
			change := changeCommand(&next, why)
			change.Inputs = m.inputsHash
			m.changes = append(m.changes, change)
		} else if v.desiredPrimary != (PrimaryWish{}) { // a handover names an epoch, so it would fail beside the change
			m.desiredPrimaries = append(m.desiredPrimaries, v.desiredPrimary)
		}
		if v.removable != removeNothing {
			m.moveCounts.droppingPartitions++
			continue
		}
		if len(v.toRemove) > 0 && len(v.joining) == 0 && len(v.toAdd) == 0 {
			m.moveCounts.droppingPartitions++
		}
		if len(v.toAdd) > 0 {
			at := m.priorityOf(p, v, 0)
			queues[at] = append(queues[at], p.ID)
		}
	}
	m.sortByLoadRelief(in, queues[priorityDrain:])
	for at, queue := range queues {
		counted := []*moveSlots{used}
		if movePriority(at) < priorityDrain {
			counted = []*moveSlots{rereplicating, used}
		}
		counted[0].sortBySenders(queue)
		for _, id := range queue {
			m.startJoiners(in, &t.Partitions[id], movePriority(at), counted)
		}
	}
}

// recordFutureFollowers records the joiners that will not be the primary. Partitions must come in their order.
func (m *Plan) recordFutureFollowers(id ring.PartitionID, joiners []ring.Replica) {
	for _, r := range joiners {
		if r != m.targets[id].primary {
			m.futureFollowers[r.Node] = append(m.futureFollowers[r.Node], uint32(id))
		}
	}
}

// sortBySenders sorts partitions so that their primaries take turns. Moves in progress count as turns. Otherwise the first sender in
// the queue would get each slot that becomes free, and send alone.
func (s *moveSlots) sortBySenders(queue []ring.PartitionID) {
	turns, taken := make(map[ring.PartitionID]uint32, len(queue)), maps.Clone(s.outgoingParts)
	for _, id := range queue {
		sender := s.input.Table.Partitions[id].Primary.Node
		turns[id] = taken[sender]
		taken[sender] += s.partsOf(id)
	}
	slices.SortStableFunc(queue, func(a, b ring.PartitionID) int { return cmp.Compare(turns[a], turns[b]) })
}

// startJoiners starts the joiners of one partition that are due, within the limits, and counts the others. A joiner takes a
// slot in each of counted, and needs a free one in the first.
func (m *Plan) startJoiners(in *Input, p *ring.Partition, at movePriority, counted []*moveSlots) {
	v := &m.diffs[p.ID]
	next, reason := *p, ""
	var begun []*kringv1.PlannedMove
	for i, r := range v.toAdd {
		switch {
		case v.addPaused[i]:
			m.moveCounts.Held++
			continue
		case i >= v.maxConcurrentAdds && v.urgent:
			continue // only after the partition is out of danger
		case at != priorityUrgent && m.targets[p.ID].isSizeOutdated(in.copyBytesOf(p.ID)):
			m.staleness = max(m.staleness, targetsOutdated)
			m.moveCounts.Waiting++
			continue
		case i >= v.maxConcurrentAdds, m.membersChanged && at >= priorityDrain, reason == "" && len(m.changes) >= maxChangesPerRefresh, at != priorityUrgent && !counted[0].hasCapacity(p, r.Node, at):
			if c := m.member(r); c != nil && c.Sidelined { // other nodes free their slots soon
				v.skipReasons.blockedReceiver = m.receiveBlocker(c)
			}
			m.moveCounts.Waiting++
			continue
		}
		joined, ok := m.withJoiner(&next, &m.targets[p.ID], r)
		if !ok {
			m.moveCounts.Waiting++
			continue
		}
		for _, limits := range counted {
			limits.acquire(p, r.Node)
		}
		m.moveCounts.Begun++
		next, reason = joined, joinReasonText(at, m.reasonForAdd(p, v, i), r)
		begun = append(begun, m.moveOf(in, p, v, i).Planned())
	}
	if reason != "" {
		change := changeCommand(&next, reason)
		change.Moves, change.Inputs, change.Group = begun, m.inputsHash, m.targets[p.ID].group
		m.changes = append(m.changes, change)
	}
}

// joinReasonText returns the reason for a joiner, for operators.
func joinReasonText(at movePriority, reason ring.Reason, r ring.Replica) string {
	if at == priorityUrgent {
		return "too few copies live: " + string(r.Node) + " joins at once"
	}
	if reason == ring.ReasonRepair {
		return "a copy is missing: " + string(r.Node) + " joins"
	}
	return reason.String() + ": " + string(r.Node) + " joins"
}

// markPausedJoiners records which joiners of p a pause keeps from starting. startJoiners obeys the record, and List reports
// it. The joiners of a partition share the priority of the first one, and re-replications are exempt.
func (m *Plan) markPausedJoiners(in *Input, p *ring.Partition, v *partitionDiff) {
	v.addPaused = v.addPaused[:0]
	for i, to := range v.toAdd {
		at := m.priorityOf(p, v, 0)
		byCluster := in.Rebalance.GetPaused() || at == priorityBalance && in.Rebalance.GetBalancePaused()
		byOperation := in.Held[v.replacedCopy(i).Node] || in.Held[to.Node]
		v.addPaused = append(v.addPaused, at >= priorityDrain && (byCluster || byOperation))
	}
}

// causeOfJoining returns why v.joining[i] joins p, and the copy that leaves afterwards; zero: none.
func (m *Plan) causeOfJoining(p *ring.Partition, v *partitionDiff, i int) (from ring.Replica, _ ring.Reason) {
	if v.liveCopies+len(v.sidelinedCopies) < int(m.settings.Replicas) || i >= len(v.toRemove) {
		return ring.Replica{}, ring.ReasonRepair
	}
	return v.toRemove[i], m.reasonForMove(p, v.toRemove[i], v.joining[i])
}

// replacedCopy returns the copy that leaves after toAdd[i] has joined. It is zero if toAdd[i] replaces no copy.
func (d *partitionDiff) replacedCopy(i int) ring.Replica {
	if at := len(d.joining) + i; at < len(d.toRemove) {
		return d.toRemove[at]
	}
	return ring.Replica{}
}

func (m *Plan) priorityOf(p *ring.Partition, v *partitionDiff, i int) movePriority {
	switch reason := m.reasonForAdd(p, v, i); {
	case v.urgent:
		return priorityUrgent
	case reason == ring.ReasonRepair:
		return priorityRereplication + movePriority(min(v.liveCopies, ring.MaxReplicas)-1)
	case reason == ring.ReasonDrain:
		return priorityDrain
	case reason == ring.ReasonSpread:
		return prioritySpread
	default:
		return priorityBalance
	}
}

// reasonForAdd returns why toAdd[i] joins. It uses no stored state, so a new leader returns the same reason.
func (m *Plan) reasonForAdd(p *ring.Partition, v *partitionDiff, i int) ring.Reason {
	if i < v.missingCopies {
		return ring.ReasonRepair
	}
	return m.reasonForMove(p, v.replacedCopy(i), v.toAdd[i])
}

// reasonForMove returns why a copy moves from one node to another.
func (m *Plan) reasonForMove(p *ring.Partition, from, to ring.Replica) ring.Reason {
	if from.IsZero() {
		return ring.ReasonBalance
	}
	return ring.Reason(cause.OfMove(from, to, p.InSync, func(r ring.Replica) *cause.Node {
		if c := m.member(r); c != nil {
			return &c.causeInfo
		}
		return nil
	}))
}
