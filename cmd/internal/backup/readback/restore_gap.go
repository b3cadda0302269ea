package readback

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Gap is a time before --at for which the target has no moment, and in which keys may have changed.
type Gap struct {
	From time.Time `json:"from"` // the moment of the restore
	To   time.Time `json:"to"`
}

func (g *Gap) String() string {
	return fmt.Sprintf("the target has no moment between %s and %s (%s), so any writes of that time are missing",
		archive.FormatMoment(g.From), archive.FormatMoment(g.To), g.To.Sub(g.From).Round(time.Second))
}

// checkGap warns if the point lies long before At, unless the keys provably had the same state at both times. It
// refuses to overwrite with such a point, whose values may be older than both those of At and the present ones.
func (r *restoreRun) checkGap(ctx context.Context) error {
	if r.NoKeys || r.At.Sub(r.dataMoment()) <= archive.MaxMomentSpacing {
		return nil
	}
	exact := r.point.CutMoment()
	if r.sourceMillis == 0 { // the logs of a standby say nothing about the writes of its source
		if idle, err := r.provablyIdle(ctx); err != nil || idle {
			return err
		}
		exact = r.point.Moment
	}
	r.gap = &Gap{From: r.dataMoment(), To: r.At.UTC()}
	switch {
	case r.FailOnGap && r.sourceMillis != 0:
		return fmt.Errorf("%s. To accept that, omit --fail-on-gap", r.gap)
	case r.FailOnGap, r.Overwrite && !r.At.Equal(exact):
		return fmt.Errorf("%s. To accept that, give --at %s", r.gap, archive.FormatMoment(exact))
	}
	r.Notify("warning: " + r.gap.String())
	return nil
}

// provablyIdle reports whether the logs have stayed at the point's positions until after At. The next backup can prove that.
// So can the cluster itself, which matters because an idle continuous backup writes a segment only every few minutes.
func (r *restoreRun) provablyIdle(ctx context.Context) (bool, error) {
	cut, err := r.catalog.CutOf(ctx, r.point, r.manifest)
	if err != nil {
		return false, ignoreDamage(err) // the restore reports it with the last good moment
	}
	positions := cut.Positions
	takenAfter := func(b *archive.Summary) bool { return b.Manifest != nil && !b.Misdated && b.Moment.After(r.At) }
	if i := slices.IndexFunc(r.catalog.Backups, takenAfter); i >= 0 {
		next := r.catalog.Backups[i].Manifest
		return next.Cluster == r.manifest.Cluster && next.OrderTime().After(r.manifest.OrderTime()) && slices.EqualFunc(positions, next.Partitions, func(p, q archive.Position) bool {
			return p.UnchangedAt(&kringv1.BackupPosition{Seq: q.Seq, Epoch: q.Epoch, Run: q.DecodedMark().GetRun()})
		}), nil
	}
	if r.clusterID != r.manifest.Cluster {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, archive.CoordinatorTimeout)
	defer cancel()
	now, err := r.cluster.Positions(ctx, false)
	if err != nil {
		r.Notify(fmt.Sprintf("cannot ask the cluster whether keys have changed after %s: %v", archive.FormatMoment(r.point.Moment), err))
		return false, nil
	}
	return slices.EqualFunc(positions, now.GetPartitions(), func(p archive.Position, at *kringv1.BackupPosition) bool { return p.UnchangedAt(at) }), nil
}

func ignoreDamage(err error) error {
	if errors.Is(err, archive.ErrDamaged) {
		return nil
	}
	return err
}
