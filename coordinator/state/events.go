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

// eventContext is the context for the events of the current command.
type eventContext struct {
	index      uint64
	unixMillis int64
	enabled    bool
	count      uint64
}

// recordEvent stores an event. Its ID comes from the command's log index, so it is the same on every coordinator.
func (s *State) recordEvent(e *kringv1.Event) {
	if !s.eventContext.enabled || s.eventContext.count >= 1<<EventIDBits {
		return // commands create far fewer events than the limit
	}
	e.Id, e.UnixMillis = s.eventContext.index<<EventIDBits|s.eventContext.count, s.eventContext.unixMillis
	s.eventContext.count++
	s.Events = append(s.Events, e)
	if len(s.Events) > MaxEvents {
		s.Events = s.Events[len(s.Events)-MaxEvents:]
	}
}

// recordEvents applies the command.
func (s *State) recordEvents(c *kringv1.NoteEventsCommand) {
	for _, e := range c.GetEvents() {
		s.recordEvent(e)
	}
}

func (s *State) recordMemberEvent(kind kringv1.Event_Type, id ring.NodeID, text string) {
	s.recordEvent(&kringv1.Event{Type: kind, NodeId: string(id), Text: string(id) + " " + text, OperationId: s.soleOpenOperationID(id)})
}

// recordMemberEvents stores the same event for several nodes. More than MaxNamedInEvents nodes share one event.
func (s *State) recordMemberEvents(kind kringv1.Event_Type, ids []ring.NodeID, text, ofMany string) {
	if len(ids) <= MaxNamedInEvents {
		for _, id := range ids {
			s.recordMemberEvent(kind, id, text)
		}
		return
	}
	s.recordEvent(&kringv1.Event{Type: kind, Text: fmt.Sprintf("%d nodes %s, such as %s", len(ids), ofMany, ids[0])})
}

// soleOpenOperationID returns the ID of the open operation on the node, or 0 if there is none or more than one.
func (s *State) soleOpenOperationID(id ring.NodeID) uint64 {
	of := s.Operations.filterOpen(func(op *kringv1.Operation) bool {
		return slices.Contains(Subjects(op), string(id)) || op.GetOtherNodeId() == string(id)
	})
	if len(of) != 1 {
		return 0
	}
	return of[0].GetId()
}

// recordOperationEvent stores an event about an operation.
func (s *State) recordOperationEvent(op *kringv1.Operation, what string) {
	text := Describe(op) + ": " + what
	if op.GetMessage() != "" {
		text += ", " + op.GetMessage()
	}
	s.recordEvent(&kringv1.Event{
		Type: kringv1.Event_TYPE_OPERATION, NodeId: op.GetNodeId(), OperationId: op.GetId(), Text: text, Count: op.GetCopiesTotal(),
	})
	if op.GetKind() == OpReplication && (what == "began" || op.GetState() == OpCanceled) {
		s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_SETTINGS, OperationId: op.GetId(), Text: fmt.Sprintf(
			"partitions are to have %d copies, %d of them in sync", s.Table.Settings.Replicas, s.Table.Settings.MinInSync)})
	}
}

func (s *State) recordRebalanceEvent(before, after *kringv1.Rebalance) {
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
	s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_REBALANCE, Text: text})
}

// changeCounts counts how one command changed partitions.
type changeCounts struct {
	// Copies by node: started to join, entered the in-sync set, fell back to joining, removed.
	startedJoining, becameInSync, fellBehind, removed map[ring.NodeID]int
	// Primaries by the node that had them: lost in a failover, handed over.
	failedOver, handedOver map[ring.NodeID]int
	partitions             uint32
}

func newChangeCounts() *changeCounts {
	m := &changeCounts{}
	for _, counts := range []*map[ring.NodeID]int{&m.startedJoining, &m.becameInSync, &m.fellBehind, &m.removed, &m.failedOver, &m.handedOver} {
		*counts = map[ring.NodeID]int{}
	}
	return m
}

func (c *changeCounts) add(before, after *ring.Partition) {
	touched := uint32(0)
	count := func(counts map[ring.NodeID]int, r ring.Replica) { counts[r.Node]++; touched = 1 }
	for _, r := range after.Joining {
		switch {
		case before.IsInSync(r):
			count(c.fellBehind, r)
		case !before.IsJoining(r):
			count(c.startedJoining, r)
		}
	}
	for _, r := range after.InSync {
		if !before.IsInSync(r) {
			count(c.becameInSync, r)
		}
	}
	for _, set := range [][]ring.Replica{before.InSync, before.Joining} {
		for _, r := range set {
			if !after.IsInSync(r) && !after.IsJoining(r) {
				count(c.removed, r)
			}
		}
	}
	c.partitions += touched
	switch {
	case after.Primary == before.Primary:
	case after.Released:
		c.handedOver[before.Primary.Node]++
	default:
		c.failedOver[before.Primary.Node]++
	}
}

// recordMoveEvents stores the events for one command's partition changes: one for each node that lost primaries, one for all
// handovers and one for all copies.
func (s *State) recordMoveEvents(m *changeCounts) {
	lost := slices.Sorted(maps.Keys(m.failedOver))
	for i, id := range lost {
		if i == MaxNamedInEvents {
			s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_FAILOVER, Text: fmt.Sprintf("%d more nodes lost their leads", len(lost)-i)})
			break
		}
		s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_FAILOVER, NodeId: string(id), Count: uint32(m.failedOver[id]),
			Text: fmt.Sprintf("others lead the %s of %s now", wording.Plural(m.failedOver[id], "partition"), id)})
	}
	if n := sumCounts(m.handedOver); n > 0 {
		s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_HANDOVER, NodeId: soleNode(m.handedOver), Count: uint32(n),
			Text: fmt.Sprintf("leads handed over in good order by %s", formatNodeCounts(m.handedOver))})
	}
	var parts []string
	nodes := map[ring.NodeID]int{}
	for _, part := range []struct {
		counts map[ring.NodeID]int
		text   string
	}{{m.startedJoining, "begin to join"}, {m.becameInSync, "in sync now"}, {m.fellBehind, "behind"}, {m.removed, "given up"}} {
		if len(part.counts) > 0 {
			parts = append(parts, part.text+": "+formatNodeCounts(part.counts))
			for id, n := range part.counts {
				nodes[id] += n
			}
		}
	}
	if len(parts) == 0 {
		return
	}
	e := &kringv1.Event{Type: kringv1.Event_TYPE_MOVES, NodeId: soleNode(nodes), Count: m.partitions, Text: "copies " + strings.Join(parts, "; ")}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if of := s.soleOpenOperationID(id); of != 0 && e.OperationId != of {
			if e.OperationId != 0 {
				e.OperationId = 0 // several operations
				break
			}
			e.OperationId = of
		}
	}
	s.recordEvent(e)
}

func sumCounts(counts map[ring.NodeID]int) int {
	n := 0
	for _, c := range counts {
		n += c
	}
	return n
}

// soleNode returns the node if counts has exactly one, else "".
func soleNode(counts map[ring.NodeID]int) string {
	if len(counts) != 1 {
		return ""
	}
	for id := range counts {
		return string(id)
	}
	return ""
}

// formatNodeCounts returns the counts as text, sorted by node: "n1 (3), n2 (1)".
func formatNodeCounts(counts map[ring.NodeID]int) string {
	var out []string
	for i, id := range slices.Sorted(maps.Keys(counts)) {
		if i == maxListedNodes {
			out = append(out, fmt.Sprintf("and %d more", len(counts)-maxListedNodes))
			break
		}
		out = append(out, fmt.Sprintf("%s (%d)", id, counts[id]))
	}
	return strings.Join(out, ", ")
}
