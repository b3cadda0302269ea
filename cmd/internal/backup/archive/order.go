package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// Backups have a total order, because only one run at a time may write a manifest. Segments have one within their
// chain. But a plain backup does not stop a continuous backup, and clocks can jump, so only the positions of the logs
// show whether a segment precedes a backup.

// ErrAmbiguous means that a target has two moments, either of which may be the requested one.
var ErrAmbiguous = errors.New("give the exact moment of one in --at")

// Compare orders a point of a chain and a backup that was taken after the chain's own. The result is negative if the
// backup has the newer keys, positive if the point has them, and 0 if no log has advanced between them. It returns
// ErrAmbiguous if they belong to different histories, and nothing shows which one came later.
//
// If damage hides the positions, the dates decide. A restore of the damaged side then fails.
func (c *Catalog) Compare(ctx context.Context, p RestorePoint, b *Summary) (int, error) {
	base, byDate := p.Chain.Base, p.Moment.Compare(b.Moment)
	switch {
	case p.Moment.Equal(base.Moment): // the point is the chain's backup
		return -1, nil
	case b.Manifest == nil:
		return byDate, nil
	case b.Cluster != base.Cluster || len(b.Manifest.Partitions) != len(base.Manifest.Partitions):
		return -1, nil
	}
	cut, err := c.CutOf(ctx, p, base.Manifest)
	if errors.Is(err, ErrDamaged) || errors.Is(err, target.ErrArchived) {
		return byDate, nil
	}
	if err != nil {
		return 0, err
	}
	var ahead, behind, sharesProcess bool
	for i, own := range cut.Positions {
		other := &b.Manifest.Partitions[i]
		run := own.DecodedMark().GetRun()
		ahead = ahead || own.Seq > other.Seq
		behind = behind || own.Seq < other.Seq
		sharesProcess = sharesProcess || run != 0 && run == other.DecodedMark().GetRun()
	}
	// A rollback of disks also puts a later backup behind the point. Older releases did not record that.
	noRollback := sharesProcess || b.Moment.Sub(p.Moment) <= MaxMomentSpacing
	switch {
	case !ahead && !behind:
		return 0, nil
	case !ahead || c.hasLossBetween(p, b):
		return -1, nil
	case !behind && noRollback:
		return 1, nil
	}
	return 0, fmt.Errorf("the logs of the continuous backup at %s and of the backup of %s do not continue each other, "+
		"so either may be the newer one: %w", FormatMoment(p.Moment), FormatMoment(b.Moment), ErrAmbiguous)
}

// hasLossBetween reports whether the cluster has lost writes after a point and before a backup.
func (c *Catalog) hasLossBetween(p RestorePoint, b *Summary) bool {
	followsPoint := func(l Loss) bool { return !l.Before.Before(p.Moment) }
	for _, info := range c.Backups[slices.Index(c.Backups, p.Chain.Base)+1 : slices.Index(c.Backups, b)+1] {
		if info.Manifest != nil && slices.ContainsFunc(info.Manifest.Losses, followsPoint) {
			return true
		}
	}
	return c.Listing.ReleasedSince(p.Moment) // no manifest records a loss that was released before the next backup
}
