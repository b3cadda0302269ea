package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	// A backup of unchanged keys would cost more requests than a day of the continuous backup. One a day keeps the tokens and the settings
	// fresh, and KringBackupOld silent.
	idleBackupEvery  = 24 * time.Hour
	retryBackupAfter = time.Minute
)

// backupLoop returns the error of a backup that should begin a period. It repeats other backups.
func (s *continuous) backupLoop(ctx context.Context) error {
	for wait := time.Duration(0); backoff.Pause(ctx, wait); {
		wait = cutEvery
		if !s.backupDue() {
			continue
		}
		var reason obstacle
		switch err := s.takeBackup(ctx); {
		case err == nil:
		case errors.As(err, &reason):
			return reason
		case ends(err) || !s.begun() || ctx.Err() != nil:
			return err
		default:
			wait = min(s.Every, retryBackupAfter)
			s.Say(fmt.Sprintf("the continuous backup still runs, but a backup beside it has failed: %v", err))
		}
	}
	return context.Cause(ctx)
}

func (s *continuous) backupDue() bool {
	s.reading.Lock()
	defer s.reading.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tip == nil || errors.Is(s.doubt, archive.ErrDamaged) {
		return true
	}
	age := archive.TimeOf(s.tip.moment).Sub(s.base.Moment)
	idle := slices.EqualFunc(s.tip.positions, s.base.Partitions, func(a, b archive.Position) bool { return a.Seq == b.Seq })
	return age >= s.Every && (!idle || age >= idleBackupEvery)
}

func (s *continuous) takeBackup(ctx context.Context) error {
	o, began := s.TakeOptions, time.Now()
	o.atCut = &cutBackup{ContinuousCluster: s.cluster, continuous: s}
	if s.begun() { // no operator waits for this backup
		o.Progress = func(string, int64, int64) {}
	}
	taken, err := Take(ctx, o.atCut, s.target, o)
	if taken != nil {
		s.OnTaken(taken, time.Since(began))
	}
	return err
}

// cutBackup is the cluster for a backup whose moment is a cut of the continuous backup. So a folder begins exactly at the backup's
// state, and the holds of both cannot collide.
type cutBackup struct {
	ContinuousCluster
	continuous *continuous
	folder     string // that begins at the last exact positions
}

func (b *cutBackup) Positions(ctx context.Context, exact bool) (at *kringv1.BackupPositions, err error) {
	s := b.continuous
	if !exact {
		return s.cluster.Positions(ctx, false)
	}
	b.folder = archive.NewFolderID()
	if !s.begun() { // the cuts after this one wait until the backup is complete
		s.cuts.setEarly(true)
		return untilWhole(ctx, func() (*kringv1.BackupPositions, error) {
			err := s.cuts.restart(func() (err error) {
				at, err = whole(s.cluster.Positions(ctx, true))
				return err
			})
			return at, err
		}, s.cuts.sayOverdue)
	}
	if at, err = s.stepInto(ctx, true, b.folder); err != nil {
		return nil, err
	}
	return at, checkContinuousClaim(ctx, s.claim) // a continuous backup that claims the target after this check sees the folder, and continues it
}

// folderID returns the folder for the manifest. b may be nil.
func (b *cutBackup) folderID() string {
	if b == nil {
		return ""
	}
	return b.folder
}

// complete is called when the manifest is in the target. A new period does not wait for the pruning, which may take longer than
// the logs last.
func (b *cutBackup) complete(ctx context.Context, m *archive.Manifest) {
	s := b.continuous
	s.TakeOver = false
	s.mu.Lock()
	begins := s.base == nil || errors.Is(s.doubt, archive.ErrDamaged)
	first := s.base == nil
	if !first {
		s.base, s.doubt = m, nil
	}
	s.mu.Unlock()
	if first {
		s.cuts.setEarly(false)
		s.begin(m, newTip(m), archive.Stretch{Folder: archive.NoFolder}, b.folder)
		if err := s.out.flush(ctx); err != nil && ctx.Err() == nil {
			s.Say(fmt.Sprintf("the continuous backup cannot begin its folder yet: %v", err))
		}
		s.OnBegin(s.id)
	}
	if begins {
		s.Say(fmt.Sprintf("a period begins at %s: the continuous backup now saves the changes of every second", archive.Stamp(m.Moment)))
	}
}
