package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/knob"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const maxIncrements = 23 // a damaged file costs at most a day of hourly backups

// continuityError is a reason why a backup cannot build on earlier files.
type continuityError struct{ error }

func continuityErrorf(format string, args ...any) error {
	return continuityError{fmt.Errorf(format, args...)}
}

// chooseBase returns the manifest with which the backup begins: the checkpoint, the files of the last backup, or none.
func (r *backupRun) chooseBase(ctx context.Context, c *archive.Catalog) (*archive.Manifest, error) {
	at, err := r.cluster.Positions(ctx, false)
	if err != nil {
		return nil, err
	}
	switch m, err := r.resumableCheckpoint(ctx, c, at); {
	case errors.As(err, new(continuityError)):
		r.Notify(fmt.Sprintf("not resuming the unfinished backup, because %v", err))
	case err != nil:
		return nil, err
	case m != nil:
		r.Notify("resuming an unfinished backup")
		m.Starts = r.nodeStartIDs
		return m, nil
	}
	m := &archive.Manifest{
		Cluster: r.clusterID, After: c.LastOrder(), Partitions: make([]archive.Position, len(at.GetPartitions())), Starts: r.nodeStartIDs, PublicKeys: r.PublicKeys.Names(),
	}
	last := c.LastBackup()
	if last == nil || r.Full || fullBackupDue(last.Manifest) {
		return m, nil
	}
	switch err := r.checkBase(ctx, last, at); {
	case errors.As(err, new(continuityError)):
		r.Notify(fmt.Sprintf("taking a full backup, because %v", err))
	case err != nil:
		return nil, err
	default:
		m.Increments, m.FullBytes, m.Files, m.Partitions = last.Manifest.Increments+1, last.Manifest.FullBytes, last.Manifest.Files, last.Manifest.Partitions
	}
	return m, nil
}

// resumableCheckpoint returns the checkpoint if the backup can continue it; nil: there is none. It reads the files that the
// interrupted runs have written.
func (r *backupRun) resumableCheckpoint(ctx context.Context, c *archive.Catalog, at *kringv1.BackupPositions) (*archive.Manifest, error) {
	m, err := c.ReadCheckpoint(ctx)
	if err != nil && ctx.Err() == nil {
		err = continuityError{err}
	}
	if m != nil { // an interrupted run has found these, whether or not its files are of use
		r.losses = append(r.losses, slices.DeleteFunc(m.Losses, func(l archive.Loss) bool { return !l.After.IsZero() })...)
	}
	resumable := m != nil && (!r.Full || m.Increments <= 0)
	if err != nil || !resumable {
		return nil, err
	}
	if err := m.CheckListing(c.Listing); err != nil {
		return nil, continuityError{err}
	}
	if err := r.proveContinuation(ctx, m, at); err != nil {
		return nil, err
	}
	problems, err := c.VerifyFiles(ctx, r.RunOptions, m.NewFiles())
	if err != nil {
		return nil, err
	}
	for _, problem := range problems {
		return nil, continuityError{problem}
	}
	return m, nil
}

// checkBase returns a continuityError unless an increment can build on a backup.
func (r *backupRun) checkBase(ctx context.Context, base *archive.Summary, at *kringv1.BackupPositions) error {
	if base.State != archive.Complete {
		return continuityError{base.Err}
	}
	if err := r.proveContinuation(ctx, base.Manifest, at); err != nil {
		return err
	}
	// If machines return to a snapshot with their memory, the processes and epochs are the old ones.
	if notes, err := r.fetchNotes(); err == nil && time.UnixMilli(notes.GetNewestUnixMillis()).Before(base.Moment.Add(-archive.MaxClockSkew)) {
		return continuityErrorf("the coordinators do not remember the backup of %s", archive.FormatMoment(base.Moment))
	}
	return nil
}

// proveContinuation returns a continuityError unless the log of every partition provably continues m. It renews m's
// marks.
func (r *backupRun) proveContinuation(ctx context.Context, m *archive.Manifest, at *kringv1.BackupPositions) error {
	switch {
	case m.Cluster != r.clusterID || len(m.Partitions) != len(at.GetPartitions()):
		return continuityErrorf("the earlier one is of another cluster")
	case !slices.Equal(m.PublicKeys, r.PublicKeys.Names()):
		return continuityErrorf("the encryption has changed")
	}
	survived := m.Starts.AnyStillRunning(r.nodeStartIDs)
	return archive.InParallel(ctx, r.Parallel, len(m.Partitions), func(ctx context.Context, i int) error {
		p, now := &m.Partitions[i], at.Partitions[i]
		switch same := p.MayPrecede(now) && p.SamePrimary(now); {
		case p.Seq == 0:
			return nil
		case p.Epoch == 0:
			return continuityErrorf("an older release took the earlier one, and noted no proof of the logs")
		case same && p.Mark == nil && survived:
			return nil
		case same && p.Mark != nil && p.Seq == now.GetSeq(): // the process that made the mark has logged nothing since
			return nil
		}
		proven, err := p.VerifyContinuity(ctx, r.cluster, r.clusterID, now)
		if err == nil && !proven {
			err = continuityErrorf("partition %d cannot prove that its log continues the earlier one: its primary or its disks have changed", i)
		}
		return err
	})
}

// fullBackupDue reports whether the increments up to m are too many or too large for another one. m may be nil.
func fullBackupDue(m *archive.Manifest) bool {
	return m != nil && (knob.Reached("backup.increments", m.Increments, maxIncrements) || m.Bytes() > 2*m.FullBytes)
}
