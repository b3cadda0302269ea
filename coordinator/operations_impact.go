package coordinator

import (
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// recordImpact adds the newest requests of clients to the operations, and replicates the figures that are due.
func (l *leader) recordImpact(now time.Time) error {
	t := l.mapFeed.table()
	if !l.impact.Advance(l.fsm.operations(), l.moves.ReportGap(now), now, l.heartbeats.clusterTime(t, now)) {
		return nil
	}
	return l.impact.Store(now, func(cmd *kringv1.RecordImpactCommand) error {
		_, err := l.propose("record_impact", &kringv1.CoordinatorCommand{
			Command: &kringv1.CoordinatorCommand_RecordImpact{RecordImpact: cmd},
		})
		return err
	})
}
