package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const maxReportedMoments = 32

// earlyRelease is the content of a release's marker if no backup has recorded the loss yet. A further loss before the
// next backup has the same last moment, and the release must not cover it.
type earlyRelease struct {
	Floors uint64        `json:"floors"`
	Disks  archive.Disks `json:"disks"`
}

// Release ends the hold on the last moment before a loss, and reports whether the target has held it. moment is that
// one, or any time from there to the next backup. Release may be repeated.
//
// The cluster may be nil. Release needs it only for a loss that no backup has recorded yet, and to update its status.
func Release(ctx context.Context, c archive.Cluster, t target.Target, o archive.RunOptions, moment time.Time) (bool, error) {
	catalog, err := archive.ReadCatalog(ctx, t, o, time.Time{})
	if err != nil {
		return false, err
	}
	r := newBackupRun(ctx, c, t, TakeOptions{RunOptions: o})
	if last := catalog.LastBackup(); last != nil {
		r.clusterID = last.Cluster
	}
	held, err := r.releaseLoss(ctx, catalog, moment)
	gone := catalog.LastBackup() == nil // the status must not keep the moments of a deleted target
	if c != nil && (err == nil || gone) {
		if err := r.reportRelease(ctx, catalog); err != nil {
			o.Notify(fmt.Sprintf("kring status may show the moment until the next backup, or until you repeat this command: %v", err))
		}
	}
	return held, err
}

func (r *backupRun) releaseLoss(ctx context.Context, c *archive.Catalog, moment time.Time) (held bool, _ error) {
	if losses := lossesAt(c.HeldLosses(), moment); len(losses) > 0 {
		return true, r.markReleased(ctx, losses, nil)
	}
	last := c.LastBackup()
	switch {
	case last == nil:
	case !moment.Before(last.Moment):
		return r.releaseEarly(ctx, c, moment)
	case c.Listing.Has(archive.ReleaseMarker(moment)):
		return false, nil
	case wasReleased(c, moment): // a standby that was ahead of the target stops again, at its own moment
		return false, archive.PutIdempotent(ctx, r.target, archive.StandbyReleaseMarker(moment), nil)
	case len(c.HeldLosses()) == 0: // a standby may have found a loss that no backup records
		return false, archive.PutIdempotent(ctx, r.target, archive.ReleaseMarker(moment), nil)
	}
	return false, r.notHeldError(moment, "'kring backup list' shows the held moments")
}

// lossesAt returns the losses whose last moment a restore at this time selects.
func lossesAt(losses []archive.Loss, at time.Time) []archive.Loss {
	if i := slices.IndexFunc(losses, func(l archive.Loss) bool { return l.Before.Equal(at) }); i >= 0 {
		return losses[i : i+1]
	}
	return slices.DeleteFunc(slices.Clone(losses), func(l archive.Loss) bool {
		return at.Before(l.Before) || !l.After.IsZero() && !at.Before(l.After)
	})
}

// wasReleased reports whether the target has released a moment up to at, with no backup in between.
func wasReleased(c *archive.Catalog, at time.Time) bool {
	between := func(released int64) bool {
		return slices.ContainsFunc(c.Backups, func(b *archive.Summary) bool {
			return b.Moment.UnixMilli() > released && !b.Moment.After(at)
		})
	}
	return slices.ContainsFunc(c.Listing.ReleasedMoments(), func(released int64) bool {
		return released <= at.UnixMilli() && !between(released)
	})
}

// releaseEarly looks for a loss as the next backup would, and releases it.
func (r *backupRun) releaseEarly(ctx context.Context, c *archive.Catalog, moment time.Time) (held bool, _ error) {
	err := errors.New("no cluster is known")
	if r.cluster != nil {
		_, err = r.findLosses(ctx, c)
	}
	losses := lossesAt(r.losses, moment)
	switch {
	case len(losses) == 0 && wasReleased(c, moment):
		return false, nil
	case err != nil:
		return false, r.notHeldError(moment, fmt.Sprintf("give the cluster's --addr, or take a backup first (%v)", err))
	case len(losses) == 0:
		return false, r.notHeldError(moment, "the cluster at --addr shows no loss of it: "+
			"see 'kring status' and 'kring backup list'")
	}
	content, err := json.Marshal(earlyRelease{Floors: seqFloorSum(r.comparedPositions), Disks: archive.DisksAt(r.comparedPositions)})
	if err != nil {
		return false, err
	}
	return true, r.markReleased(ctx, losses, content)
}

func (r *backupRun) notHeldError(moment time.Time, advice string) error {
	return fmt.Errorf("%s has %w that holds the moment %s: %s", r.target, archive.ErrNoBackup, archive.FormatMoment(moment), advice)
}

func (r *backupRun) markReleased(ctx context.Context, losses []archive.Loss, content []byte) error {
	for _, l := range losses {
		if err := archive.PutIdempotent(ctx, r.target, archive.ReleaseMarker(l.Before), content); err != nil {
			return err
		}
	}
	return nil
}

// stillReleased reports whether a moment is released. It withdraws an early release that another loss has followed.
func (r *backupRun) stillReleased(ctx context.Context, c *archive.Catalog, moment time.Time) (bool, error) {
	name := archive.ReleaseMarker(moment)
	size, listed := c.Listing[name]
	if size <= 0 {
		return listed, nil
	}
	content, err := r.target.Get(ctx, name, 0, min(size, archive.MaxFileBytes))
	if err != nil {
		return false, err
	}
	var then earlyRelease
	intact := json.Unmarshal(content, &then) == nil
	if intact && role.IsLosslessFloorChange(then.Floors, seqFloorSum(r.comparedPositions)) && !then.Disks.RolledBack(r.comparedPositions) {
		return true, nil
	}
	if err = r.target.Delete(ctx, name); errors.Is(err, target.ErrRefused) {
		r.Notify(fmt.Sprintf("warning: the cluster has lost writes again, but %s stays released: %v", archive.FormatMoment(moment), err))
		return true, nil
	}
	delete(c.Listing, name)
	return false, err
}

func seqFloorSum(at *kringv1.BackupPositions) (sum uint64) {
	for _, p := range at.GetPartitions() {
		sum += p.GetSeqFloor()
	}
	return sum
}

// reportRelease tells the coordinators which moments the target still holds.
func (r *backupRun) reportRelease(ctx context.Context, c *archive.Catalog) error {
	notes, err := r.fetchNotes()
	if err != nil {
		return err
	}
	if r.clusterID != "" && notes.GetClusterId() != r.clusterID {
		return errors.New("--addr leads to another cluster")
	}
	floors := seqFloorSum(r.comparedPositions)
	if last := c.LastBackup(); last != nil && last.Manifest != nil { // an older release does not report its comparison
		floors = max(floors, last.Manifest.SeqFloorSum())
	}
	report, err := lossReport(ctx, r.target, slices.Concat(c.HeldLosses(), r.losses), floors)
	if err == nil {
		_, err = archive.LazyUpdateNotes(ctx, r.cluster, &kringv1.NoteBackupRequest{Losses: report})()
	}
	return err
}

// lossReport returns what the coordinators record of a target's losses. It lists the releases again, because an
// operator may have added one during a backup.
func lossReport(ctx context.Context, t target.Target, losses []archive.Loss, floors uint64) (*kringv1.LossReport, error) {
	markers, err := t.ListAfter(ctx, "", archive.ReleasedPrefix, "")
	if err != nil {
		return nil, err
	}
	var held []int64
	for _, l := range archive.Listing(markers).HeldLosses(losses) {
		held = append(held, l.Before.UnixMilli())
	}
	newest := func(moments []int64) []int64 { return moments[max(len(moments)-maxReportedMoments, 0):] }
	return &kringv1.LossReport{
		Target: archive.TargetName(t.String()), ComparedFloors: floors,
		HeldUnixMillis: newest(held), ReleasedUnixMillis: newest(archive.Listing(markers).ReleasedMoments()),
	}, nil
}
