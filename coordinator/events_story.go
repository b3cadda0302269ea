package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/coordinator/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// The state stores an event when an operation begins and ends, and one for each batch of moves. The leader adds the few events that
// an operator needs in between: progress and obstacles. Moves without an operation also get their begin and end from it.

const (
	storyEvery    = time.Second      // between two looks
	storyParts    = 4                // a change has an event for each quarter of its copies
	progressApart = 10 * time.Second // so a short change has none
	obstacleLasts = 5 * time.Second  // before it gets an event
	movesLast     = 3 * time.Second  // before moves without an operation get an event
	maxObstacles  = 8                // events of one change
	maxNamed      = 4                // nodes in one event
)

// storyFacts is the present state of a change: an operation, all open joins, or the moves without an operation.
type storyFacts struct {
	name        string
	operation   uint64 // 0: none
	node        string // empty: none, or several
	left, total uint32 // copies; without an operation, total is 0
	obstacle    string
	operations  int
}

// story is what the leader has told about a change.
type story struct {
	name      string
	begun     bool // an event has said so
	total     uint32
	parts     uint32 // that are done
	told      time.Time
	obstacle  string
	since     time.Time // of obstacle; zero: it has its event
	obstacles int

	// Joins end one after the other. Their story keeps its name and their copies.
	operations int
	ended      uint32 // copies
}

// stories has the stories of one leader by their subject. A new leader starts without them, and may repeat an obstacle.
type stories struct {
	looked time.Time
	open   map[string]*story
}

// unordered is the subject of the moves without an operation.
const unordered = "moves"

// unorderedNames names them by their most urgent reason.
var unorderedNames = map[ring.Reason]string{
	ring.ReasonRepair: "moves for missing copies", ring.ReasonDrain: "moves off nodes that drain or lack space",
	ring.ReasonSpread: "moves to other zones or machines", ring.ReasonBalance: "moves for balance",
}

// tellChanges stores the events that are due.
func (l *leader) tellChanges(now time.Time) error {
	t := l.mapFeed.table()
	if !t.Formed() || t.Settings.Level < ring.ConcernLevel || now.Sub(l.stories.looked) < storyEvery || l.planner.Targets() == nil {
		return nil
	}
	due := l.stories.look(changesOf(l.left(now)), now)
	if len(due) == 0 {
		return nil
	}
	_, err := l.propose("note_events", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_NoteEvents{
		NoteEvents: &kringv1.NoteEventsCommand{Events: due},
	}})
	return err
}

// changesOf returns the present changes by their subject.
func changesOf(l *plan.Remaining) map[string]storyFacts {
	all := map[string]storyFacts{}
	var joiners []string
	for _, op := range l.Control.Open {
		p, subject := l.Progress(op), state.IDText(op.GetId())
		c := storyFacts{name: state.Describe(op), operation: op.GetId(), node: op.GetNodeId()}
		if op.GetKind() == state.OpJoin {
			if slices.ContainsFunc(l.Control.Open, func(o *kringv1.Operation) bool { return o.GetOtherNodeId() == op.GetNodeId() }) {
				continue // the replacement has the same moves
			}
			subject, joiners = "joins", append(joiners, op.GetNodeId())
			if len(joiners) > 1 {
				c = all[subject]
				c.name, c.node = "join of "+someOf(joiners), ""
			}
		}
		c.operations++
		c.left, c.total = c.left+p.GetCopiesLeft(), c.total+p.GetOperation().GetCopiesTotal()
		if !l.Control.Rebalance.GetPaused() { // the pause has its own event
			c.obstacle = cmp.Or(c.obstacle, p.GetOperation().GetMessage())
		}
		all[subject] = c
	}
	if len(all) > 0 {
		return all
	}
	c, reason := storyFacts{}, ring.ReasonBalance
	for i := range l.Moves {
		m := &l.Moves[i]
		held := m.Reason == ring.ReasonBalance && !m.UnderWay && l.Control.Rebalance.GetBalancePaused()
		if !held && !m.To.IsZero() && l.View[m.To.Node].Health == plan.Healthy {
			c.left, reason = c.left+1, min(reason, m.Reason)
		}
	}
	c.name = unorderedNames[reason]
	if c.left > 0 {
		all[unordered] = c
	}
	return all
}

func someOf(nodes []string) string {
	if len(nodes) > maxNamed {
		return fmt.Sprintf("%s and %d more", strings.Join(nodes[:maxNamed-1], ", "), len(nodes)-maxNamed+1)
	}
	return strings.Join(nodes, ", ")
}

// look returns the events that are due.
func (s *stories) look(changes map[string]storyFacts, now time.Time) (due []*kringv1.Event) {
	before := s.open
	s.looked, s.open = now, make(map[string]*story, len(changes))
	if told := before[unordered]; told != nil && told.begun && len(changes) == 0 {
		due = append(due, &kringv1.Event{Type: kringv1.Event_TYPE_REBALANCE, Text: told.name + ": ended"})
	}
	for subject, c := range changes {
		told := before[subject]
		if told == nil {
			told = &story{name: c.name, told: now, begun: subject != unordered}
		}
		s.open[subject] = told
		text := told.next(&c, now)
		if text == "" {
			continue
		}
		e := &kringv1.Event{Type: kringv1.Event_TYPE_OPERATION, OperationId: c.operation, NodeId: c.node, Text: told.name + ": " + text}
		if subject == unordered {
			e.Type = kringv1.Event_TYPE_REBALANCE
		}
		due = append(due, e)
	}
	slices.SortStableFunc(due, func(a, b *kringv1.Event) int { return cmp.Compare(a.GetOperationId(), b.GetOperationId()) })
	return due
}

// next returns what is new about c, or "".
func (s *story) next(c *storyFacts, now time.Time) string {
	switch {
	case c.operations > s.operations:
		s.name = c.name
	case c.operations < s.operations:
		s.ended = s.total - min(s.total, c.total)
	}
	s.operations, s.total = c.operations, cmp.Or(s.ended+c.total, max(s.total, c.left))
	if !s.begun {
		if now.Sub(s.told) < movesLast {
			return ""
		}
		s.begun = true
		return "began, " + copiesText(s.total) + " to move"
	}
	if c.obstacle != s.obstacle {
		s.obstacle, s.since = c.obstacle, now
	}
	if s.obstacle != "" && !s.since.IsZero() && now.Sub(s.since) >= obstacleLasts && s.obstacles < maxObstacles {
		s.since = time.Time{}
		s.obstacles++
		return s.obstacle
	}
	moved := s.total - min(s.total, c.left)
	parts := storyParts * moved / max(s.total, 1)
	if parts <= s.parts || c.left == 0 || now.Sub(s.told) < progressApart {
		return ""
	}
	s.parts, s.told = parts, now
	return fmt.Sprintf("%d of %s moved", moved, copiesText(s.total))
}

func copiesText(n uint32) string {
	if n == 1 {
		return "1 copy"
	}
	return fmt.Sprintf("%d copies", n)
}
