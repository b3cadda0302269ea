package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Limits for stored events.
const (
	MaxEvents        = 4096
	EventIDBits      = 8  // bits of an event ID that number the events of one command; the other bits are its log index
	MaxNamedInEvents = 32 // nodes with an event each in one command; more nodes share one event
)

// noting is the context for the events of the current command.
type noting struct {
	index  uint64
	millis int64
	keeps  bool
	count  uint64
}

// note stores an event. Its ID comes from the command's log index, so it is the same on every coordinator.
func (s *State) note(e *kringv1.Event) {
	if !s.noting.keeps || s.noting.count >= 1<<EventIDBits {
		return // commands create far fewer events than the limit
	}
	e.Id, e.UnixMillis = s.noting.index<<EventIDBits|s.noting.count, s.noting.millis
	s.noting.count++
	s.Events = append(s.Events, e)
	if len(s.Events) > MaxEvents {
		s.Events = s.Events[len(s.Events)-MaxEvents:]
	}
}

// noteEvents applies the command.
func (s *State) noteEvents(c *kringv1.NoteEventsCommand) {
	for _, e := range c.GetEvents() {
		s.note(e)
	}
}

func (s *State) noteMember(kind kringv1.Event_Type, id ring.NodeID, text string) {
	s.note(&kringv1.Event{Type: kind, NodeId: string(id), Text: string(id) + " " + text, OperationId: s.operationOf(id)})
}

// noteMembers stores the same event for several nodes. More than MaxNamedInEvents nodes share one event.
func (s *State) noteMembers(kind kringv1.Event_Type, ids []ring.NodeID, text, ofMany string) {
	if len(ids) <= MaxNamedInEvents {
		for _, id := range ids {
			s.noteMember(kind, id, text)
		}
		return
	}
	s.note(&kringv1.Event{Type: kind, Text: fmt.Sprintf("%d nodes %s, such as %s", len(ids), ofMany, ids[0])})
}

// operationOf returns the ID of the open operation on the node, or 0 if there is none or more than one.
func (s *State) operationOf(id ring.NodeID) uint64 {
	of := s.Operations.open(func(op *kringv1.Operation) bool {
		return slices.Contains(Subjects(op), string(id)) || op.GetOtherNodeId() == string(id)
	})
	if len(of) != 1 {
		return 0
	}
	return of[0].GetId()
}

// noteOperation stores an event about an operation.
func (s *State) noteOperation(op *kringv1.Operation, what string) {
	text := Describe(op) + ": " + what
	if op.GetMessage() != "" {
		text += ", " + op.GetMessage()
	}
	s.note(&kringv1.Event{
		Type: kringv1.Event_TYPE_OPERATION, NodeId: op.GetNodeId(), OperationId: op.GetId(), Text: text, Count: op.GetCopiesTotal(),
	})
	if op.GetKind() == OpReplication && (what == "began" || op.GetState() == OpCanceled) {
		s.note(&kringv1.Event{Type: kringv1.Event_TYPE_SETTINGS, OperationId: op.GetId(), Text: fmt.Sprintf(
			"partitions are to have %d copies, %d of them in sync", s.Table.Settings.Replicas, s.Table.Settings.MinInSync)})
	}
}

func (s *State) noteRebalance(before, after *kringv1.Rebalance) {
	a := WithDefaults(after)
	text := fmt.Sprintf("moves: %d a node and %d in the cluster at once, %d bytes a second a node", a.GetTransfersPerNode(), a.GetTransfers(),
		a.GetNodeBytesPerSecond())
	switch {
	case a.GetPaused() && !before.GetPaused():
		text = "moves for drains and balance are paused"
	case !a.GetPaused() && before.GetPaused():
		text = "moves for drains and balance go on"
	case a.GetBalancePaused() && !before.GetBalancePaused():
		text = "the automatic balance is paused"
	case !a.GetBalancePaused() && before.GetBalancePaused():
		text = "the automatic balance resumes"
	}
	s.note(&kringv1.Event{Type: kringv1.Event_TYPE_REBALANCE, Text: text})
}

// moved counts how one command changed partitions.
type moved struct {
	// Copies by node: started to join, entered the in-sync set, fell back to joining, removed.
	started, whole, behind, left map[ring.NodeID]int
	// Primaries by the node that had them: lost in a failover, handed over.
	lost, handed map[ring.NodeID]int
	partitions   uint32
}

func newMoved() *moved {
	m := &moved{}
	for _, counts := range []*map[ring.NodeID]int{&m.started, &m.whole, &m.behind, &m.left, &m.lost, &m.handed} {
		*counts = map[ring.NodeID]int{}
	}
	return m
}

func (m *moved) add(before, after *ring.Partition) {
	touched := uint32(0)
	count := func(counts map[ring.NodeID]int, r ring.Replica) { counts[r.Node]++; touched = 1 }
	for _, r := range after.Joining {
		switch {
		case before.IsInSync(r):
			count(m.behind, r)
		case !before.IsJoining(r):
			count(m.started, r)
		}
	}
	for _, r := range after.InSync {
		if !before.IsInSync(r) {
			count(m.whole, r)
		}
	}
	for _, set := range [][]ring.Replica{before.InSync, before.Joining} {
		for _, r := range set {
			if !after.IsInSync(r) && !after.IsJoining(r) {
				count(m.left, r)
			}
		}
	}
	m.partitions += touched
	switch {
	case after.Primary == before.Primary:
	case after.Released:
		m.handed[before.Primary.Node]++
	default:
		m.lost[before.Primary.Node]++
	}
}

// noteMoves stores the events for one command's partition changes: one for each node that lost primaries, one for all
// handovers and one for all copies.
func (s *State) noteMoves(m *moved) {
	lost := slices.Sorted(maps.Keys(m.lost))
	for i, id := range lost {
		if i == MaxNamedInEvents {
			s.note(&kringv1.Event{Type: kringv1.Event_TYPE_FAILOVER, Text: fmt.Sprintf("%d more nodes lost their leads", len(lost)-i)})
			break
		}
		s.note(&kringv1.Event{Type: kringv1.Event_TYPE_FAILOVER, NodeId: string(id), Count: uint32(m.lost[id]),
			Text: fmt.Sprintf("others lead the %s of %s now", wording.Plural(m.lost[id], "partition"), id)})
	}
	if n := total(m.handed); n > 0 {
		s.note(&kringv1.Event{Type: kringv1.Event_TYPE_HANDOVER, NodeId: onlyOne(m.handed), Count: uint32(n),
			Text: fmt.Sprintf("leads handed over in good order by %s", tallyNodes(m.handed))})
	}
	var parts []string
	nodes := map[ring.NodeID]int{}
	for _, part := range []struct {
		counts map[ring.NodeID]int
		text   string
	}{{m.started, "begin to join"}, {m.whole, "in sync now"}, {m.behind, "behind"}, {m.left, "given up"}} {
		if len(part.counts) > 0 {
			parts = append(parts, part.text+": "+tallyNodes(part.counts))
			for id, n := range part.counts {
				nodes[id] += n
			}
		}
	}
	if len(parts) == 0 {
		return
	}
	e := &kringv1.Event{Type: kringv1.Event_TYPE_MOVES, NodeId: onlyOne(nodes), Count: m.partitions, Text: "copies " + strings.Join(parts, "; ")}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if of := s.operationOf(id); of != 0 && e.OperationId != of {
			if e.OperationId != 0 {
				e.OperationId = 0 // several operations
				break
			}
			e.OperationId = of
		}
	}
	s.note(e)
}

func total(counts map[ring.NodeID]int) int {
	n := 0
	for _, c := range counts {
		n += c
	}
	return n
}

// onlyOne returns the node if counts has exactly one, else "".
func onlyOne(counts map[ring.NodeID]int) string {
	if len(counts) != 1 {
		return ""
	}
	for id := range counts {
		return string(id)
	}
	return ""
}

// tallyNodes returns the counts as text, sorted by node: "n1 (3), n2 (1)".
func tallyNodes(counts map[ring.NodeID]int) string {
	var out []string
	for i, id := range slices.Sorted(maps.Keys(counts)) {
		if i == mostNamed {
			out = append(out, fmt.Sprintf("and %d more", len(counts)-mostNamed))
			break
		}
		out = append(out, fmt.Sprintf("%s (%d)", id, counts[id]))
	}
	return strings.Join(out, ", ")
}
