package backup

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// A backup compares the cluster with the newest moments of the target, before it copies and again before it completes. If the cluster
// has lost a write that the target has, the manifest says so. If the logs no longer reach back, the histories of the disks
// decide. Without evidence, there is no loss.

// targetHead is a newest moment of a target.
type targetHead struct {
	archive.RestorePoint
	archive.Cut
}

// targetHeads returns the moments that may have writes which no other moment has: the end of the continuous backup, and the last backup.
func (r *backupRun) targetHeads(ctx context.Context, c *archive.Catalog) (all []targetHead, err error) {
	proven := r.cutBackup != nil && r.cutBackup.continuous.inPeriod() // each cut of a period continues the one before
	if !proven && len(c.Listing.Folders()) > 0 {
		if c, err = archive.ReadCatalog(ctx, r.target, r.RunOptions, time.Time{}); err != nil {
			return nil, err
		}
	}
	intact := completeBackups(c.Backups)
	if len(intact) == 0 || intact[len(intact)-1].Cluster != r.clusterID {
		return nil, nil
	}
	last := intact[len(intact)-1]
	alone := targetHead{
		RestorePoint: archive.RestorePoint{Moment: last.Moment, BackupMoment: last.Moment},
		Cut:          archive.Cut{Positions: last.Manifest.Partitions, SourceMillis: last.Manifest.Source, Disks: last.Manifest.Disks},
	}
	ch, ok := c.LastChain()
	switch {
	case proven && last.Manifest.Folder != "":
		return nil, nil
	case proven || !ok || ch.Base.State != archive.Complete:
		return []targetHead{alone}, nil
	}
	var chained targetHead
	if chained.RestorePoint, err = c.NewestPoint(ctx, ch); err != nil {
		return nil, err
	}
	// Standbys place a loss by its dates. So an end with a later date than the backup counts, even if it is older.
	if ch.Base != last && !chained.Moment.After(last.Moment) {
		order, err := c.Compare(ctx, chained.RestorePoint, last)
		if order <= 0 && !errors.Is(err, archive.ErrAmbiguous) {
			return []targetHead{alone}, err
		}
	}
	chained.Cut, err = c.CutOf(ctx, chained.RestorePoint, ch.Base.Manifest)
	if errors.Is(err, archive.ErrDamaged) || errors.Is(err, target.ErrArchived) { // the moments before the damage still count
		chained.Cut, err = c.CutOf(ctx, archive.RestorePoint{}, ch.Base.Manifest)
	}
	if ch.Base == last {
		return []targetHead{chained}, err
	}
	return []targetHead{chained, alone}, err
}

// findLosses adds a loss to r.losses for each head that has lost writes, and reports whether any is new.
func (r *backupRun) findLosses(ctx context.Context, c *archive.Catalog) (found bool, _ error) {
	ends, err := r.targetHeads(ctx, c)
	if err != nil || len(ends) == 0 {
		return false, err
	}
	at, err := r.cluster.Positions(ctx, false) // must follow the heads, which a continuous backup may be moving
	if err != nil {
		return false, err
	}
	r.comparedPositions = at
	for _, e := range ends {
		known := slices.ContainsFunc(r.losses, func(l archive.Loss) bool { return l.Before.Equal(e.Moment) })
		if known || at.GetClusterId() != r.clusterID || len(at.GetPartitions()) != len(e.Positions) {
			continue
		}
		switch released, err := r.stillReleased(ctx, c, e.Moment); {
		case err != nil:
			return false, err
		case released:
			continue
		}
		kind, err := r.classifyLoss(ctx, e, at)
		if err != nil {
			return false, err
		}
		if kind != "" {
			r.losses = append(r.losses, archive.Loss{Kind: kind, Before: e.Moment, Backup: e.BackupMoment, Source: e.SourceMillis})
			found = true
		}
	}
	return found, nil
}

// classifyLoss returns the kind of the loss between a head and the positions at; empty: nothing shows one.
func (r *backupRun) classifyLoss(ctx context.Context, e targetHead, at *kringv1.BackupPositions) (kind string, _ error) {
	for i, now := range at.GetPartitions() {
		switch p := &e.Positions[i]; {
		case now.GetSeqFloor() > p.Floor && !role.IsLosslessFloorChange(p.Floor, now.GetSeqFloor()):
			return archive.LossByRecovery, nil
		case now.GetSeqFloor() < p.Floor || now.GetSeq() < p.Seq || now.GetEpoch() < p.Epoch:
			kind = archive.LossByRollback
		}
	}
	if kind != "" {
		return kind, nil
	}
	var differs, unproven atomic.Bool
	err := archive.InParallel(ctx, r.Parallel, len(e.Positions), func(ctx context.Context, i int) error {
		p, now := &e.Positions[i], at.Partitions[i]
		if differs.Load() || p.Mark != nil && p.SamePrimary(now) {
			return nil
		}
		proven, refuted, err := r.verifyMarkInLog(ctx, p.DecodedMark(), now)
		differs.CompareAndSwap(false, refuted)
		unproven.CompareAndSwap(false, !proven)
		return err
	})
	rolledBack := differs.Load() || unproven.Load() && e.Disks.RolledBack(at)
	if err == nil && rolledBack {
		kind = archive.LossByRollback
	}
	return kind, err
}

// verifyMarkInLog asks a primary for the entry of a mark, which may be nil. If its log no longer reaches back, the mark is neither proven nor refuted.
func (r *backupRun) verifyMarkInLog(ctx context.Context, mark *kringv1.BackupMark, at *kringv1.BackupPosition) (proven, refuted bool, _ error) {
	if mark.GetFingerprint() == 0 || mark.GetSeq() <= at.GetSeqFloor() {
		return false, false, nil
	}
	if mark.GetSeq() > at.GetSeq() {
		return false, true, nil
	}
	req := &kringv1.ReadPageRequest{
		ClusterId: r.clusterID, Partition: at.GetPartition(), Log: true, Urgent: true, Since: mark.GetSeq() - 1, Until: mark.GetSeq(), Mark: mark,
	}
	// If a primary rejects the mark, a second request shows whether it has another entry of that number. Its successor may have a longer log.
	for rejecter := new(kringv1.BackupPosition); ; {
		switch resp, err := r.cluster.ReadPage(ctx, req); {
		case err != nil:
			return false, false, err
		case resp.GetPostponed():
		case resp.GetUnproven():
			req.Mark, rejecter = nil, resp.GetPosition()
		case req.Mark != nil:
			return true, false, nil
		case resp.GetPosition().GetEpoch() == rejecter.GetEpoch() && resp.GetPosition().GetRun() == rejecter.GetRun():
			return false, !resp.GetTrimmed(), nil
		default:
			req.Mark = mark
		}
	}
}

// checkpointLosses saves a loss in the checkpoint, because the logs that show it may be gone when a later run completes the backup.
func (r *backupRun) checkpointLosses(ctx context.Context, w *writer, c *archive.Catalog) error {
	found, err := r.findLosses(ctx, c)
	w.manifest.Losses = r.losses
	if !found {
		return err
	}
	return w.writeCheckpoint(ctx)
}

// addLosses gives a manifest the held losses. A standby has lost nothing once it has reached the same moment of its source again.
func (r *backupRun) addLosses(ctx context.Context, m *archive.Manifest, c *archive.Catalog) error {
	_, err := r.findLosses(ctx, c)
	m.Losses = slices.DeleteFunc(c.Listing.HeldLosses(r.losses), func(l archive.Loss) bool { return l.Source != 0 && m.Source >= l.Source })
	return err
}
