package state

import (
	"maps"
	"slices"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// Leaving marks a coordinator that has left or must leave. It leaves once the coordinator After votes. If After is
// empty, it leaves permanently. Raft's configuration determines the voters. The state keeps Leaving so that a new
// leader continues the change, and so that IDs are never reused. The directory of a removed coordinator lacks later
// decisions, so it must not return under the old ID.
type Leaving struct{ After string }

func (s *State) changeCoordinator(c *kringv1.ChangeCoordinatorCommand) error {
	id, after := c.GetId(), c.GetAfter()
	if id == "" || id == after {
		return kverr.New(kverr.BadRequest, "name a coordinator, and another one that takes its place")
	}
	event := &kringv1.Event{Type: kringv1.Event_TYPE_COORDINATOR}
	switch c.GetKind() {
	case kringv1.ChangeCoordinatorCommand_KIND_VOTES:
		event.Text = "coordinator " + id + " votes"
	case kringv1.ChangeCoordinatorCommand_KIND_LEAVES:
		old, known := s.Leaving[id]
		if known && (old.After == "" || old.After == after) {
			return nil
		}
		s.Leaving[id] = Leaving{after}
		event.Text = "coordinator " + id + " leaves"
		if after != "" {
			event.Text += " when " + after + " votes"
		} else {
			s.cancelCoordinatorReplacementsBy(id)
		}
	default:
		return kverr.Newf(kverr.BadRequest, "no change of a coordinator has number %d", c.GetKind())
	}
	s.recordEvent(event)
	return nil
}

// cancelCoordinatorReplacementsBy cancels the departure of coordinators that were to leave once id votes, because id never will.
func (s *State) cancelCoordinatorReplacementsBy(id string) {
	maps.DeleteFunc(s.Leaving, func(_ string, l Leaving) bool { return l.After == id })
}

// Gone returns the IDs of the coordinators that have left permanently or are about to, sorted.
func (s *State) Gone() []string {
	var out []string
	for _, id := range slices.Sorted(maps.Keys(s.Leaving)) {
		if s.Leaving[id].After == "" {
			out = append(out, id)
		}
	}
	return out
}

func encodeLeavingCoordinators(m map[string]Leaving) []*kringv1.CoordinatorSnapshot_LeavingCoordinator {
	out := make([]*kringv1.CoordinatorSnapshot_LeavingCoordinator, 0, len(m))
	for _, id := range slices.Sorted(maps.Keys(m)) {
		out = append(out, &kringv1.CoordinatorSnapshot_LeavingCoordinator{Id: id, After: m[id].After})
	}
	return out
}

func decodeLeavingCoordinators(in []*kringv1.CoordinatorSnapshot_LeavingCoordinator) map[string]Leaving {
	out := make(map[string]Leaving, len(in))
	for _, l := range in {
		out[l.GetId()] = Leaving{l.GetAfter()}
	}
	return out
}
