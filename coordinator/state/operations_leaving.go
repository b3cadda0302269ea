package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// This file has the operations by which nodes leave: drains, removals and replacements.

// Leaves reports whether op moves all copies off its nodes.
func Leaves(op *kringv1.Operation) bool { return op.GetKind() == OpDrain || Removes(op) }

// Removes reports whether op ends with the removal of its nodes from the cluster.
func Removes(op *kringv1.Operation) bool {
	return op.GetKind() == OpRemove || op.GetKind() == OpReplace
}

// Subjects returns the nodes that op changes. Only a drain or a removal has several. The result must not be modified.
func Subjects(op *kringv1.Operation) []string {
	if len(op.GetNodeIds()) > 0 || OfCluster(op) {
		return op.GetNodeIds()
	}
	return []string{op.GetNodeId()}
}

// setOperationNodes replaces the nodes of op. There must be at least one.
func setOperationNodes(op *kringv1.Operation, ids []string) {
	op.NodeId, op.NodeIds = ids[0], nil
	if len(ids) > 1 {
		op.NodeIds = ids
	}
}

// setOperationNodesDraining lets the nodes of op drain, or ends their drain. It records in op which of them drained before.
func (s *State) setOperationNodesDraining(index uint64, now int64, op *kringv1.Operation) {
	for _, id := range Subjects(op) {
		m := s.Table.Member(ring.NodeID(id))
		switch {
		case m.State != ring.MemberDraining:
		case len(op.GetNodeIds()) > 0:
			op.DrainingBeforeIds = append(op.DrainingBeforeIds, id)
		default:
			op.DrainingBefore = true
		}
		if op.GetKind() != OpReplace {
			s.setDraining(index, now, m, op.GetKind() != OpUndrain)
		}
	}
}

// undoDrains reverses setOperationNodesDraining and startReplacement.
func (s *State) undoDrains(index uint64, now int64, op *kringv1.Operation) {
	for _, id := range Subjects(op) {
		if m := s.Table.Member(ring.NodeID(id)); m != nil {
			s.setDraining(index, now, m, op.GetDrainingBefore() || slices.Contains(op.GetDrainingBeforeIds(), id))
		}
	}
	if m := s.Table.Member(ring.NodeID(op.GetOtherNodeId())); m != nil && op.GetInheritedWeight() != 0 {
		s.updateNodeOverride(index, now, m, func(o *Override) { o.SetWeight(op.GetWeightBefore()) })
	}
}

// startReplacement lets the node of a replacement drain, if the successor is a member. A successor without a weight of its own inherits
// the weight, so that the shares of all other nodes stay as they are. Every successor takes the node's place in its group.
func (s *State) startReplacement(index uint64, now int64, op *kringv1.Operation) {
	old, successor := s.Table.Member(ring.NodeID(op.GetNodeId())), s.Table.Member(ring.NodeID(op.GetOtherNodeId()))
	if old == nil || successor == nil {
		return
	}
	s.setDraining(index, now, old, true)
	if old.Group != 0 {
		s.setNodeGroup(index, now, successor.Node, old.Group)
		successor = s.Table.Member(successor.Node)
	}
	own := successor.Weight != ring.DefaultWeight || s.Overrides[successor.Node].Weight != 0
	if s.Table.Settings.Level >= clusterlevel.Operations && !own && old.Weight != successor.Weight {
		op.InheritedWeight, op.WeightBefore = old.Weight, successor.Weight
		s.updateNodeOverride(index, now, successor, func(o *Override) { o.Weight = old.Weight })
	}
}

// resumeReplacementBy continues the replacement that has waited for a new member, and reports whether there is one. The member is added
// in the same step, so it never receives copies as an additional node.
func (s *State) resumeReplacementBy(index uint64, now int64, id ring.NodeID) bool {
	waiting := s.replacementsBy(string(id))
	if len(waiting) == 0 || s.Table.Settings.Level < clusterlevel.Operations {
		return false
	}
	next := proto.CloneOf(waiting[0])
	s.startReplacement(index, now, next)
	s.Operations.Put(index, next)
	return true
}

func (s *State) replacementsBy(id string) []*kringv1.Operation {
	return s.Operations.filterOpen(func(op *kringv1.Operation) bool { return op.GetKind() == OpReplace && op.GetOtherNodeId() == id })
}

// removeMember removes the nodes of an operation, which must have no copies, and completes the operation. The command names
// the first node.
func (s *State) removeMember(index uint64, now int64, c *kringv1.RemoveMemberCommand) (*kringv1.Operation, error) {
	m := s.Table.Member(ring.NodeID(c.GetNodeId()))
	at, found := s.Operations.find(c.GetOperationId())
	switch {
	case m == nil:
		return nil, kverr.Newf(kverr.NotFound, "node %s is no member", c.GetNodeId())
	case uint64(m.Store) != c.GetStoreId():
		return nil, kverr.Newf(kverr.Conflict, "node %s has another disk by now (store %x)", m.Node, uint64(m.Store))
	case !found || !Removes(s.Operations.List[at]) || s.Operations.List[at].GetNodeId() != c.GetNodeId() || Ended(s.Operations.List[at]):
		return nil, kverr.Newf(kverr.Conflict, "operation %d does not remove node %s", c.GetOperationId(), m.Node)
	}
	next := proto.CloneOf(s.Operations.List[at])
	for _, id := range Subjects(next) {
		if copies := s.CopiesOf(ring.NodeID(id)); copies > 0 {
			return nil, kverr.Newf(kverr.Conflict, "node %s still has %d copies", id, copies)
		}
	}
	for _, id := range Subjects(next) {
		if m := s.Table.Member(ring.NodeID(id)); m != nil {
			s.retireMember(index, m, next.GetId())
		}
	}
	next.State, next.EndedUnixMillis, next.Message = OpDone, now, ""
	s.finishMoveAccounting(next, c.GetMinimum())
	s.Operations.Put(index, next)
	s.recordOperationEvent(next, operationStateText(OpDone))
	return next, nil
}

func (s *State) retireMember(index uint64, m *ring.Member, operation uint64) {
	s.Retired[m.Store] = retiredStore{node: m.Node, removed: true}
	s.Table = s.Table.WithoutMember(index, m.Node)
	delete(s.MemberSince, m.Node)
	delete(s.Overrides, m.Node)
	s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_NODE_REMOVED, NodeId: string(m.Node), OperationId: operation,
		Text: string(m.Node) + " is no member any more, and its data directory is refused from now on"})
}
