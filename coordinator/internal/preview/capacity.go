package preview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kringdb/kring/coordinator/internal/capacity"
	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	// minLoadIncrease is the growth of the highest load, in points, from which a change is its cause.
	minLoadIncrease = 3
	// Above busyPercent, the moves of a drain can overload the nodes until it ends.
	busyPercent = 70
)

// addCapacity adds each node's utilization to a plan, and what that means for the change.
func (c *Cluster) addCapacity(out *kringv1.OperationPlan, t *dryRun, now, then *capacity.Forecast) {
	added := make(map[ring.NodeID]int64, len(out.GetNodes()))
	for _, n := range out.GetNodes() {
		added[ring.NodeID(n.GetNodeId())] = int64(n.GetBytes().GetAfter()) - int64(n.GetBytes().GetBefore())
	}
	figuresNow, figuresThen := c.Capacity.Utilizations(now, nil), c.Capacity.Utilizations(then, added)
	for _, n := range out.GetNodes() {
		id := ring.NodeID(n.GetNodeId())
		n.UtilizationBefore, n.UtilizationAfter = figuresNow[id], figuresThen[id]
	}
	warn := func(text string) { out.Verdict.Warnings = append(out.Verdict.Warnings, text) }
	before, after := now.Peak(), then.Peak()
	if after == nil {
		out.Notes = append(out.Notes, "the load of the nodes is not known")
		return
	}
	out.Notes = append(out.Notes, fmt.Sprintf("the busiest node would then need %s (now: %s)",
		capacity.Describe(then.Highest()), capacity.Describe(now.Highest())))
	if n := c.Capacity.UnknownNodes(); n > 0 {
		out.Notes = append(out.Notes, fmt.Sprintf("the load of %s is not known", wording.Plural(n, "node")))
	}
	out.Verdict.Overload = c.overload(t, before, after)
	if out.GetVerdict().GetOverload() != "" {
		warn(out.GetVerdict().GetOverload())
		return
	}
	if c.takesCapacityAway(t) && after.GetPercent() > busyPercent {
		warn("the nodes have little time to spare for the moves, so requests may time out until the change ends")
	}
	if after.GetPercent() > capacity.TargetPercent {
		text := fmt.Sprintf("%s would then need %s", after.GetNodeId(), capacity.Describe(after))
		if more := c.Capacity.NodesToAdd(c.Capacity.Staying(c.State.Table)); more > 0 {
			text += fmt.Sprintf("; to have room for the loss of a node, the cluster would need %s",
				wording.Plural(more, "more node"))
		}
		warn(text)
	}
}

// checkLoad refuses a change whose dry run would report an overload.
func (c *Cluster) checkLoad(t *dryRun, in *plan.Input) error {
	// In a large cluster, following the plan delays the start by seconds. A rough figure rules most changes out.
	if !c.takesCapacityAway(t) || c.Capacity.Balanced(in.Table).Peak().GetPercent() < capacity.OverloadPercent/2 {
		return nil
	}
	outcome, _, err := t.evaluate(in)
	if err != nil {
		return err
	}
	if text := c.overload(t, c.Capacity.Now().Peak(), c.Capacity.After(outcome.End.Table).Peak()); text != "" {
		return kverr.New(kverr.Conflict, text)
	}
	return nil
}

// overload returns why a change is refused unless it is forced, or "". The peaks are those before and after it.
func (c *Cluster) overload(t *dryRun, before, after *kringv1.Bottleneck) string {
	if !c.takesCapacityAway(t) || after.GetPercent() <= capacity.OverloadPercent ||
		after.GetPercent() < before.GetPercent()+minLoadIncrease {
		return ""
	}
	return fmt.Sprintf("the remaining nodes could not carry the present load: %s would need %s (the busiest node now: "+
		"%s); add nodes first, wait for a lower load, or force the change with --force (REST: force=true)",
		after.GetNodeId(), capacity.Describe(after), capacity.Describe(before))
}

// takesCapacityAway reports whether the change drains or removes a node on which the cluster relies. It does not rely
// on one that is down, slow or draining already, or that is still joining.
func (c *Cluster) takesCapacityAway(t *dryRun) bool {
	if t.op.GetKind() != state.OpDrain && t.op.GetKind() != state.OpRemove {
		return false
	}
	return slices.ContainsFunc(state.Subjects(t.op), func(id string) bool {
		m, condition := t.tableBefore.Member(ring.NodeID(id)), c.Input.View[ring.NodeID(id)]
		joins := slices.ContainsFunc(t.openBefore, func(op *kringv1.Operation) bool {
			return op.GetKind() == state.OpJoin && op.GetNodeId() == id
		})
		return m != nil && m.Standing() < ring.StandingAside && condition.Health != plan.Failed && !joins
	})
}

// zoneWarning returns a warning if added nodes leave smaller zones with all their copies, or "".
func zoneWarning(t *dryRun, outcome *plan.Outcome) string {
	if t.op.GetKind() != state.OpRebalance || len(t.addedNodes) == 0 {
		return ""
	}
	end, sizes, grows := outcome.End.Table, map[string]int{}, map[string]bool{}
	for i := range end.Members {
		if m := &end.Members[i]; m.State == ring.MemberUp {
			sizes[zoneOf(m)]++
			grows[zoneOf(m)] = grows[zoneOf(m)] || t.tableBefore.Member(m.Node) == nil
		}
	}
	keptCopies := 0
	for i, before := range outcome.Before {
		if m := end.Member(before.Node); m != nil && !grows[zoneOf(m)] {
			keptCopies += outcome.After[i].Copies - before.Copies
		}
	}
	if sizes[""] > 0 || len(sizes) > int(end.Settings.Replicas) || keptCopies < 0 {
		return "" // copies move between zones
	}
	var relieved, others []string
	smallestGrown := ring.MaxMembers
	for _, zone := range slices.Sorted(maps.Keys(sizes)) {
		if grows[zone] {
			relieved, smallestGrown = append(relieved, zone), min(smallestGrown, sizes[zone])
		}
	}
	for _, zone := range slices.Sorted(maps.Keys(sizes)) {
		if sizes[zone] < smallestGrown {
			others = append(others, zone)
		}
	}
	if len(others) == 0 {
		return ""
	}
	return fmt.Sprintf("a new node relieves only its own zone (%s) of data and writes, because each zone holds all "+
		"the data; to relieve %s too, add %d nodes instead, one in each zone",
		strings.Join(relieved, ", "), strings.Join(others, " and "), len(relieved)+len(others))
}
