package coordinator

import (
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/internal/weigh"
)

// planMoves takes the next steps of the plan: it proposes changes and requests handovers.
func (l *leader) planMoves(now time.Time) error {
	control, t := l.fsm.controlAndTable()
	v := l.heartbeats.healthView(t, l.gossipLiveness(), now)
	if !t.Formed() || v == nil {
		return nil
	}
	if l.rollbackDetector.Result().RolledBack() { // an old map may name too few copies, or the wrong ones
		return nil
	}
	in := &plan.Input{
		Table: t, View: v, Preferred: l.preferredOwners(t),
		Out:       nodesToReplace(t, v, l.fsm.memberStateTimes(), l.fsm.sidelining(), l.cfg.OutAfter, l.heartbeats.clusterTime(t, now)),
		Rebalance: weigh.EffectiveLimits(control.Rebalance, control.Open), Held: plan.Held(&control, v), Bytes: l.copySizes.estimator(l.heartbeats.meanCopyOnDisk), Measured: l.copySizes.measuredSizes(),
		Weights: weigh.ForPlan(control.Weights, l.heartbeats.clusterTime(t, now)), HasClients: l.moves.HasClients(),
		Intents: control.Intents, Growing: plan.Growing(control.Open),
		SizesAreGuessed: l.copySizes.lastSample() == nil,
	}
	took, err := l.planner.Refresh(in, time.Now)
	if err != nil {
		return err
	}
	changes, leads, counts := l.planner.Steps()
	l.moves.SetFutureFollowers(l.planner.FutureFollowers())
	if took > 0 {
		l.cfg.Logger.Debug("planned where copies go", "took", took, "under_way", counts.UnderWay, "to_come", counts.Begun+counts.Waiting,
			"held", counts.Held)
	}
	if counts.UnderWay+counts.Begun+counts.Waiting+counts.Held > 0 || counts.Cramped {
		l.copySizes.maybeStartFullSurvey(surveyInterval, now)
	}
	l.metrics.recordMoves(counts)
	l.metrics.handovers.Add(float64(l.handovers.RemoveFinished(t, now)))
	l.handovers.Ask(t, leads, counts.Ill == 0, now)
	if len(changes) == 0 || counts.Ill == 0 && now.Sub(l.lastPlanProposal) < l.moves.GatherFor() {
		return nil // the next round follows soon
	}
	l.lastPlanProposal = now
	r, err := l.proposeChanges(sourcePlanner, changes)
	for i := range r.Changes {
		if p := &r.Changes[i].Partition; r.Changes[i].Err == nil {
			l.metrics.movesStarted.Add(float64(len(plan.Without(p.Joining, t.Partitions[p.ID].Joining...))))
		}
	}
	return err
}
