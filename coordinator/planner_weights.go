package coordinator

import (
	"time"

	"github.com/kringdb/kring/coordinator/internal/weigh"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// weighPartitions takes a sample of the partitions' load and bytes if one is due. If they differ from the weights for long, it decides
// new weights. While moves or the balance are paused, the weights stay, so that no primary moves for them either.
func (l *leader) weighPartitions(now time.Time) error {
	t := l.mapFeed.table()
	if !t.Formed() {
		return nil
	}
	sample := l.copySizes.takeSample(t, now)
	if sample == nil {
		return nil
	}
	control := l.fsm.operatorControl()
	next := l.weigher.Observe(t, control.Weights, sample, l.heartbeats.clusterTime(t, now))
	if next == nil || control.Rebalance.GetPaused() || control.Rebalance.GetBalancePaused() {
		return nil
	}
	why := weigh.Explain(next, weigh.Balance(t, control.Weights, sample, l.planner.Targets()), sample)
	if _, err := l.propose("note_events", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_NoteEvents{
		NoteEvents: &kringv1.NoteEventsCommand{Events: why},
	}}); err != nil {
		return err
	}
	_, err := l.propose("set_weights", state.SetWeights(next))
	return err
}
