package state

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// Nodes learn from the partition map that a member is sidelined. State.Sidelining has what only the coordinators need: why, since
// when, and for how long. It keeps the last sideline of each member after its end, so that a new leader recognises a relapse.

// causeOperator is the cause of a sideline that only an operator can end.
const causeOperator = "operator"

// applySidelineCommand applies the command. Repeating it changes nothing.
func (s *State) applySidelineCommand(index uint64, now int64, c *kringv1.SidelineCommand) error {
	next := proto.CloneOf(cmp.Or(s.Sidelining, &kringv1.Sidelining{}))
	next.Nodes = slices.DeleteFunc(next.Nodes, func(r *kringv1.Sideline) bool { return s.Table.Member(ring.NodeID(r.GetNodeId())) == nil })
	id := cmp.Or(c.GetBegin().GetNodeId(), c.GetEnd())
	m := s.Table.Member(ring.NodeID(id))
	switch _, switches := c.GetChange().(*kringv1.SidelineCommand_Off); {
	case switches:
		s.switchSidelining(index, now, next, c.GetOff())
	case m == nil:
		return kverr.Newf(kverr.NotFound, "node %q is no member: 'kring members' lists the nodes", id)
	case c.GetBegin() != nil:
		s.beginSideline(index, now, next, m, c.GetBegin())
	case c.GetByOperator():
		s.endSideline(index, now, next, m, "an operator took it back")
		next.Nodes = slices.DeleteFunc(next.Nodes, func(r *kringv1.Sideline) bool { return r.GetNodeId() == id })
	case sidelineOf(next, m.Node).GetCause() != causeOperator:
		s.endSideline(index, now, next, m, "it is well again")
	}
	s.Sidelining = next
	return nil
}

func sidelineOf(all *kringv1.Sidelining, id ring.NodeID) *kringv1.Sideline {
	for _, r := range all.GetNodes() {
		if r.GetNodeId() == string(id) {
			return r
		}
	}
	return nil
}

func (s *State) switchSidelining(index uint64, now int64, all *kringv1.Sidelining, off bool) {
	if all.GetOff() == off {
		return
	}
	all.Off = off
	text := map[bool]string{true: "automatic sidelining is off", false: "automatic sidelining is on"}[off]
	s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_SETTINGS, Text: text})
	for _, m := range s.Table.Members {
		if off && sidelineOf(all, m.Node).GetCause() != causeOperator {
			s.endSideline(index, now, all, &m, text)
		}
	}
}

// beginSideline sidelines m. An operator's decision replaces an automatic one. The leader's own decision has no effect if an
// operator was quicker.
func (s *State) beginSideline(index uint64, now int64, all *kringv1.Sidelining, m *ring.Member, r *kringv1.Sideline) {
	if r.GetCause() != causeOperator && (m.Sidelined || all.GetOff()) || m.Sidelined && sidelineOf(all, m.Node).GetCause() == causeOperator {
		return
	}
	r = proto.CloneOf(r)
	r.SinceUnixMillis, r.EndedUnixMillis = now, 0
	all.Nodes = append(slices.DeleteFunc(all.Nodes, func(old *kringv1.Sideline) bool { return old.GetNodeId() == r.GetNodeId() }), r)
	slices.SortFunc(all.Nodes, func(a, b *kringv1.Sideline) int { return cmp.Compare(a.GetNodeId(), b.GetNodeId()) })
	next := *m
	next.Sidelined = true
	s.setMember(index, now, next)
	s.recordMemberEvent(kringv1.Event_TYPE_NODE_SIDELINED, m.Node, "is sidelined: "+r.GetReason())
}

func (s *State) endSideline(index uint64, now int64, all *kringv1.Sidelining, m *ring.Member, why string) {
	if !m.Sidelined {
		return
	}
	if r := sidelineOf(all, m.Node); r != nil {
		r.EndedUnixMillis = max(now, 1)
	}
	next := *m
	next.Sidelined = false
	s.setMember(index, now, next)
	s.recordMemberEvent(kringv1.Event_TYPE_NODE_RETURNED, m.Node, "is no longer sidelined: "+why)
}
