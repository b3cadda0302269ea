package coordinator

import (
	"slices"
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Whether a node runs and whether it should leave are two facts, but a member has one state, and a draining member keeps it when it
// fails. So the leader stores the failure and the return of a draining node as events, and
// downSince joins both sources. Answers, metrics and events all show its result.

// downSince returns the members that are down, and since when, in Unix milliseconds. v is nil unless this coordinator leads.
func downSince(s *state.State, v plan.View, now time.Time) map[ring.NodeID]int64 {
	down, recorded := map[ring.NodeID]int64{}, downSinceFromEvents(s)
	for i := range s.Table.Members {
		m := &s.Table.Members[i]
		c, inView := v[m.Node]
		switch since, was := recorded[m.Node]; {
		case m.State == ring.MemberDown:
			down[m.Node] = s.MemberSince[m.Node]
		case m.State != ring.MemberDraining, inView && c.Health == plan.Healthy:
		case was: // it stays down while a new leader only suspects it
			down[m.Node] = since
		case c.Health == plan.Failed:
			down[m.Node] = now.Add(-c.Silence).UnixMilli()
		}
	}
	return down
}

func anyDraining(t *ring.Table) bool {
	return slices.ContainsFunc(t.Members, func(m ring.Member) bool { return m.State == ring.MemberDraining })
}

// downSinceFromEvents returns the nodes whose last event says that they are down, with its time. It is empty unless a node drains.
func downSinceFromEvents(s *state.State) map[ring.NodeID]int64 {
	if !anyDraining(s.Table) {
		return nil
	}
	recorded := map[ring.NodeID]int64{}
	for _, e := range s.Events {
		switch id := ring.NodeID(e.GetNodeId()); e.GetType() {
		case kringv1.Event_TYPE_NODE_DOWN:
			recorded[id] = e.GetUnixMillis()
		case kringv1.Event_TYPE_NODE_UP, kringv1.Event_TYPE_NODE_JOINED, kringv1.Event_TYPE_NODE_REPLACED:
			delete(recorded, id)
			if id == "" { // many nodes share the event
				clear(recorded)
			}
		default:
		}
	}
	return recorded
}

// drainingNodeEvents returns an event for each draining node that has failed or returned since its last one.
func drainingNodeEvents(s *state.State, v plan.View, now time.Time) (due []*kringv1.Event) {
	down, recorded := downSince(s, v, now), downSinceFromEvents(s)
	for i := range s.Table.Members {
		m := &s.Table.Members[i]
		_, is := down[m.Node]
		if _, was := recorded[m.Node]; m.State != ring.MemberDraining || is == was || len(due) == state.MaxNamedInEvents {
			continue
		}
		e := &kringv1.Event{Type: kringv1.Event_TYPE_NODE_UP, NodeId: string(m.Node), Text: string(m.Node) + " is up again"}
		if is {
			e.Type, e.Text = kringv1.Event_TYPE_NODE_DOWN, string(m.Node)+" is down"
		}
		due = append(due, e)
	}
	return due
}

// recordDrainingNodeEvents stores the events of drainingNodeEvents.
func (l *leader) recordDrainingNodeEvents(now time.Time) error {
	if !anyDraining(l.mapFeed.table()) || now.Sub(l.lastDrainingCheck) < concernsInterval {
		return nil
	}
	l.lastDrainingCheck = now
	s := l.fsm.cloneState()
	v := l.heartbeats.healthView(s.Table, l.gossipLiveness(), now)
	due := drainingNodeEvents(s, v, now)
	if len(due) == 0 {
		return nil
	}
	for _, e := range due {
		l.cfg.Logger.Info("a draining member changed its state", "node", e.GetNodeId(), "down", e.GetType() == kringv1.Event_TYPE_NODE_DOWN,
			"why", v[ring.NodeID(e.GetNodeId())].Why)
	}
	_, err := l.propose("note_events", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_NoteEvents{
		NoteEvents: &kringv1.NoteEventsCommand{Events: due},
	}})
	return err
}

// tableForMetrics returns the members of c's partition map, with the state down for each node that is down. It is only for metrics.
func tableForMetrics(c *Coordinator, now time.Time) *ring.Table {
	if t := c.mapFeed.table(); !anyDraining(t) || !c.started.Load() {
		return t
	}
	s := c.fsm.cloneState()
	down, shown := downSince(s, c.heartbeats.healthView(s.Table, c.gossipLiveness(), now), now), *s.Table
	shown.Members = slices.Clone(shown.Members)
	for i := range shown.Members {
		if _, is := down[shown.Members[i].Node]; is {
			shown.Members[i].State = ring.MemberDown
		}
	}
	return &shown
}
