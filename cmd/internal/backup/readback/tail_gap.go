package readback

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/role"
)

// Stop is the error of a reader that must not pass a loss of its source.
type Stop struct {
	archive.Loss
	Held bool // the target holds the moment before the loss; otherwise the reader may have its last copy
}

func (s *Stop) Error() string { return "at its source, " + s.Loss.String() }

// Loaded describes the backup with which a reader has begun. It shows a recovery that no manifest records: an older release may have
// taken the backups, or the target may have lost the earlier ones. The zero value says nothing.
type Loaded struct {
	Backup time.Time
	Floors uint64 // see archive.Manifest.Floors
}

// atGap returns gap if the reader should begin again with the newest backup. If a held loss lies in the gap, or if files may still
// arrive, it passes on the cuts before the gap instead.
func (t *Tail) atGap(ctx context.Context, from Reading, gap error, visit func(*Step) error) (End, error) {
	stop := t.CheckLosses(ctx, from)
	if stop != nil && !errors.As(stop, new(*Stop)) {
		return End{}, stop
	}
	if t.waiting.IsZero() {
		t.waiting = time.Now()
	}
	path := t.path(from.Applied.GetFolder())
	sameHistory := t.last.Base.Cluster == from.Cluster && from.liesOn(path)
	usable := sameHistory && t.catalog.Sizes.LiveFolders()[path[0].Folder]
	worthWaiting := usable && t.gapMayClose(path[0].Folder, from.GapTimeout)
	if stop == nil && !worthWaiting {
		return End{}, gap
	}
	atCut := from.Applying == nil
	if usable {
		s := t.newStepper(from, visit)
		if _, err := s.run(ctx, path, int(from.Applied.GetSegments())); err != nil && !errors.Is(err, archive.ErrDamaged) {
			return End{}, err
		}
		atCut = s.atCut
	}
	if stop == nil && !atCut {
		return End{}, errors.New("segments are missing, and may still be in transfer")
	}
	return End{Beyond: true}, stop
}

// gapMayClose reports whether the files that are missing after a folder may still arrive.
func (t *Tail) gapMayClose(folder string, timeout time.Duration) bool {
	timedOut := time.Since(t.waiting) >= timeout
	damaged := t.broken != archive.SegmentName{}
	return !timedOut && !damaged && !t.beganAfter(folder)
}

// beganAfter reports whether the continuous backup has begun a period after a folder.
func (t *Tail) beganAfter(id string) bool {
	return slices.ContainsFunc(t.catalog.Sizes.Folders(), func(f archive.Folder) bool { return f.Parent == archive.NoFolder && f.ID > id })
}

// CheckLosses returns a Stop if a loss that no operator has released lies between the keys of a reader and the newest backup that Base or
// Follow has seen. A source that is still a standby catches up automatically, and Base waits for that.
func (t *Tail) CheckLosses(ctx context.Context, r Reading) error {
	relays := t.base.Source != 0
	losses := slices.DeleteFunc(slices.Clone(t.base.Losses), func(l archive.Loss) bool { return !l.Follows(r.Moment) || l.Source != 0 && relays })
	laterBackup := !r.Loaded.Backup.IsZero() && t.base.Cluster == r.Cluster && t.base.Moment.After(r.Loaded.Backup)
	recovered := laterBackup && !relays && !role.Lossless(r.Loaded.Floors, t.base.Floors())
	if len(losses) == 0 && !recovered {
		return nil
	}
	released, err := t.target.ListAfter(ctx, "", archive.ReleasedPrefix, "")
	switch held := archive.Listing(released).Held(losses); {
	case err != nil:
		return err
	case len(held) > 0:
		return &Stop{Loss: held[0], Held: true}
	case recovered && !archive.Listing(released).ReleasedSince(r.Loaded.Backup):
		return &Stop{Loss: archive.Loss{Kind: archive.Recovery, Before: archive.Latest(r.Moment, r.Loaded.Backup)}}
	}
	return nil
}
