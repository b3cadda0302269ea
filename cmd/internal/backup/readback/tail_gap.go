package readback

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/role"
)

// LossError is the error of a reader that must not pass a loss of its source.
type LossError struct {
	archive.Loss
	Held bool // the target holds the moment before the loss; otherwise the reader may have its last copy
}

func (e *LossError) Error() string { return "at its source, " + e.Loss.String() }

// LoadedBackup describes the backup with which a reader has begun. It shows a recovery that no manifest records: an older release may have
// taken the backups, or the target may have lost the earlier ones. The zero value says nothing.
type LoadedBackup struct {
	Moment      time.Time
	SeqFloorSum uint64 // see archive.Manifest.SeqFloorSum
}

// handleGap returns gap if the reader should begin again with the newest backup. If a held loss lies in the gap, or if files may still
// arrive, it passes on the cuts before the gap instead.
func (t *Tail) handleGap(ctx context.Context, from ReaderState, gap error, visit func(*Step) error) (FollowResult, error) {
	stop := t.CheckLosses(ctx, from)
	if stop != nil && !errors.As(stop, new(*LossError)) {
		return FollowResult{}, stop
	}
	if t.gapSince.IsZero() {
		t.gapSince = time.Now()
	}
	path := t.rangesFrom(from.Applied.GetFolder())
	sameHistory := t.lastChain.Base.Cluster == from.Cluster && from.isOnPath(path)
	usable := sameHistory && t.catalog.Listing.UnprunedFolders()[path[0].Folder]
	worthWaiting := usable && t.gapMayClose(path[0].Folder, from.GapTimeout)
	if stop == nil && !worthWaiting {
		return FollowResult{}, gap
	}
	atCut := from.Applying == nil
	if usable {
		s := t.newStepBuilder(from, visit)
		if _, err := s.run(ctx, path, int(from.Applied.GetSegments())); err != nil && !errors.Is(err, archive.ErrDamaged) {
			return FollowResult{}, err
		}
		atCut = s.atCut
	}
	if stop == nil && !atCut {
		return FollowResult{}, errors.New("segments are missing, and may still be in transfer")
	}
	return FollowResult{HasLaterData: true}, stop
}

// gapMayClose reports whether the files that are missing after a folder may still arrive.
func (t *Tail) gapMayClose(folder string, timeout time.Duration) bool {
	timedOut := time.Since(t.gapSince) >= timeout
	damaged := t.damagedSegment != archive.SegmentName{}
	return !timedOut && !damaged && !t.hasPeriodAfter(folder)
}

// hasPeriodAfter reports whether the continuous backup has begun a period after a folder.
func (t *Tail) hasPeriodAfter(id string) bool {
	return slices.ContainsFunc(t.catalog.Listing.Folders(), func(f archive.Folder) bool { return f.Parent == archive.NoFolder && f.ID > id })
}

// CheckLosses returns a LossError if a loss that no operator has released lies between the keys of a reader and the
// newest backup that Base or Follow has seen. A source that is still a standby catches up automatically, and Base
// waits for that.
func (t *Tail) CheckLosses(ctx context.Context, r ReaderState) error {
	relays := t.base.Source != 0
	losses := slices.DeleteFunc(slices.Clone(t.base.Losses), func(l archive.Loss) bool { return !l.HappenedAfter(r.Moment) || l.Source != 0 && relays })
	laterBackup := !r.LoadedBackup.Moment.IsZero() && t.base.Cluster == r.Cluster && t.base.Moment.After(r.LoadedBackup.Moment)
	recovered := laterBackup && !relays && !role.IsLosslessFloorChange(r.LoadedBackup.SeqFloorSum, t.base.SeqFloorSum())
	if len(losses) == 0 && !recovered {
		return nil
	}
	released, err := t.target.ListAfter(ctx, "", archive.ReleasedPrefix, "")
	markers, own := archive.Listing(released), archive.Latest(r.Moment, r.LoadedBackup.Moment)
	switch held := markers.HeldLosses(losses); {
	case err != nil:
		return err
	case len(held) > 0:
		return &LossError{Loss: held[0], Held: true}
	case recovered && !markers.ReleasedSince(r.LoadedBackup.Moment) && !markers.Has(archive.StandbyReleaseMarker(own)):
		return &LossError{Loss: archive.Loss{Kind: archive.LossByRecovery, Before: own}}
	}
	return nil
}
