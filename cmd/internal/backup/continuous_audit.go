package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	auditInterval   = 2 * time.Minute
	auditRetryDelay = 10 * time.Second
	reportInterval  = 5 * time.Second // each report is a decision of the coordinators
)

// auditLoop has a backup begin a new period if the target has lost a file that the newest moments need.
func (r *continuousRun) auditLoop(ctx context.Context) error {
	for wait := auditInterval; backoff.Sleep(ctx, wait); {
		base, err := r.audit(ctx)
		if isPermanent(err) {
			return err
		}
		r.mu.Lock()
		stillApplies := r.baseBackup == base && ctx.Err() == nil
		news := stillApplies && r.auditErr == nil && err != nil
		if stillApplies {
			r.auditErr = err
		}
		r.mu.Unlock()
		wait = auditInterval
		switch {
		case news && errors.Is(err, archive.ErrDamaged):
			r.Notify(fmt.Sprintf("warning: the newest moments cannot be restored, because %v. A backup now begins a new period", err))
		case news:
			r.Notify(fmt.Sprintf("warning: the continuous backup cannot check its files, and tries again: %v", err))
		}
		if err != nil && !errors.Is(err, archive.ErrDamaged) {
			wait = auditRetryDelay
		}
	}
	return context.Cause(ctx)
}

// audit returns ErrDamaged unless the target lists every file that a restore of the newest saved moment needs. It also
// returns the backup with which that restore begins.
func (r *continuousRun) audit(ctx context.Context) (*archive.Manifest, error) {
	r.mu.Lock()
	base := r.baseBackup
	r.mu.Unlock()
	_, end := r.outbox.savedPosition()
	if err := checkContinuousClaim(ctx, r.claim); err != nil || base == nil || end.Folder == archive.NoFolder {
		return base, err
	}
	sizes, err := archive.List(ctx, r.target)
	if err != nil {
		return base, err
	}
	for name := range sizes {
		if strings.HasPrefix(name, archive.SuccessorPrefix) && strings.HasSuffix(name, end.MarkerSuffix()) {
			r.forceSegment.Store(true) // a segment shows that this cluster is alive, and so keeps its target
		}
	}
	if !sizes.Has(archive.ManifestName(base.Moment)) {
		return base, archive.Damagef(archive.ManifestName(base.Moment), "it is missing")
	}
	if err := base.CheckListing(sizes); err != nil {
		return base, err
	}
	c := &archive.Catalog{Target: r.target, Listing: sizes, Backups: []*archive.Summary{new(base.Summary())}}
	ch := c.Chains()[0]
	last := slices.IndexFunc(ch.Ranges, func(s archive.SegmentRange) bool { return s.Folder == end.Folder })
	if last < 0 || !ch.Unpruned {
		return base, archive.Damagef(archive.FolderPath(end.Folder), "the marker of this folder or of an earlier one is missing")
	}
	ch.Ranges = append(ch.Ranges[:last], end)
	for _, err := range c.Segments(ctx, ch) {
		if err != nil {
			return base, err
		}
	}
	return base, nil
}

// checkContinuousClaim is claim.check for a continuous backup. A target without any backup may be an unmounted disk, which may return. If
// only the claim is gone, the next run claims the target again.
func checkContinuousClaim(ctx context.Context, c *claim) error {
	err := c.check(ctx)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	switch sizes, failure := archive.List(ctx, c.target); {
	case failure != nil:
		return failure
	case sizes.Has(c.seriesFile.File()): // the disk has just returned
		return c.check(ctx)
	case len(sizes.BackupMoments()) > 0:
		return permanentError{fmt.Errorf("the file %s has disappeared from %s", c.seriesFile.File(), c.target)}
	}
	return fmt.Errorf("%s: %w", c.target, target.ErrVanished)
}

// ensureTargetIdentity returns the name under which the coordinators watch a target. Its random ID tells two targets apart that have the
// same path on different machines.
func ensureTargetIdentity(ctx context.Context, t target.Target, sizes archive.Listing) (*kringv1.StreamTarget, error) {
	named := &kringv1.StreamTarget{Name: archive.TargetName(t.String())}
	for _, name := range slices.Sorted(maps.Keys(sizes)) {
		if id, ok := strings.CutPrefix(name, archive.IdentityPrefix); ok && len(id) == archive.IdentityLength {
			named.Id = strings.ToValidUTF8(id, "?")
			return named, nil
		}
	}
	named.Id = rand.Text()[:archive.IdentityLength]
	return named, t.Put(ctx, archive.IdentityPrefix+named.Id, nil)
}

// reportLoop tells the coordinators how far the continuous backup is. The continuous backup continues without them.
func (r *continuousRun) reportLoop(ctx context.Context) error {
	var reported int64
	var reportedFence uint64 // kring readonly waits for a new one
	for failed := false; backoff.Sleep(ctx, cutInterval); {
		saved, _ := r.outbox.savedPosition()
		fence := r.outbox.savedFence()
		if !r.periodIntact() || archive.TimeFromMillis(saved).Sub(archive.TimeFromMillis(reported)).Abs() < reportInterval && fence == reportedFence {
			continue
		}
		err := r.reportProgress(ctx, saved, fence)
		if err != nil && !failed && ctx.Err() == nil {
			r.Notify(fmt.Sprintf("the continuous backup still runs, but kring status and the metrics do not show that: %v", err))
		}
		reported, reportedFence, failed = saved, fence, err != nil
	}
	return context.Cause(ctx)
}

func (r *continuousRun) reportProgress(ctx context.Context, saved int64, fence uint64) error {
	_, err := archive.LazyUpdateNotes(ctx, r.cluster, &kringv1.NoteBackupRequest{
		StreamUnixMillis: saved, StreamTarget: r.targetIdentity, ReadOnlyFence: fence, NewestLevel: ring.NewestLevel,
	})()
	return err
}
