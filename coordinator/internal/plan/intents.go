package plan

import (
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// hashInputs returns a hash of what may justify the return of a copy: the members, settings and weights. It omits
// figures that change all the time, such as free space. It is never 0.
func (m *Plan) hashInputs() uint64 {
	w := &m.partitionWeights
	b := fmt.Appendln(nil, m.settings.Replicas, m.settings.GroupSize, m.settings.PrimaryZones, w.Load, w.Bytes, w.Near)
	for i := range m.members {
		c := &m.members[i]
		b = fmt.Appendln(b, c.Node, uint64(c.Store), c.Zone, c.Weight, c.Group, uint8(c.standing), c.isDraining(),
			c.copiesLost, c.evacuating, c.noSpace)
	}
	return max(xxhash.Sum64(b), 1)
}

// placementIntent returns the stored intent of a partition as ring.Plan needs it.
func (m *Plan) placementIntent(id ring.PartitionID) ring.Intent {
	stored := m.intents.Of(id)
	intent := ring.Intent{Group: stored.GetGroup()}
	for _, mv := range stored.GetMoves() {
		if mv.GetFrom() != "" {
			intent.Replacements = append(intent.Replacements,
				ring.Replacement{From: ring.NodeID(mv.GetFrom()), To: ring.NodeID(mv.GetTo().GetNodeId())})
		}
	}
	if m.intents.Inputs == m.inputsHash {
		for _, node := range stored.GetVisited() {
			intent.Visited = append(intent.Visited, ring.NodeID(node))
		}
	}
	return intent
}

// addDestinations adds what the last plan has found by looking ahead. A new leader looks ahead again.
func addDestinations(in *Input, intents map[ring.PartitionID]ring.Intent) {
	for i := range in.previous {
		old, p := &in.previous[i], &in.Table.Partitions[i]
		if old.destination != nil && !slices.Equal(old.destination, p.InSync) {
			intent := intents[p.ID]
			intent.Destination, intent.Group = old.destination, old.group
			intents[p.ID] = intent
		}
	}
}

// isBeingReplaced reports whether r is the source of a move of p.
func (m *Plan) isBeingReplaced(p *ring.Partition, r ring.Replica) bool {
	return slices.ContainsFunc(m.intents.Of(p.ID).GetMoves(), func(mv *kringv1.StoredMove) bool {
		return mv.GetFrom() == string(r.Node)
	})
}

// intentsAfter returns the intents that the coordinators would have after these moves of the plan have ended.
func (m *Plan) intentsAfter(moves []Move) state.Intents {
	next := state.Intents{Inputs: m.inputsHash, ByPartition: make([]*kringv1.PartitionIntent, len(m.targets))}
	for i := range next.ByPartition {
		old := m.intents.Of(ring.PartitionID(i))
		next.ByPartition[i] = &kringv1.PartitionIntent{Group: old.GetGroup()}
		if m.intents.Inputs == m.inputsHash {
			next.ByPartition[i].Visited = slices.Clone(old.GetVisited())
		}
	}
	for i := range moves {
		if mv := &moves[i]; !mv.To.IsZero() && !mv.UnderWay {
			state.Visit(next.ByPartition[mv.Partition], mv.Planned(), m.targets[mv.Partition].group)
		}
	}
	for i, intent := range next.ByPartition {
		if !slices.ContainsFunc(m.targets[i].holders, func(r ring.Replica) bool {
			return m.member(r) != nil && m.member(r).Group != intent.GetGroup()
		}) {
			intent.Group = 0
		}
	}
	return next
}
