package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// The state stores an event when an operation begins and ends, and one for each batch of moves. The leader adds the few events that
// an operator needs in between: progress and obstacles. Moves without an operation also get their begin and end from it.

const (
	progressPollInterval     = time.Second
	progressMilestones       = 4                // a change has an event for each quarter of its copies
	minProgressEventInterval = 10 * time.Second // so a short change has none
	obstacleEventDelay       = 5 * time.Second  // how long an obstacle must last to get an event
	automaticMovesEventDelay = 3 * time.Second  // how long moves without an operation must last to get an event
	maxObstacleEvents        = 8                // applies to each change
	maxNodesPerEvent         = 4
)

// changeProgress is the present state of a change: an operation, all open joins, or the moves without an operation.
type changeProgress struct {
	name                    string
	operationID             uint64 // 0: none
	node                    string // empty: none, or several
	copiesLeft, copiesTotal uint32 // copiesTotal is 0 without an operation
	obstacle                string
	operationCount          int
}

// reportedProgress is what the leader has reported about a change.
type reportedProgress struct {
	name           string
	startReported  bool // an event has announced the start
	copiesTotal    uint32
	milestones     uint32 // how many are done
	lastReport     time.Time
	obstacle       string
	obstacleSince  time.Time // zero: the obstacle has its event
	obstacleEvents int

	// Joins end one after the other. Their report keeps its name and their copies.
	operationCount     int
	copiesOfEndedJoins uint32
}

// progressReporter remembers what one leader has reported. A new leader starts afresh, and may repeat an obstacle.
type progressReporter struct {
	lastPoll  time.Time
	bySubject map[string]*reportedProgress
}

// automaticMovesKey is the subject of the moves without an operation.
const automaticMovesKey = "moves"

// automaticMoveNames names the moves without an operation by their most urgent reason.
var automaticMoveNames = map[ring.Reason]string{
	ring.ReasonRepair: "moves for missing copies", ring.ReasonDrain: "moves off nodes that drain or lack space",
	ring.ReasonSpread: "moves to other zones or machines", ring.ReasonBalance: "moves for balance",
}

// recordProgressEvents stores the events that are due.
func (l *leader) recordProgressEvents(now time.Time) error {
	t := l.mapFeed.table()
	if !t.Formed() || now.Sub(l.progressReporter.lastPoll) < progressPollInterval || l.planner.Targets() == nil {
		return nil
	}
	due := l.progressReporter.pendingEvents(changesInProgress(l.remainingWork(now)), now)
	if len(due) == 0 {
		return nil
	}
	_, err := l.propose("note_events", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_NoteEvents{
		NoteEvents: &kringv1.NoteEventsCommand{Events: due},
	}})
	return err
}

// changesInProgress returns the present changes by their subject.
func changesInProgress(l *plan.Remaining) map[string]changeProgress {
	all := map[string]changeProgress{}
	var joiners []string
	for _, op := range l.Control.Open {
		p, subject := l.Progress(op), state.IDText(op.GetId())
		c := changeProgress{name: state.Describe(op), operationID: op.GetId(), node: op.GetNodeId()}
		if op.GetKind() == state.OpJoin {
			if slices.ContainsFunc(l.Control.Open, func(o *kringv1.Operation) bool { return o.GetOtherNodeId() == op.GetNodeId() }) {
				continue // the replacement has the same moves
			}
			subject, joiners = "joins", append(joiners, op.GetNodeId())
			if len(joiners) > 1 {
				c = all[subject]
				c.name, c.node = "join of "+abbreviateNodes(joiners), ""
			}
		}
		c.operationCount++
		c.copiesLeft, c.copiesTotal = c.copiesLeft+p.GetCopiesLeft(), c.copiesTotal+p.GetOperation().GetCopiesTotal()
		if !l.Control.Rebalance.GetPaused() { // the pause has its own event
			c.obstacle = cmp.Or(c.obstacle, p.GetOperation().GetMessage())
		}
		all[subject] = c
	}
	if len(all) > 0 {
		return all
	}
	c, reason := changeProgress{}, ring.ReasonBalance
	for i := range l.Moves {
		m := &l.Moves[i]
		held := m.Reason == ring.ReasonBalance && !m.UnderWay && l.Control.Rebalance.GetBalancePaused()
		if !held && !m.To.IsZero() && l.View[m.To.Node].Health == plan.Healthy {
			c.copiesLeft, reason = c.copiesLeft+1, min(reason, m.Reason)
		}
	}
	c.name = automaticMoveNames[reason]
	if c.copiesLeft > 0 {
		all[automaticMovesKey] = c
	}
	return all
}

func abbreviateNodes(nodes []string) string {
	if len(nodes) > maxNodesPerEvent {
		return fmt.Sprintf("%s and %d more", strings.Join(nodes[:maxNodesPerEvent-1], ", "), len(nodes)-maxNodesPerEvent+1)
	}
	return strings.Join(nodes, ", ")
}

// pendingEvents returns the events that are due.
func (r *progressReporter) pendingEvents(changes map[string]changeProgress, now time.Time) (due []*kringv1.Event) {
	before := r.bySubject
	r.lastPoll, r.bySubject = now, make(map[string]*reportedProgress, len(changes))
	if reported := before[automaticMovesKey]; reported != nil && reported.startReported && len(changes) == 0 {
		due = append(due, &kringv1.Event{Type: kringv1.Event_TYPE_REBALANCE, Text: reported.name + ": ended"})
	}
	for subject, c := range changes {
		reported := before[subject]
		if reported == nil {
			reported = &reportedProgress{name: c.name, lastReport: now, startReported: subject != automaticMovesKey}
		}
		r.bySubject[subject] = reported
		text := reported.nextEventText(&c, now)
		if text == "" {
			continue
		}
		e := &kringv1.Event{Type: kringv1.Event_TYPE_OPERATION, OperationId: c.operationID, NodeId: c.node, Text: reported.name + ": " + text}
		if subject == automaticMovesKey {
			e.Type = kringv1.Event_TYPE_REBALANCE
		}
		due = append(due, e)
	}
	slices.SortStableFunc(due, func(a, b *kringv1.Event) int { return cmp.Compare(a.GetOperationId(), b.GetOperationId()) })
	return due
}

// nextEventText returns what is new about c, or "".
func (p *reportedProgress) nextEventText(c *changeProgress, now time.Time) string {
	switch {
	case c.operationCount > p.operationCount:
		p.name = c.name
	case c.operationCount < p.operationCount:
		p.copiesOfEndedJoins = p.copiesTotal - min(p.copiesTotal, c.copiesTotal)
	}
	p.operationCount, p.copiesTotal = c.operationCount, cmp.Or(p.copiesOfEndedJoins+c.copiesTotal, max(p.copiesTotal, c.copiesLeft))
	if !p.startReported {
		if now.Sub(p.lastReport) < automaticMovesEventDelay {
			return ""
		}
		p.startReported = true
		return "began, " + copiesText(p.copiesTotal) + " to move"
	}
	if c.obstacle != p.obstacle {
		p.obstacle, p.obstacleSince = c.obstacle, now
	}
	if p.obstacle != "" && !p.obstacleSince.IsZero() && now.Sub(p.obstacleSince) >= obstacleEventDelay && p.obstacleEvents < maxObstacleEvents {
		p.obstacleSince = time.Time{}
		p.obstacleEvents++
		return p.obstacle
	}
	moved := p.copiesTotal - min(p.copiesTotal, c.copiesLeft)
	parts := progressMilestones * moved / max(p.copiesTotal, 1)
	if parts <= p.milestones || c.copiesLeft == 0 || now.Sub(p.lastReport) < minProgressEventInterval {
		return ""
	}
	p.milestones, p.lastReport = parts, now
	return fmt.Sprintf("%d of %s moved", moved, copiesText(p.copiesTotal))
}

func copiesText(n uint32) string {
	if n == 1 {
		return "1 copy"
	}
	return fmt.Sprintf("%d copies", n)
}
