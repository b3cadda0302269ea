package preview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/machine"
	"github.com/kringdb/kring/ring"
)

const maxAddedNotes, maxGroupNotes = 8, 16

// notes tells operators what the figures do not show.
func (c *Cluster) notes(t *dryRun, outcome *plan.Outcome) []string {
	var notes []string
	add := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
	op := t.op
	for _, id := range state.Subjects(op) {
		m := c.State.Table.Member(ring.NodeID(id))
		switch op.GetKind() {
		case state.OpDrain:
			add("%s moves its copies to other nodes and remains a member", id)
		case state.OpUndrain:
			add("%s receives its share again", id)
		case state.OpRemove:
			add("%s is removed once it has no copies; the cluster then refuses its data directory", id)
		case state.OpReplace:
			notes = append(notes, c.replacementNotes(t)...)
		case state.OpWeight:
			add("the weight of %s changes from %d to %d", id, op.GetWeightBefore(), m.Weight)
		case state.OpZone:
			add("the zone of %s changes from %s to %s", id, plan.ZoneText(op.GetZoneBefore()), plan.ZoneText(m.Zone))
			_, was := ring.SplitZone(op.GetZoneBefore())
			if _, is := ring.SplitZone(m.Zone); was != "" && is == "" {
				add("%s loses its machine: write the zone as %s, or first run 'kring level raise'", id, ring.JoinZone(m.Zone, was))
			}
		}
		if state.Leaves(op) && c.Input.View[m.Node].Health == plan.Failed {
			add("%s is down: its copies are re-replicated from the others", id)
		}
	}
	if op.GetKind() == state.OpReplication {
		add("each partition has %d copies instead of %d, and serves with %d in sync", op.GetReplicas(), op.GetReplicasBefore(), op.GetMinInSync())
	}
	if op.GetKind() == state.OpGroups {
		notes = append(notes, groupNotes(outcome.End.Table)...)
	}
	for _, m := range t.addedNodes[:min(len(t.addedNodes), maxAddedNotes)] {
		add("%s does not exist yet: the preview assumes the weight %d, the zone %s, and enough disk space", m.Node,
			c.State.Table.Member(m.Node).Weight, plan.ZoneText(m.Zone))
	}
	if c.State.Control().Rebalance.GetPaused() {
		add("transfers are paused: none starts before kring rebalance resume")
	}
	if len(outcome.Moves) > maxListedMoves {
		add("of %d moves the first %d are listed", len(outcome.Moves), maxListedMoves)
	}
	return notes
}

// groupNotes lists the groups of the final partition map.
func groupNotes(t *ring.Table) (notes []string) {
	groups := map[uint32][]string{}
	for i, group := range ring.Groups(machine.Resolve(t)) {
		if group != 0 {
			groups[group] = append(groups[group], string(t.Members[i].Node))
		}
	}
	switch len(groups) {
	case 0:
		return []string{"the copies stay where they are; later joins and repairs spread them over all nodes"}
	case 1:
		return []string{"all nodes form one group, so nothing changes yet: a second group needs more nodes, in all zones"}
	}
	for _, group := range slices.Sorted(maps.Keys(groups))[:min(len(groups), maxGroupNotes)] {
		notes = append(notes, fmt.Sprintf("group %d of %d: %s", group, len(groups), strings.Join(groups[group], ", ")))
	}
	return notes
}

// replacementNotes describes a replacement.
func (c *Cluster) replacementNotes(t *dryRun) []string {
	old, successor := c.State.Table.Member(ring.NodeID(t.op.GetNodeId())), c.State.Table.Member(ring.NodeID(t.op.GetOtherNodeId()))
	notes := []string{fmt.Sprintf("%s receives the copies of %s; then %s is removed, and the cluster refuses its data directory", successor.Node,
		old.Node, old.Node)}
	switch {
	case t.op.GetInheritedWeight() != 0:
		notes = append(notes, fmt.Sprintf("%s inherits the weight %d", successor.Node, successor.Weight))
	case successor.Weight != old.Weight:
		notes = append(notes, fmt.Sprintf("%s keeps its weight %d, and %s has %d: the shares of all nodes change", successor.Node, successor.Weight,
			old.Node, old.Weight))
	}
	if held := c.State.CopiesOf(successor.Node); held > 0 {
		notes = append(notes, fmt.Sprintf("%s has %d copies already, so other nodes also receive copies of %s", successor.Node, held, old.Node))
	}
	return notes
}
