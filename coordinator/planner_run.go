package coordinator

import (
	"time"

	"github.com/kringdb/kring/coordinator/internal/weigh"
	"github.com/kringdb/kring/coordinator/plan"
)

// planMoves takes the next steps of the plan: it proposes changes and requests handovers.
func (l *leader) planMoves(now time.Time) error {
	t := l.mapFeed.table()
	v := l.beats.view(t, l.gossipsNow(), now)
	if !t.Formed() || v == nil {
		return nil
	}
	if l.witnesses.Finding().SetBack() { // an old map may name too few copies, or the wrong ones
		return nil
	}
	control := l.machine.control()
	in := &plan.Input{
		Table: t, View: v, Preferred: l.preferredOf(t),
		Out:       outOf(t, v, l.machine.memberTimes(), l.machine.sidelining(), l.cfg.OutAfter, l.beats.wall(t, now)),
		Rebalance: weigh.Limits(control.Rebalance, control.Open), Held: plan.Held(&control, v), Bytes: l.sizes.estimator(l.beats.meanCopyOnDisk), Measured: l.sizes.measured(),
		Weights: weigh.ForPlan(control.Weights, l.beats.wall(t, now)), HasClients: l.moves.HasClients(),
		LightLoad: l.moves.LightLoad(),
	}
	took, err := l.planner.Refresh(in, time.Now)
	if err != nil {
		return err
	}
	changes, leads, counts := l.planner.Steps()
	if took > 0 {
		l.cfg.Logger.Debug("planned where copies go", "took", took, "under_way", counts.UnderWay, "to_come", counts.Begun+counts.Waiting,
			"held", counts.Held)
	}
	if counts.UnderWay+counts.Begun+counts.Waiting+counts.Held > 0 || counts.Cramped {
		l.sizes.begin(surveyEvery, now)
	}
	l.metrics.noteMoves(counts)
	l.metrics.handovers.Add(float64(l.handovers.RemoveFinished(t, now)))
	l.handovers.Ask(t, leads, counts.Ill == 0, now)
	if len(changes) == 0 || counts.Ill == 0 && now.Sub(l.planned) < l.moves.GatherFor() {
		return nil // the next round follows soon
	}
	l.planned = now
	r, err := l.decide(byPlan, changes)
	for i := range r.Changes {
		if p := &r.Changes[i].Partition; r.Changes[i].Err == nil {
			l.metrics.begun.Add(float64(len(plan.Without(p.Joining, t.Partitions[p.ID].Joining...))))
		}
	}
	return err
}
