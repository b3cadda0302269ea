package state

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// Intents says what the moves of each partition are for. The planner names them in its
// changes. Only the leader reads them, so they are no part of the partition map.
type Intents struct {
	Inputs uint64 // a hash of the planner's inputs at its last change
	// ByPartition is empty, or has an element for each partition, which may be nil. Neither is ever modified.
	ByPartition []*kringv1.PartitionIntent
}

// Of returns the intent of a partition, or nil.
func (in Intents) Of(id ring.PartitionID) *kringv1.PartitionIntent {
	if int(id) >= len(in.ByPartition) {
		return nil
	}
	return in.ByPartition[id]
}

// intentEditor changes intents. It copies the list once, at the first change.
type intentEditor struct {
	*State
	copied bool
}

// edit lets change modify a copy of a partition's intent. It then removes what no plan and no account needs any longer.
func (e *intentEditor) edit(id ring.PartitionID, change func(*kringv1.PartitionIntent)) {
	if !e.copied {
		list := make([]*kringv1.PartitionIntent, len(e.Table.Partitions))
		copy(list, e.Intents.ByPartition)
		e.Intents.ByPartition, e.copied = list, true
	}
	next := &kringv1.PartitionIntent{Partition: uint32(id)}
	if old := e.Intents.Of(id); old != nil {
		next = proto.CloneOf(old)
	}
	change(next)
	next.Moves = slices.DeleteFunc(next.Moves, func(m *kringv1.StoredMove) bool {
		return m.GetFrom() == "" && len(m.GetOperationIds()) == 0 && !isUnderWay(m, &e.Table.Partitions[id])
	})
	if len(next.GetMoves())+len(next.GetVisited()) == 0 && next.GetGroup() == 0 {
		next = nil
	}
	e.Intents.ByPartition[id] = next
}

// editWhere is edit for all intents for which applies returns true.
func (e *intentEditor) editWhere(applies func(*kringv1.PartitionIntent) bool, change func(*kringv1.PartitionIntent)) {
	for id, intent := range e.Intents.ByPartition {
		if intent != nil && applies(intent) {
			e.edit(ring.PartitionID(id), change)
		}
	}
}

func isUnderWay(m *kringv1.StoredMove, p *ring.Partition) bool {
	return !m.GetArrived() && p.IsJoining(ringpb.ToReplica(m.GetTo()))
}

// storeIntent records what a change of the planner is for. The partition map must have the change already. operations
// has those for which each move counts.
func (e *intentEditor) storeIntent(c *kringv1.ChangePartitionCommand, operations [][]uint64) {
	if c.GetInputs() != e.Intents.Inputs {
		e.Intents.Inputs = c.GetInputs()
		e.editWhere(func(in *kringv1.PartitionIntent) bool { return len(in.GetVisited()) > 0 },
			func(in *kringv1.PartitionIntent) { in.Visited = nil })
	}
	p := e.Table.Partition(ring.PartitionID(c.GetDesired().GetId()))
	for i, planned := range c.GetMoves() {
		at := slices.IndexFunc(p.Joining, func(r ring.Replica) bool { return string(r.Node) == planned.GetTo() })
		if at < 0 {
			continue
		}
		e.edit(p.ID, func(in *kringv1.PartitionIntent) {
			Visit(in, planned, c.GetGroup())
			addMove(in, &kringv1.StoredMove{
				From: planned.GetFrom(), To: ringpb.FromReplica(p.Joining[at]), Bytes: planned.GetBytes(),
				OperationIds: operations[i],
			})
		})
	}
}

// Visit records the nodes of a move, and the group to which it brings the partition.
func Visit(in *kringv1.PartitionIntent, move *kringv1.PlannedMove, group uint32) {
	in.Group = group
	for _, node := range [...]string{move.GetFrom(), move.GetTo()} {
		if node != "" && !slices.Contains(in.GetVisited(), node) {
			in.Visited = append(in.Visited, node)
		}
	}
}

// addMove adds a move in place of an earlier attempt to reach its node. So an operation counts each copy only once.
func addMove(in *kringv1.PartitionIntent, move *kringv1.StoredMove) {
	var counted []uint64
	in.Moves = slices.DeleteFunc(in.Moves, func(old *kringv1.StoredMove) bool {
		same := old.GetTo().GetNodeId() == move.GetTo().GetNodeId()
		if same && old.GetPassedOn() {
			counted = append(counted, old.GetOperationIds()...)
		}
		return same && !old.GetPassedOn()
	})
	move.OperationIds = slices.DeleteFunc(move.OperationIds, func(id uint64) bool {
		return slices.Contains(counted, id)
	})
	in.Moves = append(in.Moves, move)
}

// advanceIntent records the copies that have arrived or left since the configuration before.
func (e *intentEditor) advanceIntent(before *ring.Partition) {
	t, p := e.Table, &e.Table.Partitions[before.ID]
	if old := e.Intents.Of(p.ID); len(old.GetMoves()) == 0 && old.GetGroup() == 0 {
		return
	}
	e.edit(p.ID, func(in *kringv1.PartitionIntent) {
		copies := slices.Concat(p.InSync, p.Joining)
		for _, m := range in.GetMoves() {
			to := ringpb.ToReplica(m.GetTo())
			stays := slices.Contains(copies, to)
			sourceLeft := m.GetFrom() != "" && !NamesNode(copies, ring.NodeID(m.GetFrom()))
			m.PassedOn = m.GetPassedOn() || !stays && HasArrived(t, before, m)
			// A source leaves for a sidelined copy only after that copy has caught up.
			m.Arrived = stays && (m.GetArrived() || p.IsInSync(to) || sourceLeft && t.StandsBy(to))
			if sourceLeft || !stays || len(copies) <= int(t.Settings.Replicas) {
				m.From = ""
			}
		}
		if !slices.ContainsFunc(copies, func(r ring.Replica) bool {
			return t.Holds(r) && t.Member(r.Node).Group != in.GetGroup()
		}) {
			in.Group = 0
		}
	})
}

func (in Intents) encode() []*kringv1.PartitionIntent {
	return slices.DeleteFunc(slices.Clone(in.ByPartition), func(one *kringv1.PartitionIntent) bool {
		return one == nil
	})
}

func decodeIntents(snapshot *kringv1.CoordinatorSnapshot, partitions int) (Intents, error) {
	in := Intents{Inputs: snapshot.GetIntentInputs()}
	if len(snapshot.GetIntents()) > 0 {
		in.ByPartition = make([]*kringv1.PartitionIntent, partitions)
	}
	for _, one := range snapshot.GetIntents() {
		if int64(one.GetPartition()) >= int64(partitions) {
			return in, fmt.Errorf("coordinator: snapshot: an intent for partition %d of %d",
				one.GetPartition(), partitions)
		}
		in.ByPartition[one.GetPartition()] = one
	}
	return in, nil
}
