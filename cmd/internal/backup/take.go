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
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TakeOptions are the options of Take.
type TakeOptions struct {
	archive.RunOptions
	Full       bool             // use no file of an earlier backup
	Keep       Retention        // the zero value deletes nothing
	PublicKeys crypt.PublicKeys // to encrypt to
	Plain      bool             // allow a backup without encryption after an encrypted one
	TakeOver   bool             // allow a backup after one of another cluster
	Control    archive.Control  // nil: the backup has no settings and tokens
	// OnEmpty is called, maybe twice, if the target has no backup. An error ends the run. It may be nil.
	OnEmpty func(cluster string) error

	atCut     *cutBackup    // nil: the backup is not of a continuous backup
	grace     time.Duration // see standbyGrace; 0: none
	fileBytes int           // 0: the constant
	round     time.Duration // 0: roundTime
}

// Taken describes a new backup.
type Taken struct {
	archive.Summary
	Target     string `json:"target"`
	HeldMicros uint64 `json:"held_micros"` // how long writes waited for its moment
	Deleted    int    `json:"deleted"`     // old backups
}

const waitingSteps = 8 // pages that wait for the writer

// taker is one run of Take.
type taker struct {
	TakeOptions
	cluster archive.Cluster
	target  target.Target
	id      string         // of the cluster
	starts  archive.Starts // at the beginning
	notes   func() (*kringv1.BackupNotes, error)
	losses  []archive.Loss // that are held, and that this backup has found
	deleted int

	compared *kringv1.BackupPositions // by the last search for losses; nil: there was none
}

func newTaker(ctx context.Context, c archive.Cluster, t target.Target, o TakeOptions) *taker {
	return &taker{TakeOptions: o, cluster: c, target: t, notes: archive.NoteOnce(ctx, c, &kringv1.NoteBackupRequest{})}
}

// Take adds a backup to a target. If it returns both a result and an error, the backup is complete, and old ones stay.
func Take(ctx context.Context, c archive.Cluster, t target.Target, o TakeOptions) (*Taken, error) {
	r := newTaker(ctx, c, t, o)
	w, before, err := r.begin(ctx)
	if err != nil {
		return nil, err
	}
	at, err := r.copyTo(ctx, w)
	if err == nil {
		err = r.addSettings(ctx, w.m)
	}
	if err == nil {
		w.m.Folder, w.m.Source = o.atCut.folderID(), at.GetStandby().GetSourceUnixMillis()
		w.m.Disks = archive.DisksAt(at)
		err = r.addLosses(ctx, w.m, before)
	}
	if err == nil {
		err = w.finish(ctx, time.UnixMilli(at.GetUnixMillis()), before)
	}
	if err != nil {
		return nil, fmt.Errorf("%w\nThe backup is not complete. Run the same command again to resume it", err)
	}
	if o.atCut != nil {
		o.atCut.complete(ctx, w.m)
	}
	if all := before.Sizes.Moments(); len(all) > 0 && all[len(all)-1].Sub(w.m.Moment) > archive.ClockSlack {
		o.Say(fmt.Sprintf("an earlier backup is dated %s, after this one: the cluster's clock was wrong then, or is wrong now. "+
			"'kring backup delete' removes a backup", archive.Stamp(all[len(all)-1])))
	}
	for _, l := range w.m.Losses {
		o.Say(fmt.Sprintf("warning: %s. Pruning keeps that moment, and standbys stop there. %s", l, l.Advice(t.String())))
	}
	before.AdjustBarriers(ctx, w.m.Moment, o.RunOptions)
	err = r.cleanUp(ctx, w)
	return &Taken{Summary: w.m.Summary(), Target: t.String(), HeldMicros: at.GetHeldMicros(), Deleted: r.deleted}, err
}

// Due returns how long a schedule with this interval must wait for its next backup, and the ID of the cluster. It refuses
// a target that Take would refuse.
func Due(ctx context.Context, c archive.Cluster, t target.Target, o TakeOptions, every time.Duration) (wait time.Duration, cluster string, _ error) {
	at, backups, err := look(ctx, c, t, &o)
	if err != nil {
		return 0, "", err
	}
	last, cluster := backups.Last(), at.GetClusterId()
	ownAndComplete := last != nil && last.State == archive.Complete && last.Cluster == cluster
	if !ownAndComplete || !slices.Equal(last.Manifest.PublicKeys, o.PublicKeys.Names()) {
		return 0, cluster, nil
	}
	age := time.UnixMilli(at.GetUnixMillis()).Sub(last.Moment)
	if age < -archive.ClockSlack {
		return 0, cluster, nil
	}
	return min(max(every-age, 0), every), cluster, nil
}

// look reads the cluster's positions and the target's newest backups, and checks that they belong together.
func look(ctx context.Context, c archive.Cluster, t target.Target, o *TakeOptions) (*kringv1.BackupPositions, *archive.Catalog, error) {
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
	return at, backups, admit(ctx, backups, at.GetClusterId(), o)
}

// begin makes room, claims the target, and chooses what the backup builds on. It returns the target's state after the claim.
func (r *taker) begin(ctx context.Context) (*writer, *archive.Catalog, error) {
	// The first look keeps a run for the wrong cluster from stopping the right one.
	at, backups, err := look(ctx, r.cluster, r.target, &r.TakeOptions)
	if err != nil {
		return nil, nil, err
	}
	r.id = at.GetClusterId()
	r.makeRoom(ctx)
	limit := cmp.Or(r.fileBytes, knob.Value("backup.file-bytes", fileBytes))
	w := &writer{target: r.target, keys: r.PublicKeys, limit: limit, flushed: time.Now()}
	w.claim, err = newClaim(ctx, r.target, archive.Claims, backups.Sizes)
	if errors.Is(err, target.ErrFull) && deletePartialFiles(ctx, r.target, backups.Sizes) == nil {
		w.claim, err = newClaim(ctx, r.target, archive.Claims, backups.Sizes)
	}
	if err != nil {
		return nil, nil, err
	}
	if _, backups, err = look(ctx, r.cluster, r.target, &r.TakeOptions); err != nil {
		return nil, nil, err
	}
	if r.atCut == nil { // a continuous backup has done that with its own claim
		if err := stopForeignContinuous(ctx, backups, r.id); err != nil {
			return nil, nil, err
		}
	}
	r.starts, w.checkpoint = archive.AskStarts(ctx, r.cluster, r.RunOptions), archive.Checkpoints.Newest(backups.Sizes)
	r.losses = backups.Held()
	if w.m, err = r.chooseBase(ctx, backups); err != nil {
		return nil, nil, err
	}
	return w, backups, r.noteLossEarly(ctx, w, backups)
}

// makeRoom applies Keep before anything is written, because a full target has no room even for a claim.
func (r *taker) makeRoom(ctx context.Context) {
	if err := r.prune(ctx, nil); err != nil {
		r.Say(fmt.Sprintf("old backups stay for now: %v", err))
	}
}

// copyTo runs a copier beside the writer, and returns the exact positions that the pages reach.
func (r *taker) copyTo(ctx context.Context, w *writer) (at *kringv1.BackupPositions, err error) {
	steps := make(chan *step, waitingSteps)
	from := &copier{cluster: r.cluster, id: r.id, options: &r.TakeOptions, steps: steps, starts: r.starts}
	for _, p := range w.m.Partitions {
		from.partitions = append(from.partitions, copying{Position: p})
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
	w.m.Starts = from.starts
	return at, err
}

// cleanUp tells the coordinators of a complete backup, and deletes what is no longer needed.
func (r *taker) cleanUp(ctx context.Context, w *writer) error {
	if w.checkpoint.Exists && !w.checkpoint.Immutable {
		if err := r.target.Delete(ctx, w.checkpoint.File()); err != nil && !errors.Is(err, target.ErrRefused) {
			r.Say(fmt.Sprintf("later backups ignore a file that stays: %v", err))
		}
	}
	note := &kringv1.NoteBackupRequest{BackupUnixMillis: w.m.Moment.UnixMilli()}
	var err error
	if note.Losses, err = lossReport(ctx, r.target, w.m.Losses, w.m.Floors()); err != nil {
		r.Say(fmt.Sprintf("kring status may not show the held moments: %v", err))
	}
	r.notes = archive.NoteOnce(ctx, r.cluster, note)
	if _, err := r.notes(); err != nil {
		r.Say(fmt.Sprintf("the backup is complete, but the coordinators have not noted it (%v): kring status and the metrics do not "+
			"show it, and old backups stay", err))
		return nil
	}
	switch err := r.prune(ctx, w); {
	case errors.Is(err, target.ErrRefused):
		r.Say(fmt.Sprintf("old backups stay, because the target forbids deleting them: %v", err))
	case err != nil:
		return fmt.Errorf("the backup is complete, but old ones stay: %w", err)
	}
	return nil
}

// prune applies Keep. finished is the writer of this run; nil before its backup. The first pass says nothing that the
// second one repeats.
func (r *taker) prune(ctx context.Context, finished *writer) error {
	if r.Keep.KeepsAll() {
		return nil
	}
	p := &pruner{RunOptions: r.RunOptions, target: r.target, notes: r.notes, own: finished, keep: r.Keep, grace: r.grace}
	if finished == nil {
		p.Say = func(string) {}
	}
	err := p.run(ctx, p.expired)
	r.deleted += len(p.result.Deleted)
	if finished == nil && errors.Is(err, target.ErrRefused) {
		return nil
	}
	return err
}
