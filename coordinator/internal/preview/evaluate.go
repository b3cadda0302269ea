package preview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kringdb/kring/coordinator/internal/health"
	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// evaluate follows the plan to its end, and compares that with the required operations.
//
// A node that is down holds up some moves, but only until it is out. If they are done then, that is the outcome, with
// a warning.
func (r *dryRun) evaluate(in *plan.Input) (*plan.Outcome, *kringv1.Verdict, error) {
	outcome, verdict, err := r.simulatePlan(in)
	if err != nil || verdict.GetObstacle() == "" {
		return outcome, verdict, err
	}
	later, down := *in, []string(nil)
	later.Out = map[ring.NodeID]bool{}
	maps.Copy(later.Out, in.Out)
	for i := range in.Table.Members {
		if m := &in.Table.Members[i]; in.View[m.Node].Health == plan.Failed && m.State != ring.MemberDraining && !in.Out[m.Node] {
			later.Out[m.Node], down = true, append(down, string(m.Node))
		}
	}
	if len(down) == 0 {
		return outcome, verdict, nil
	}
	without, second, err := r.simulatePlan(&later)
	if err != nil || second.GetObstacle() != "" {
		return outcome, verdict, err
	}
	second.Warnings = slices.Insert(second.Warnings, 0, fmt.Sprintf("the change waits for nodes that are down (%s): the figures "+
		"assume that they do not return, and that their copies are re-replicated after --out-after", strings.Join(down, ", ")))
	return without, second, nil
}

func (r *dryRun) simulatePlan(in *plan.Input) (*plan.Outcome, *kringv1.Verdict, error) {
	outcome, err := plan.ToEnd(in)
	if err != nil {
		return nil, nil, kverr.Newf(kverr.Internal, "plan: %v", err)
	}
	verdict := &kringv1.Verdict{Warnings: failureDomainWarnings(r.tableBefore, outcome.End.Table)}
	for _, aim := range r.requiredOps {
		verdict.Obstacle = outcome.Obstacle(aim)
		if verdict.Obstacle == "" {
			continue
		}
		if aim != r.op {
			verdict.Obstacle = state.Describe(aim) + ": " + verdict.Obstacle
		}
		return outcome, verdict, nil
	}
	for _, op := range r.otherOps {
		if obstacle := outcome.Obstacle(op); obstacle != "" {
			verdict.Warnings = append(verdict.Warnings, state.Describe(op)+" would still wait: "+obstacle)
		}
	}
	if lowOnDisk := outcome.End.Cramped(); len(lowOnDisk) > 0 {
		verdict.Warnings = append(verdict.Warnings, fmt.Sprintf("the disk of %s has no room for its whole share", lowOnDisk[0]))
	}
	return outcome, verdict, nil
}

// failureDomainWarnings returns a warning for each machine and zone whose failure would stop partitions after the change.
func failureDomainWarnings(before, after *ring.Table) (warnings []string) {
	now := health.Exposures(before, 1)
	for _, e := range health.Exposures(after, 1) {
		today := "none"
		if at := slices.IndexFunc(now, func(o health.Exposure) bool { return o.Kind == e.Kind && o.Name == e.Name }); at >= 0 {
			today = fmt.Sprint(now[at].Partitions)
		}
		warnings = append(warnings, fmt.Sprintf("a failure of %s %s would then stop %d of %d partitions (now: %s)", e.Kind, e.Name, e.Partitions,
			len(after.Partitions), today))
	}
	return warnings
}
