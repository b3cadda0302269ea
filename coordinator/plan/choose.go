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

const maxChanges = 256 // changes in one look; the next look adds more

// rank is the priority of a move. Lower ranks start first.
type rank uint8

const (
	rankUrgent        rank = iota
	rankRereplication      // one live copy; the next ranks are for two, three and so on
	rankDrain         = rankRereplication + ring.MaxReplicas
	rankSpread        = rankDrain + 1
	rankLevel         = rankSpread + 1 // balance
	ranks             = rankLevel + 1
)

// A small copy takes only a part of a slot among the moves: one of slotParts for each partBytes. So one decision
// starts many small copies, whose decisions would otherwise cost more than their data. Nodes still send and receive
// only TransfersPerNode snapshots at once.
const (
	slotParts = 8
	partBytes = 1 << 20
)

// parts returns how many parts of a slot a copy of p takes. If an operator has lowered the number of moves,
// each copy takes a whole slot.
func (in *Input) parts(p ring.PartitionID) uint32 {
	r := in.Rebalance
	if r.GetTransfersPerNode() < state.DefaultTransfersPerNode || r.GetTransfers() < state.DefaultTransfers {
		return slotParts
	}
	bytes, ok := in.Measured[p]
	if !ok {
		return slotParts
	}
	return uint32(min(bytes/partBytes+1, slotParts))
}

// While clients send requests, a node has only busySlots moves in progress: one sends its data while the other one is
// decided. More would share the same budget, so each would end later, and a move gives relief only at its end.
// Re-replications may take twice as many slots.
const busySlots = 2

// The smallest copies spend their time waiting for decisions, and hardly use the budget. Under a light load, they get
// lightSlots.
const lightSlots = 6

// slots counts moves in parts of a slot: those that each node receives, those that it sends as a primary, and the
// total.
type slots struct {
	input        *Input
	hasClients   bool
	perNode, all uint32
	in, out      map[ring.NodeID]uint32
	used         uint32
}

func newSlots(in *Input, hasClients bool) *slots {
	return &slots{
		input: in, hasClients: hasClients, perNode: in.Rebalance.GetTransfersPerNode() * slotParts, all: in.Rebalance.GetTransfers() * slotParts,
		in: map[ring.NodeID]uint32{}, out: map[ring.NodeID]uint32{},
	}
}

// take counts a move. After a restart, all copies of a node may catch up at the same time. Only perNode of them
// count towards the total: the node runs no more at once, so re-replications elsewhere need not wait for the others.
func (s *slots) take(p *ring.Partition, to ring.NodeID) {
	parts := s.input.parts(p.ID)
	if s.in[to] < s.perNode {
		s.used += parts
	}
	s.in[to] += parts
	s.out[p.Primary.Node] += parts
}

// ofNode returns how many parts of a slot each node has for moves of a rank.
// small says that the load is light, and that each copy takes one part.
func (s *slots) ofNode(at rank, small bool) uint32 {
	switch {
	case !s.hasClients:
		return s.perNode
	case small:
		return min(s.perNode, lightSlots*slotParts)
	case at < rankDrain:
		return min(s.perNode, 2*busySlots*slotParts)
	}
	return min(s.perNode, busySlots*slotParts)
}

func (s *slots) free(p *ring.Partition, to ring.NodeID, at rank) bool {
	small := s.input.LightLoad && s.input.parts(p.ID) == 1
	return s.used < s.all && max(s.in[to], s.out[p.Primary.Node]) < s.ofNode(at, small)
}

// choose selects the changes to decide now. Surplus copies leave, and joiners start in the order of their rank, within
// the limits.
func (m *Plan) choose(in *Input) {
	t := in.Table
	m.changes, m.wishes, m.state = nil, nil, Counts{Cramped: len(m.cramped) > 0}
	// A re-replication takes the place of any other move, so only its own kind counts against it. The nodes slow the others down meanwhile.
	used, rereplicating := newSlots(in, in.HasClients), newSlots(in, in.HasClients)
	var queues [ranks][]ring.PartitionID
	for i := range m.seen {
		v := &m.seen[i]
		if v.ill {
			m.state.Ill++
		}
		p := &t.Partitions[i]
		v.skip.behind, v.skip.refused = wait{}, wait{}
		for _, r := range v.sidelinedCopies {
			if !in.View.Follows(t, p, r) { // it may never catch up, so it takes a slot only at its own node
				used.in[r.Node] += in.parts(p.ID)
				rereplicating.in[r.Node] += in.parts(p.ID)
				v.skip.behind = m.member(r).lag()
			}
		}
		if v.rests {
			continue
		}
		for j, r := range v.coming {
			used.take(p, r.Node)
			if _, reason := m.causeOfComing(p, v, j); reason == ring.ReasonRepair {
				rereplicating.take(p, r.Node)
			}
		}
		m.state.UnderWay += len(v.coming)
		m.recordPauses(in, p, v)
		if v.sheds != shedNothing && !m.doubtful && len(m.changes) < maxChanges && v.mayShed(in, p) {
			next, why := v.shed(p)
			m.changes = append(m.changes, changeTo(&next, why))
		} else if v.wish != (PrimaryWish{}) { // a handover names an epoch, so it would fail beside the change
			m.wishes = append(m.wishes, v.wish)
		}
		if v.sheds != shedNothing {
			m.state.toDrop++
			continue
		}
		if len(v.leaves) > 0 && len(v.coming) == 0 && len(v.adds) == 0 {
			m.state.toDrop++
		}
		if len(v.adds) > 0 {
			at := m.rankOf(p, v, 0)
			queues[at] = append(queues[at], p.ID)
		}
	}
	m.sortByRelief(in, queues[rankDrain:])
	for at, queue := range queues {
		counted := []*slots{used}
		if rank(at) < rankDrain {
			counted = []*slots{rereplicating, used}
		}
		counted[0].sortBySenders(queue)
		for _, id := range queue {
			m.begin(in, &t.Partitions[id], rank(at), counted)
		}
	}
}

// sortBySenders sorts partitions so that their primaries take turns. Moves in progress count as turns. Otherwise the first sender in
// the queue would get each slot that becomes free, and send alone.
func (s *slots) sortBySenders(queue []ring.PartitionID) {
	turns, taken := make(map[ring.PartitionID]uint32, len(queue)), maps.Clone(s.out)
	for _, id := range queue {
		sender := s.input.Table.Partitions[id].Primary.Node
		turns[id] = taken[sender]
		taken[sender] += s.input.parts(id)
	}
	slices.SortStableFunc(queue, func(a, b ring.PartitionID) int { return cmp.Compare(turns[a], turns[b]) })
}

// begin starts the joiners of one partition that are due, within the limits, and counts the others. A joiner takes a
// slot in each of counted, and needs a free one in the first.
func (m *Plan) begin(in *Input, p *ring.Partition, at rank, counted []*slots) {
	v := &m.seen[p.ID]
	next, reason := *p, ""
	var begun []*kringv1.PlannedMove
	for i, r := range v.adds {
		switch {
		case v.paused[i]:
			m.state.Held++
			continue
		case i >= v.begin && v.urgent:
			continue // only after the partition is out of danger
		case at != rankUrgent && m.targets[p.ID].outgrown(in.bytesOf(p.ID)):
			m.stale = max(m.stale, outdated)
			m.state.Waiting++
			continue
		case i >= v.begin, m.doubtful && at >= rankDrain, reason == "" && len(m.changes) >= maxChanges, at != rankUrgent && !counted[0].free(p, r.Node, at):
			if c := m.member(r); c != nil && c.Sidelined { // other nodes free their slots soon
				v.skip.refused = m.refusal(c)
			}
			m.state.Waiting++
			continue
		}
		joined, ok := m.join(&next, &m.targets[p.ID], r)
		if !ok {
			m.state.Waiting++
			continue
		}
		for _, limits := range counted {
			limits.take(p, r.Node)
		}
		m.state.Begun++
		next, reason = joined, why(at, m.reasonOf(p, v, i), r)
		if m.settings.Level >= ring.OperationsLevel {
			begun = append(begun, m.moveOf(in, p, v, i).Planned())
		}
	}
	if reason != "" {
		change := changeTo(&next, reason)
		change.Moves = begun
		m.changes = append(m.changes, change)
	}
}

// why returns the reason for a joiner, for operators.
func why(at rank, reason ring.Reason, r ring.Replica) string {
	if at == rankUrgent {
		return "too few copies live: " + string(r.Node) + " joins at once"
	}
	if reason == ring.ReasonRepair {
		return "a copy is missing: " + string(r.Node) + " joins"
	}
	return reason.String() + ": " + string(r.Node) + " joins"
}

// recordPauses records which joiners of p a pause keeps from starting. begin obeys the record, and List reports it.
// The joiners of a partition share the rank of the first one, and re-replications are exempt.
func (m *Plan) recordPauses(in *Input, p *ring.Partition, v *verdict) {
	v.paused = v.paused[:0]
	for i, to := range v.adds {
		at := m.rankOf(p, v, 0)
		byCluster := in.Rebalance.GetPaused() || at == rankLevel && in.Rebalance.GetBalancePaused()
		byOperation := in.Held[v.from(i).Node] || in.Held[to.Node]
		v.paused = append(v.paused, at >= rankDrain && (byCluster || byOperation))
	}
}

// causeOfComing returns why v.coming[i] joins p, and the copy that leaves afterwards; zero: none.
func (m *Plan) causeOfComing(p *ring.Partition, v *verdict, i int) (from ring.Replica, _ ring.Reason) {
	if v.alive+len(v.sidelinedCopies) < int(m.settings.Replicas) || i >= len(v.leaves) {
		return ring.Replica{}, ring.ReasonRepair
	}
	return v.leaves[i], m.reasonFor(p, v.leaves[i], v.coming[i])
}

// from returns the copy that leaves after adds[i] has joined. It is zero if adds[i] replaces no copy.
func (v *verdict) from(i int) ring.Replica {
	if at := len(v.coming) + i; at < len(v.leaves) {
		return v.leaves[at]
	}
	return ring.Replica{}
}

func (m *Plan) rankOf(p *ring.Partition, v *verdict, i int) rank {
	switch reason := m.reasonOf(p, v, i); {
	case v.urgent:
		return rankUrgent
	case reason == ring.ReasonRepair:
		return rankRereplication + rank(min(v.alive, ring.MaxReplicas)-1)
	case reason == ring.ReasonDrain:
		return rankDrain
	case reason == ring.ReasonSpread:
		return rankSpread
	default:
		return rankLevel
	}
}

// reasonOf returns why adds[i] joins. It uses no stored state, so a new leader returns the same reason.
func (m *Plan) reasonOf(p *ring.Partition, v *verdict, i int) ring.Reason {
	if i < v.short {
		return ring.ReasonRepair
	}
	return m.reasonFor(p, v.from(i), v.adds[i])
}

// reasonFor returns why a copy moves from one node to another.
func (m *Plan) reasonFor(p *ring.Partition, from, to ring.Replica) ring.Reason {
	if from.IsZero() {
		return ring.ReasonBalance
	}
	return ring.Reason(cause.OfMove(from, to, p.InSync, func(r ring.Replica) *cause.Node {
		if c := m.member(r); c != nil {
			return &c.cause
		}
		return nil
	}))
}
