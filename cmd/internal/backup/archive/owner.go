package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// OwnerBackup returns the last backup that says whose target this is; nil: there is none.
func (c *Catalog) OwnerBackup() (*Summary, error) {
	for _, info := range slices.Backward(c.Backups) {
		switch {
		case info.Manifest != nil:
			return info, nil
		case !errors.Is(info.Err, ErrDamaged) && !errors.Is(info.Err, target.ErrArchived):
			return nil, info.Err
		}
	}
	return nil, nil
}

// SuccessorMarker returns the marker that allows a cluster to continue the target. It names the last backup and the end of
// the continuous backup, so it no longer counts once the old cluster has saved anything. So a rehearsal in a second cluster does not
// give away the target of a live one.
func (c *Catalog) SuccessorMarker(ctx context.Context, cluster string) (string, error) {
	if c.LastBackup() == nil {
		return "", fmt.Errorf("%s has %w", c.Target, ErrNoBackup)
	}
	end, err := c.ContinuousEnd(ctx)
	return fmt.Sprintf("%s%d-%s%s", SuccessorPrefix, c.LastBackup().Moment.UnixMilli(), ShortHash(cluster), end.MarkerSuffix()), err
}

// MarkerSuffix returns how the marker of a successor ends if the continuous backup ends at s.
func (s SegmentRange) MarkerSuffix() string {
	if s == (SegmentRange{}) {
		return ""
	}
	return fmt.Sprintf("-%s-%d", s.Folder, s.Count)
}
