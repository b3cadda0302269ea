package preview

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// A group that loses a node and becomes too small is dissolved, and the copies of its other nodes move too. So the choice of the
// nodes that leave matters: a whole group, or nodes that their group can spare, move only their own copies.

const (
	// minAlternativeGain is the factor from which another choice is worth a note.
	minAlternativeGain = 1.15
	// maxAlternatives bounds the plans that one dry run adds.
	maxAlternatives = 3
)

// suggestAlternative returns a note if as many other nodes of the same zones could leave with far fewer moves, or "". before is the state
// without the operation, and moved the number of copies that the operation moves.
func (c *Cluster) suggestAlternative(before *state.State, op *kringv1.Operation, moved int) string {
	t, leaving := before.Table, state.Subjects(op)
	if t.Settings.GroupSize == 0 || op.GetKind() != state.OpDrain && op.GetKind() != state.OpRemove {
		return ""
	}
	least := 0
	for _, id := range leaving {
		if c.Input.View[ring.NodeID(id)].Health == plan.Failed {
			return "" // the operator has no choice
		}
		least += before.CopiesOf(ring.NodeID(id))
	}
	if float64(moved) < minAlternativeGain*float64(least) {
		return ""
	}
	for _, others := range alternativeNodeSets(t, leaving) {
		other := *c
		other.State = before.Clone()
		tried, err := other.startOperation(&kringv1.Operation{Kind: op.GetKind(), NodeIds: others}, "")
		if err != nil {
			continue // the cluster would refuse that choice
		}
		whole, verdict, err := tried.evaluate(other.planInput())
		if err != nil || verdict.GetObstacle() != "" {
			continue
		}
		if copies, _ := countNewCopies(whole.Moves); float64(moved) >= minAlternativeGain*float64(copies) {
			return fmt.Sprintf("this choice dissolves groups, so %d copies of other nodes move too; with %s instead, only %d copies would move in all",
				moved-least, strings.Join(others, " "), copies)
		}
	}
	return fmt.Sprintf("this change dissolves groups, so %d copies of other nodes move too; if a whole group leaves, only its own copies move", moved-least)
}

// alternativeNodeSets returns other sets of nodes, with one of the same zone for each node that leaves. Each set lies in as few groups as possible.
// It begins with a group that it empties, or else with one of the largest.
func alternativeNodeSets(t *ring.Table, leaving []string) (sets [][]string) {
	byGroup := map[uint32][]*ring.Member{}
	for i := range t.Members {
		if m := &t.Members[i]; m.Group != 0 && m.State == ring.MemberUp {
			byGroup[m.Group] = append(byGroup[m.Group], m)
		}
	}
	var groups [][]*ring.Member
	for _, members := range byGroup {
		groups = append(groups, members)
	}
	leftOver := func(group []*ring.Member) int { return min(len(leaving)%len(group), 1) }
	slices.SortFunc(groups, func(a, b []*ring.Member) int {
		return cmp.Or(leftOver(a)-leftOver(b), len(b)-len(a), cmp.Compare(a[0].Group, b[0].Group))
	})
	for first := 0; first < len(groups) && len(sets) < maxAlternatives; first++ {
		pool := slices.Concat(slices.Concat(groups[first:], groups[:first])...)
		var set []string
		for _, id := range leaving {
			zone := zoneOf(t.Member(ring.NodeID(id)))
			if at := slices.IndexFunc(pool, func(m *ring.Member) bool { return zoneOf(m) == zone }); at >= 0 {
				set, pool = append(set, string(pool[at].Node)), slices.Delete(pool, at, at+1)
			}
		}
		slices.Sort(set)
		if len(set) == len(leaving) && !slices.Equal(set, slices.Sorted(slices.Values(leaving))) {
			sets = append(sets, set)
		}
	}
	return sets
}

func zoneOf(m *ring.Member) string {
	zone, _ := ring.SplitZone(m.Zone)
	return zone
}

// countNewCopies counts the moves that give a node a copy, and their bytes.
func countNewCopies(moves []plan.Move) (copies int, bytes uint64) {
	for i := range moves {
		if !moves[i].To.IsZero() {
			copies, bytes = copies+1, bytes+moves[i].Bytes
		}
	}
	return copies, bytes
}
