package state

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// checkOperation returns an error if the operation cannot start now. It depends only on the state, so all coordinators
// agree.
func (s *State) checkOperation(op *kringv1.Operation) error {
	if !s.Table.Formed() {
		return kverr.New(kverr.Conflict, "the cluster has not formed yet: there is nothing to move")
	}
	if op.GetKind() == OpReplication {
		return s.checkReplication(op.GetReplicas(), op.GetMinInSync())
	}
	if op.GetKind() == OpGroups {
		return s.checkGroupSize(op.GetGroupSize())
	}
	if err := s.checkOperationNodes(op); err != nil {
		return err
	}
	switch op.GetKind() {
	case OpDrain, OpRemove:
		return s.checkEnoughNodesRemain(Subjects(op))
	case OpReplace:
		return s.checkReplace(s.Table.Member(ring.NodeID(op.GetNodeId())), op.GetOtherNodeId())
	case OpWeight:
		if op.GetWeight() > MaxWeight {
			return kverr.Newf(kverr.BadRequest, "weight %d: 1 to %d, %d is the common share; 0 is what the node was started with",
				op.GetWeight(), MaxWeight, ring.DefaultWeight)
		}
	case OpZone:
		if op.GetNoZone() && op.GetZone() != "" {
			return kverr.Newf(kverr.BadRequest, "zone %q and none at once: give one of them", op.GetZone())
		}
		if len(op.GetZone()) > maxZoneBytes {
			return kverr.Newf(kverr.BadRequest, "the zone's name has %d bytes, at most %d", len(op.GetZone()), maxZoneBytes)
		}
	}
	return nil
}

// checkOperationNodes checks each node of an operation.
func (s *State) checkOperationNodes(op *kringv1.Operation) error {
	ids := Subjects(op)
	if level := s.Table.Settings.Level; len(ids) > 1 && level < clusterlevel.Operations {
		return kverr.Newf(kverr.UpgradeFirst, "an operation with several nodes needs cluster level %d, and the level is %d: name one node, "+
			"or run 'kring level raise' once all members run this release", clusterlevel.Operations, level)
	}
	for i, id := range ids {
		m, err := s.knownNode(id)
		if err != nil {
			return err
		}
		if slices.Contains(ids[:i], id) {
			return kverr.Newf(kverr.BadRequest, "node %s is named twice", id)
		}
		if err := s.checkOperationConflicts(op, m); err != nil {
			return err
		}
	}
	return nil
}

// knownNode returns the member, or an error that lists the existing ones.
func (s *State) knownNode(id string) (*ring.Member, error) {
	if id == "" {
		return nil, kverr.New(kverr.BadRequest, "name a node; there are "+s.memberNames())
	}
	m := s.Table.Member(ring.NodeID(id))
	if m == nil {
		return nil, kverr.Newf(kverr.NotFound, "there is no node %q; there are %s", id, s.memberNames())
	}
	return m, nil
}

const maxListedNodes = 16

func (s *State) memberNames() string {
	var ids []string
	for i := range s.Table.Members {
		if i == maxListedNodes {
			ids = append(ids, fmt.Sprintf("and %d more", len(s.Table.Members)-maxListedNodes))
			break
		}
		ids = append(ids, string(s.Table.Members[i].Node))
	}
	return strings.Join(ids, ", ")
}

// checkOperationConflicts refuses an operation that conflicts with an open one, or with the node's state.
func (s *State) checkOperationConflicts(op *kringv1.Operation, m *ring.Member) error {
	for _, existing := range s.Operations.filterOpen(func(*kringv1.Operation) bool { return true }) {
		same := slices.Contains(Subjects(existing), string(m.Node))
		switch {
		case same && (Removes(existing) || existing.GetKind() == OpDrain && op.GetKind() == OpDrain):
			return kverr.Newf(kverr.Conflict, "operation %d, %s, has not ended: wait for it, or cancel it (kring operation cancel %d)",
				existing.GetId(), Describe(existing), existing.GetId())
		case existing.GetKind() == OpReplace && existing.GetOtherNodeId() == string(m.Node) && op.GetKind() != OpZone:
			return kverr.Newf(kverr.Conflict, "node %s takes the place of %s by operation %d: wait for that, or cancel it", m.Node,
				existing.GetNodeId(), existing.GetId())
		}
	}
	draining := m.State == ring.MemberDraining
	switch op.GetKind() {
	case OpDrain:
		if draining {
			return s.checkNotAlreadyDrained(m)
		}
	case OpUndrain:
		if !draining {
			return kverr.Newf(kverr.Conflict, "node %s does not drain", m.Node)
		}
	case OpWeight:
		if draining {
			return kverr.Newf(kverr.Conflict,
				"node %s drains, so its weight counts for nothing: kring undrain %s first", m.Node, shellWord(m.Node))
		}
	}
	return nil
}

// checkNotAlreadyDrained refuses another drain of a node that has no copies. A node may also drain without an open operation, after
// a restore of the coordinators or after a cancel. A new drain then reports on the rest.
func (s *State) checkNotAlreadyDrained(m *ring.Member) error {
	copies := s.CopiesOf(m.Node)
	switch {
	case copies == 0:
		return kverr.Newf(kverr.Conflict, "node %s has been drained already: kring remove %s forgets it, kring undrain %s gives it its "+
			"share again", m.Node, shellWord(m.Node), shellWord(m.Node))
	case s.Table.Settings.Level < clusterlevel.Operations: // a log from that time must replay to the same state
		return kverr.Newf(kverr.Conflict, "node %s drains without an operation, and still has %d copies: kring members shows them, "+
			"kring undrain %s ends the drain", m.Node, copies, shellWord(m.Node))
	}
	return nil
}

// checkEnoughNodesRemain refuses to take nodes away if too few others are up to receive their copies. coming are nodes that will join.
func (s *State) checkEnoughNodesRemain(ids []string, coming ...string) error {
	if !slices.ContainsFunc(ids, func(id string) bool { return s.Table.Member(ring.NodeID(id)).State != ring.MemberDraining }) {
		return nil // a draining node already receives no copies
	}
	need := int(s.Table.Settings.Replicas)
	left, down := s.receiverNodes(ids...)
	left = append(left, coming...)
	if len(left) >= need {
		return nil
	}
	text := fmt.Sprintf("partitions have %d copies, so to take %s away %d others must be up; there %s", need, strings.Join(ids, ", "), need,
		formatNodeCount(left))
	if len(down) > 0 {
		text += fmt.Sprintf("; %s down: start what is down", formatNodesAsSubject(down))
	} else {
		text += fmt.Sprintf(": start %d more", need-len(left))
	}
	if len(left) > 0 {
		text += fmt.Sprintf(", or keep fewer copies first (kring replicas %d)", len(left))
	}
	return kverr.New(kverr.Conflict, text)
}

// receiverNodes returns the nodes other than besides: up ones, which can receive copies, and down ones. It omits
// draining ones.
func (s *State) receiverNodes(besides ...string) (up, down []string) {
	for i := range s.Table.Members {
		switch m := &s.Table.Members[i]; {
		case slices.Contains(besides, string(m.Node)):
		case m.State == ring.MemberUp:
			up = append(up, string(m.Node))
		case m.State == ring.MemberDown:
			down = append(down, string(m.Node))
		}
	}
	return up, down
}

func formatNodeCount(ids []string) string {
	switch len(ids) {
	case 0:
		return "is none"
	case 1:
		return "is 1 (" + ids[0] + ")"
	}
	return "are " + strconv.Itoa(len(ids)) + " (" + strings.Join(ids, ", ") + ")"
}

func formatNodesAsSubject(ids []string) string {
	if len(ids) == 1 {
		return ids[0] + " is"
	}
	return strings.Join(ids, ", ") + " are"
}

func (s *State) checkReplace(m *ring.Member, by string) error {
	if by == "" {
		return kverr.Newf(kverr.BadRequest, "name the node that takes the place of %s", m.Node)
	}
	other := s.Table.Member(ring.NodeID(by))
	var coming []string
	switch {
	case other == nil && s.Table.Settings.Level >= clusterlevel.Operations:
		if len(by) > maxNodeIDBytes || strings.ContainsFunc(by, func(r rune) bool { return r <= ' ' || r == '/' || r == 0x7f }) {
			return kverr.Newf(kverr.BadRequest, "no node can have the id %q: leave out spaces, control characters and '/'", Cut(by, maxNodeIDBytes))
		}
		coming = []string{by}
	case other == nil:
		return kverr.Newf(kverr.NotFound, "there is no node %q to take the place of %s: start it (kring node --id %s --data DIR --join "+
			"ADDRESS), then ask again; there are %s", by, m.Node, shellWord(by), s.memberNames())
	case other.Node == m.Node:
		return kverr.Newf(kverr.BadRequest, "node %s cannot take its own place: with an empty disk start it under its id as before", m.Node)
	case other.State == ring.MemberDown:
		return kverr.Newf(kverr.Conflict, "node %s is down: it must be up to take the place of %s", other.Node, m.Node)
	case other.State == ring.MemberDraining:
		return kverr.Newf(kverr.Conflict, "node %s drains: it cannot take the place of %s; kring undrain %s first",
			other.Node, m.Node, shellWord(other.Node))
	}
	if conflicting := s.replacementsBy(by); len(conflicting) > 0 {
		return kverr.Newf(kverr.Conflict, "node %s takes the place of %s already, by operation %d", by, conflicting[0].GetNodeId(), conflicting[0].GetId())
	}
	return s.checkEnoughNodesRemain([]string{string(m.Node)}, coming...)
}

func (s *State) checkReplication(replicas, minInSync uint32) error {
	switch {
	case replicas < 1 || replicas > ring.MaxReplicas:
		return kverr.Newf(kverr.BadRequest, "replicas %d: 1 to %d", replicas, ring.MaxReplicas)
	case minInSync > replicas:
		return kverr.Newf(kverr.BadRequest, "min_in_sync %d: 1 to replicas, %d", minInSync, replicas)
	}
	if up, _ := s.receiverNodes(); len(up) < int(replicas) && replicas > s.Table.Settings.Replicas {
		return kverr.Newf(kverr.Conflict, "%d copies need as many nodes that are up and do not drain; there %s: start %d more", replicas,
			formatNodeCount(up), int(replicas)-len(up))
	}
	return nil
}

// checkCancel returns an error if the operation cannot be undone.
func (s *State) checkCancel(op *kringv1.Operation) error {
	switch op.GetKind() {
	case OpJoin:
		return kverr.Newf(kverr.Conflict, "a join is undone by a drain: kring drain %s", shellWord(op.GetNodeId()))
	case OpReplication:
		return s.checkReplication(op.GetReplicasBefore(), op.GetMinInSyncBefore())
	}
	return nil
}

// Describe returns an operation's name for operators, such as "drain of n3".
func Describe(op *kringv1.Operation) string {
	node := strings.Join(Subjects(op), ", ")
	switch op.GetKind() {
	case OpJoin:
		return "join of " + node
	case OpDrain:
		return "drain of " + node
	case OpUndrain:
		return "undrain of " + node
	case OpRemove:
		return "removal of " + node
	case OpReplace:
		return "replacement of " + node + " by " + op.GetOtherNodeId()
	case OpWeight:
		if op.GetWeight() == 0 {
			return "weight of " + node + " as it was started with"
		}
		return fmt.Sprintf("weight %d of %s", op.GetWeight(), node)
	case OpZone:
		switch {
		case op.GetNoZone():
			return "no zone of " + node
		case op.GetZone() == "":
			return "zone of " + node + " as it was started with"
		}
		return fmt.Sprintf("zone %q of %s", op.GetZone(), node)
	case OpReplication:
		return fmt.Sprintf("replication with %d copies", op.GetReplicas())
	case OpGroups:
		if op.GetGroupSize() == 0 {
			return "end of the groups"
		}
		return fmt.Sprintf("groups of %d nodes", op.GetGroupSize())
	}
	return "operation of unknown kind"
}

func operationStateText(state kringv1.OperationState) string {
	switch state {
	case OpRunning:
		return "running"
	case OpPaused:
		return "paused"
	case OpDone:
		return "done"
	case OpCanceled:
		return "canceled"
	case OpFailed:
		return "failed"
	}
	return "unknown"
}

// IDText returns an operation's ID in the form that clients use.
func IDText(id uint64) string { return strconv.FormatUint(id, 10) }

// shellWord returns the name of a node for a command that the operator copies.
func shellWord[Name ~string](node Name) string { return wording.ShellWord(string(node)) }
