package coordinator

import (
	"time"

	"github.com/kringdb/kring/coordinator/plan"
	"github.com/kringdb/kring/ring"
)

// planMoves takes the next steps of the plan: it proposes changes and requests handovers.
func (l *leader) planMoves(now time.Time) error {
	t := l.mapFeed.table()
	v := l.beats.view(t, l.gossipsNow(), now)
	if !t.Formed() || v == nil {
		return nil
	}
	control := l.machine.control()
	held, _ := control.Paused()
	in := &plan.Input{
		Table: t, View: v, Preferred: l.preferredOf(t),
		Out:       outOf(t, v, l.machine.memberTimes(), l.machine.sidelining(), l.cfg.OutAfter, l.beats.wall(t, now)),
		Rebalance: control.Rebalance, Held: held, Bytes: l.beats.copyBytes(t),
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

// copyBytes returns a function that estimates the size of one copy of a partition. It is the mean size on the primary's
// node, or the mean of all nodes if that node has reported none.
func (h *heartbeats) copyBytes(t *ring.Table) func(ring.PartitionID) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	means, bytes, copies := map[ring.NodeID]uint64{}, uint64(0), uint64(0)
	for i := range t.Members {
		l := h.nodes[t.Members[i].Node].load
		held := uint64(l.GetPartitionsHeld())
		if held == 0 {
			continue
		}
		data := l.GetBytesOnDisk() - min(l.GetBytesOnDisk(), l.GetLogBytes())
		means[t.Members[i].Node] = data / held
		bytes, copies = bytes+data, copies+held
	}
	return func(id ring.PartitionID) uint64 {
		if mean, ok := means[t.Partitions[id].Primary.Node]; ok {
			return mean
		}
		return bytes / max(copies, 1)
	}
}
