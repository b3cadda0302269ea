package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TakeOptions are the options of Take.
type TakeOptions struct {
	archive.RunOptions
	Full             bool                   // use no file of an earlier backup
	Keep             Retention              // the zero value deletes nothing
	PublicKeys       crypt.PublicKeys       // the recipients of the encryption
	AllowUnencrypted bool                   // allow a backup without encryption after an encrypted one
	TakeOver         bool                   // allow a backup after one of another cluster
	Control          archive.SettingsClient // nil: the backup has no settings and tokens
	// OnEmptyTarget is called, maybe twice, if the target has no backup. An error ends the run. It may be nil.
	OnEmptyTarget func(cluster string) error
	TargetHash    uint64 // the coordinators remember it with a complete backup; 0: nothing

	cutBackup     *cutBackup    // nil: the backup is not of a continuous backup
	gracePeriod   time.Duration // see standbyGracePeriod; 0: none
	fileBytes     int           // 0: targetFileBytes
	roundDuration time.Duration // 0: defaultRoundDuration
}

// TakeResult describes a new backup.
type TakeResult struct {
	archive.Summary
	Target     string `json:"target"`
	HeldMicros uint64 `json:"held_micros"` // how long writes waited for its moment
	Deleted    int    `json:"deleted"`     // old backups
}

const maxQueuedPages = 8

// backupRun is one run of Take.
type backupRun struct {
	TakeOptions
	cluster        archive.Cluster
	target         target.Target
	clusterID      string
	nodeStartIDs   archive.NodeStartIDs // the processes at the beginning
	fetchNotes     func() (*kringv1.BackupNotes, error)
	losses         []archive.Loss // the held losses, and those that this backup has found
	deletedBackups int

	comparedPositions *kringv1.BackupPositions // set by the last search for losses; nil: there was none
}

func newBackupRun(ctx context.Context, c archive.Cluster, t target.Target, o TakeOptions) *backupRun {
	return &backupRun{TakeOptions: o, cluster: c, target: t, fetchNotes: archive.LazyUpdateNotes(ctx, c, &kringv1.NoteBackupRequest{})}
}

// Take adds a backup to a target. If it returns both a result and an error, the backup is complete, and old ones stay.
func Take(ctx context.Context, c archive.Cluster, t target.Target, o TakeOptions) (*TakeResult, error) {
	r := newBackupRun(ctx, c, t, o)
	w, before, err := r.begin(ctx)
	if err != nil {
		return nil, err
	}
	at, err := r.copyTo(ctx, w)
	if err == nil {
		err = r.checkRestores(at)
	}
	if err == nil {
		err = r.addSettings(ctx, w.manifest, at)
	}
	if err == nil {
		w.manifest.Folder, w.manifest.Source = o.cutBackup.folderID(), at.GetStandby().GetSourceUnixMillis()
		w.manifest.Disks = archive.DisksAt(at)
		err = r.addLosses(ctx, w.manifest, before)
	}
	if err == nil {
		err = w.finish(ctx, time.UnixMilli(at.GetUnixMillis()), before)
	}
	if err != nil {
		return nil, fmt.Errorf("%w\nThe backup is not complete. Run the same command again to resume it", err)
	}
	if o.cutBackup != nil {
		o.cutBackup.onManifestSaved(ctx, w.manifest)
	}
	if all := before.Listing.BackupMoments(); len(all) > 0 && all[len(all)-1].Sub(w.manifest.Moment) > archive.MaxClockSkew {
		o.Notify(fmt.Sprintf("an earlier backup is dated %s, after this one: the cluster's clock was wrong then, or is wrong now. "+
			"'kring backup delete' removes a backup", archive.FormatMoment(all[len(all)-1])))
	}
	for _, l := range w.manifest.Losses {
		o.Notify(fmt.Sprintf("warning: %s. Pruning keeps that moment, and standbys stop there. %s", l, l.Advice(t.String())))
	}
	before.RemoveBarriers(ctx, w.manifest.Moment, o.RunOptions)
	err = r.cleanUp(ctx, w)
	return &TakeResult{Summary: w.manifest.Summary(), Target: t.String(), HeldMicros: at.GetHeldMicros(), Deleted: r.deletedBackups}, err
}

// checkRestores refuses a plain backup of a cluster whose restore is not complete, because it would pass for the newest
// state of all keys. The restore of a prefix must not cost the other keys their backups.
func (r *backupRun) checkRestores(at *kringv1.BackupPositions) error {
	switch closed := string(at.GetRestoring()); {
	case !restoring.Find(closed, "").Open && r.cutBackup == nil:
		return errors.New("the restore of this cluster is not finished, so keys are missing: complete it, or run " +
			"'kring restore --abandon'")
	case closed != "":
		r.Notify("warning: a restore is not finished, so this backup cannot restore its range")
	}
	return nil
}

// TimeUntilDue returns how long a schedule with this interval must wait for its next backup, and the ID of the cluster. It refuses
// a target that Take would refuse.
func TimeUntilDue(ctx context.Context, c archive.Cluster, t target.Target, o TakeOptions, every time.Duration) (wait time.Duration, cluster string, _ error) {
	at, backups, err := readClusterAndCatalog(ctx, c, t, &o)
	if err != nil {
		return 0, "", err
	}
	last, cluster := backups.LastBackup(), at.GetClusterId()
	ownAndComplete := last != nil && last.State == archive.Complete && last.Cluster == cluster
	if !ownAndComplete || !slices.Equal(last.Manifest.PublicKeys, o.PublicKeys.Names()) {
		return 0, cluster, nil
	}
	age := time.UnixMilli(at.GetUnixMillis()).Sub(last.Moment)
	if age < -archive.MaxClockSkew {
		return 0, cluster, nil
	}
	return min(max(every-age, 0), every), cluster, nil
}

// readClusterAndCatalog reads the cluster's positions and the target's newest backups, and checks that they belong together.
func readClusterAndCatalog(ctx context.Context, c archive.Cluster, t target.Target, o *TakeOptions) (*kringv1.BackupPositions, *archive.Catalog, error) {
	at, err := c.Positions(ctx, false)
	if err != nil {
		return nil, nil, err
	}
	sizes, err := archive.List(ctx, t)
	if err != nil {
		return nil, nil, err
	}
	backups, err := archive.ReadManifests(ctx, t, o.RunOptions, sizes, time.UnixMilli(at.GetUnixMillis()))
	if err != nil {
		return nil, nil, err
	}
	return at, backups, checkTargetOwner(ctx, backups, at.GetClusterId(), o)
}

// begin makes room, claims the target, and chooses what the backup builds on. It returns the target's state after the claim.
func (r *backupRun) begin(ctx context.Context) (*writer, *archive.Catalog, error) {
	// The first check keeps a run for the wrong cluster from stopping the right one.
	at, backups, err := readClusterAndCatalog(ctx, r.cluster, r.target, &r.TakeOptions)
	if err != nil {
		return nil, nil, err
	}
	r.clusterID = at.GetClusterId()
	r.pruneBeforeBackup(ctx)
	limit := cmp.Or(r.fileBytes, knob.Value("backup.file-bytes", targetFileBytes))
	w := &writer{target: r.target, publicKeys: r.PublicKeys, maxFileBytes: limit, lastFlush: time.Now()}
	w.claim, err = newClaim(ctx, r.target, archive.ClaimFiles, backups.Listing)
	if errors.Is(err, target.ErrFull) && deletePartialFiles(ctx, r.target, backups.Listing) == nil {
		w.claim, err = newClaim(ctx, r.target, archive.ClaimFiles, backups.Listing)
	}
	if err != nil {
		return nil, nil, err
	}
	if _, backups, err = readClusterAndCatalog(ctx, r.cluster, r.target, &r.TakeOptions); err != nil {
		return nil, nil, err
	}
	if r.cutBackup == nil { // a continuous backup has done that with its own claim
		if err := stopForeignContinuous(ctx, backups, r.clusterID); err != nil {
			return nil, nil, err
		}
	}
	r.nodeStartIDs, w.checkpoint = archive.FetchNodeStartIDs(ctx, r.cluster, r.RunOptions), archive.CheckpointFiles.Newest(backups.Listing)
	r.losses = backups.HeldLosses()
	if w.manifest, err = r.chooseBase(ctx, backups); err != nil {
		return nil, nil, err
	}
	return w, backups, r.checkpointLosses(ctx, w, backups)
}

// pruneBeforeBackup applies Keep before anything is written, because a full target has no room even for a claim.
func (r *backupRun) pruneBeforeBackup(ctx context.Context) {
	if err := r.prune(ctx, nil); err != nil {
		r.Notify(fmt.Sprintf("old backups stay for now: %v", err))
	}
}

// copyTo runs a copier beside the writer, and returns the exact positions that the pages reach.
func (r *backupRun) copyTo(ctx context.Context, w *writer) (at *kringv1.BackupPositions, err error) {
	steps := make(chan *copiedPage, maxQueuedPages)
	from := &copier{cluster: r.cluster, clusterID: r.clusterID, options: &r.TakeOptions, pages: steps, nodeStartIDs: r.nodeStartIDs}
	for _, p := range w.manifest.Partitions {
		from.partitions = append(from.partitions, partitionProgress{Position: p})
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() (err error) {
		defer close(steps)
		at, err = from.run(ctx)
		return err
	})
	group.Go(func() error {
		for s := range steps {
			if err := w.add(ctx, s); err != nil {
				return err
			}
		}
		return nil
	})
	err = group.Wait()
	w.manifest.Starts = from.nodeStartIDs
	return at, err
}

// cleanUp tells the coordinators of a complete backup, and deletes what is no longer needed.
func (r *backupRun) cleanUp(ctx context.Context, w *writer) error {
	if w.checkpoint.Exists && !w.checkpoint.Immutable {
		if err := r.target.Delete(ctx, w.checkpoint.File()); err != nil && !errors.Is(err, target.ErrRefused) {
			r.Notify(fmt.Sprintf("later backups ignore a file that stays: %v", err))
		}
	}
	note := &kringv1.NoteBackupRequest{BackupUnixMillis: w.manifest.Moment.UnixMilli(), TargetHash: r.TargetHash}
	var err error
	if note.Losses, err = lossReport(ctx, r.target, w.manifest.Losses, w.manifest.SeqFloorSum()); err != nil {
		r.Notify(fmt.Sprintf("kring status may not show the held moments: %v", err))
	}
	r.fetchNotes = archive.LazyUpdateNotes(ctx, r.cluster, note)
	if _, err := r.fetchNotes(); err != nil {
		r.Notify(fmt.Sprintf("the backup is complete, but the coordinators have not noted it (%v): kring status and the metrics do not "+
			"show it, and old backups stay", err))
		return nil
	}
	switch err := r.prune(ctx, w); {
	case errors.Is(err, target.ErrRefused):
		r.Notify(fmt.Sprintf("old backups stay, because the target forbids deleting them: %v", err))
	case err != nil:
		return fmt.Errorf("the backup is complete, but old ones stay: %w", err)
	}
	return nil
}

// prune applies Keep. finished is the writer of this run; nil before its backup. The first pass says nothing that the
// second one repeats.
func (r *backupRun) prune(ctx context.Context, finished *writer) error {
	if r.Keep.KeepsAll() {
		return nil
	}
	p := &pruner{RunOptions: r.RunOptions, target: r.target, fetchNotes: r.fetchNotes, finishedWriter: finished, retention: r.Keep, gracePeriod: r.gracePeriod}
	if finished == nil {
		p.Notify = func(string) {}
	}
	err := p.run(ctx, p.expiredBackups)
	r.deletedBackups += len(p.result.Deleted)
	if finished == nil && errors.Is(err, target.ErrRefused) {
		return nil
	}
	return err
}
