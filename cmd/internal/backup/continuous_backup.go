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
	idleBackupInterval = 24 * time.Hour
	backupRetryDelay   = time.Minute
)

// backupLoop returns the error of a backup that should begin a period. It repeats other backups.
func (r *continuousRun) backupLoop(ctx context.Context) error {
	for wait := time.Duration(0); backoff.Sleep(ctx, wait); {
		wait = cutInterval
		if !r.backupDue() {
			continue
		}
		var reason continuityError
		switch err := r.takeBackup(ctx); {
		case err == nil:
		case errors.As(err, &reason):
			return reason
		case isPermanent(err) || !r.inPeriod() || ctx.Err() != nil:
			return err
		default:
			wait = min(r.BackupInterval, backupRetryDelay)
			r.Notify(fmt.Sprintf("the continuous backup still runs, but a backup beside it has failed: %v", err))
		}
	}
	return context.Cause(ctx)
}

func (r *continuousRun) backupDue() bool {
	r.cursorMu.Lock()
	defer r.cursorMu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cursor == nil || errors.Is(r.auditErr, archive.ErrDamaged) {
		return true
	}
	age := archive.TimeFromMillis(r.cursor.moment).Sub(r.baseBackup.Moment)
	idle := slices.EqualFunc(r.cursor.positions, r.baseBackup.Partitions, func(a, b archive.Position) bool { return a.Seq == b.Seq })
	return age >= r.BackupInterval && (!idle || age >= idleBackupInterval)
}

func (r *continuousRun) takeBackup(ctx context.Context) error {
	o, began := r.TakeOptions, time.Now()
	o.cutBackup = &cutBackup{ContinuousCluster: r.cluster, continuous: r}
	if r.inPeriod() { // no operator waits for this backup
		o.Progress = func(string, int64, int64) {}
	}
	taken, err := Take(ctx, o.cutBackup, r.target, o)
	if taken != nil {
		r.OnBackupDone(taken, time.Since(began))
	}
	return err
}

// cutBackup is the cluster for a backup whose moment is a cut of the continuous backup. So a folder begins exactly at the backup's
// state, and the holds of both cannot collide.
type cutBackup struct {
	ContinuousCluster
	continuous *continuousRun
	folder     string // the folder that begins at the last exact positions
}

func (b *cutBackup) Positions(ctx context.Context, exact bool) (at *kringv1.BackupPositions, err error) {
	s := b.continuous
	if !exact {
		return s.cluster.Positions(ctx, false)
	}
	b.folder = archive.NewFolderID()
	if !s.inPeriod() { // the cuts after this one wait until the backup is complete
		s.cuts.setBaseIncomplete(true)
		return retryUntilConsistent(ctx, func() (*kringv1.BackupPositions, error) {
			err := s.cuts.restart(func() (err error) {
				at, err = requireConsistentCut(s.cluster.Positions(ctx, true))
				return err
			})
			return at, err
		}, s.cuts.warnOverdue)
	}
	if at, err = s.saveCutAndBeginFolder(ctx, true, b.folder); err != nil {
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

// onManifestSaved is called when the manifest is in the target. A new period does not wait for the pruning, which may take longer than
// the logs last.
func (b *cutBackup) onManifestSaved(ctx context.Context, m *archive.Manifest) {
	s := b.continuous
	s.TakeOver = false
	s.mu.Lock()
	begins := s.baseBackup == nil || errors.Is(s.auditErr, archive.ErrDamaged)
	first := s.baseBackup == nil
	if !first {
		s.baseBackup, s.auditErr = m, nil
	}
	s.mu.Unlock()
	if first {
		s.cuts.setBaseIncomplete(false)
		s.beginPeriod(m, newLogCursor(m), archive.SegmentRange{Folder: archive.NoFolder}, b.folder)
		if err := s.outbox.flush(ctx); err != nil && ctx.Err() == nil {
			s.Notify(fmt.Sprintf("the continuous backup cannot begin its folder yet: %v", err))
		}
		s.OnBegin(s.clusterID)
	}
	if begins {
		s.Notify(fmt.Sprintf("a period begins at %s: the continuous backup now saves the changes of every second", archive.FormatMoment(m.Moment)))
	}
}
