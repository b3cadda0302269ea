package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// PruneResult says what was deleted, or would be.
type PruneResult struct {
	Target     string      `json:"target"`
	DryRun     bool        `json:"dry_run"`
	Deleted    []time.Time `json:"deleted"` // the moments of the backups
	Kept       int         `json:"kept"`
	FreedBytes int64       `json:"freed_bytes"`
}

// pruner deletes backups. It writes nothing before it has deleted, so it works in a full target. A backup may run beside it.
type pruner struct {
	archive.RunOptions
	target     target.Target
	fetchNotes func() (*kringv1.BackupNotes, error) // nil: there is no cluster to ask
	// The writer of the backup that this process has just completed; nil: none.
	finishedWriter *writer
	retention      Retention     // zero: every backup keeps its segments
	strict         bool          // a backup that must stay is an error
	gracePeriod    time.Duration // see standbyGracePeriod; 0: none

	catalog       *archive.Catalog
	keepsSegments map[*archive.Summary]bool // the backups whose segments the retention keeps
	backupStopped bool                      // the checkpoint no longer counts
	result        PruneResult
}

// Prune deletes the backups that keep does not keep, and the files that no backup needs. It spares held moments, and the backups of
// unfinished restores. c may be nil: only the target then says which those are. The result is valid also with an error.
func Prune(ctx context.Context, c archive.Cluster, t target.Target, o archive.RunOptions, keep Retention, dryRun bool) (*PruneResult, error) {
	if keep.KeepsAll() {
		return new(PruneResult), errors.New("no rule says which backups stay")
	}
	p := newPruner(ctx, c, t, o, dryRun)
	p.retention = keep
	return &p.result, p.run(ctx, p.expiredBackups)
}

// Delete is Prune for the backup of one moment. It refuses the last intact backup, and one that a restore needs.
func Delete(ctx context.Context, c archive.Cluster, t target.Target, o archive.RunOptions, moment time.Time, dryRun bool) (*PruneResult, error) {
	p := newPruner(ctx, c, t, o, dryRun)
	p.strict = true
	return &p.result, p.run(ctx, func(context.Context) ([]*archive.Summary, error) {
		backups := p.catalog.Backups
		i := slices.IndexFunc(backups, func(i *archive.Summary) bool { return i.Moment.Equal(moment) })
		if i < 0 {
			return nil, fmt.Errorf("%s has %w of exactly %s: give a moment from 'kring backup list'", t, archive.ErrNoBackup, archive.FormatMoment(moment))
		}
		return []*archive.Summary{backups[i]}, nil
	})
}

// DeleteUnfinished deletes the backup that was interrupted. If it is running, it stops.
func DeleteUnfinished(ctx context.Context, t target.Target, o archive.RunOptions, dryRun bool) (_ *PruneResult, err error) {
	p := newPruner(ctx, nil, t, o, dryRun)
	if p.catalog, err = archive.ReadCatalog(ctx, t, o, time.Time{}); err != nil {
		return &p.result, err
	}
	m, err := p.catalog.ReadCheckpoint(ctx)
	if m == nil {
		return &p.result, cmp.Or(err, fmt.Errorf("%s has %w that is unfinished", t, archive.ErrNoBackup))
	}
	checkpoint := archive.CheckpointFiles.Newest(p.catalog.Listing)
	if err := p.delete(ctx, checkpoint.File()); err != nil {
		return &p.result, err
	}
	p.result.Kept = len(p.catalog.Backups)
	if err := p.stopBackup(ctx); err != nil && !errors.Is(err, target.ErrFull) { // no backup runs in a full target
		return &p.result, err
	}
	return &p.result, p.sweep(ctx, []*archive.Summary{{Manifest: m}})
}

// stopBackup makes a running backup fail, because it may need files that are about to go.
func (p *pruner) stopBackup(ctx context.Context) (err error) {
	p.backupStopped = true
	if !p.result.DryRun {
		_, err = newClaim(ctx, p.target, archive.ClaimFiles, p.catalog.Listing)
	}
	return err
}

func newPruner(ctx context.Context, c archive.Cluster, t target.Target, o archive.RunOptions, dryRun bool) *pruner {
	p := &pruner{RunOptions: o, target: t, result: PruneResult{Target: t.String(), DryRun: dryRun, Deleted: []time.Time{}}}
	if c != nil {
		p.fetchNotes = archive.LazyUpdateNotes(ctx, c, &kringv1.NoteBackupRequest{})
	}
	return p
}

// run deletes the backups that choose returns. It calls choose again if it finds that a backup is not intact.
func (p *pruner) run(ctx context.Context, choose func(context.Context) ([]*archive.Summary, error)) (err error) {
	if p.catalog, err = archive.ReadCatalog(ctx, p.target, p.RunOptions, time.Time{}); err != nil {
		return err
	}
	obsolete, err := p.planDeletions(ctx, choose)
	if err != nil {
		return err
	}
	var refused error
	var deleted []*archive.Summary
	for _, info := range obsolete {
		switch err := p.delete(ctx, archive.ManifestName(info.Moment)); {
		case errors.Is(err, target.ErrRefused): // a lock may have ended for other backups
			refused = cmp.Or(refused, err)
		case err != nil:
			return err
		default:
			deleted, p.result.Deleted = append(deleted, info), append(p.result.Deleted, info.Moment)
		}
	}
	p.result.Kept = len(p.catalog.Backups) - len(deleted)
	if slices.Contains(deleted, p.catalog.LastBackup()) {
		if err := p.stopBackup(ctx); err != nil {
			return fmt.Errorf("its data files stay until the next prune: %w", err)
		}
	}
	return cmp.Or(p.sweep(ctx, deleted), refused)
}

// expiredBackups returns the backups that keep needs neither for themselves nor for the moments after them.
func (p *pruner) expiredBackups(ctx context.Context) (obsolete []*archive.Summary, err error) {
	if p.keepsSegments, err = backupsKeepingSegments(ctx, p.catalog, p.retention); err != nil {
		return nil, err
	}
	obsolete, err = p.retention.obsoleteBackups(p.catalog.Backups)
	return slices.DeleteFunc(obsolete, func(i *archive.Summary) bool { return p.keepsSegments[i] }), err
}

// planDeletions returns the backups that may go.
func (p *pruner) planDeletions(ctx context.Context, choose func(context.Context) ([]*archive.Summary, error)) ([]*archive.Summary, error) {
	for { // each round ends the plan, or finds a problem in a backup that counted as complete
		obsolete, err := choose(ctx)
		if err != nil {
			return nil, err
		}
		if obsolete, err = p.excludeInUse(ctx, p.excludeNewestSettings(obsolete)); err != nil {
			return nil, err
		}
		files, err := p.filesToCheck(obsolete)
		if err != nil {
			return nil, err
		}
		problems, err := p.catalog.VerifyFiles(ctx, p.RunOptions, files)
		if err != nil || len(problems) == 0 {
			return obsolete, err
		}
		for _, problem := range problems {
			p.Notify(fmt.Sprintf("a backup that should stay is not intact: %v", problem))
			break
		}
		p.catalog.RecordFileProblems(problems)
	}
}

// excludeNewestSettings removes the backups with the newest tokens and settings from obsolete. An operator who names
// such a backup may delete it.
func (p *pruner) excludeNewestSettings(obsolete []*archive.Summary) []*archive.Summary {
	last := newestSettingsBackups(p.catalog.Backups)
	return slices.DeleteFunc(obsolete, func(info *archive.Summary) bool {
		what, spared := last[info]
		if spared && !p.strict {
			p.Notify(fmt.Sprintf("the backup of %s stays: no later one has the cluster's %s", archive.FormatMoment(info.Moment), what))
		}
		return spared && !p.strict
	})
}

// excludeInUse removes the backups of unfinished restores and of held moments from obsolete. Newer backups may lack
// their keys.
func (p *pruner) excludeInUse(ctx context.Context, obsolete []*archive.Summary) (free []*archive.Summary, err error) {
	if len(obsolete) == 0 {
		return nil, nil
	}
	var notes *kringv1.BackupNotes
	if p.fetchNotes != nil {
		if notes, err = p.fetchNotes(); err != nil {
			return nil, fmt.Errorf("cannot ask the coordinators whether a restore needs them: %w", err)
		}
	}
	used, err := usedBackups(ctx, p.catalog, notes)
	if err != nil {
		return nil, err
	}
	for _, info := range obsolete {
		switch reason := used[info.Moment.UnixMilli()]; {
		case reason == "":
			free = append(free, info)
		case p.strict:
			return nil, fmt.Errorf("the backup of %s stays: %s", archive.FormatMoment(info.Moment), reason)
		default:
			p.Notify(fmt.Sprintf("the backup of %s stays: %s", archive.FormatMoment(info.Moment), reason))
		}
	}
	return free, nil
}

// usedBackups says which restore or loss needs the backup of each moment. For the cluster that has answered, its notes decide.
func usedBackups(ctx context.Context, c *archive.Catalog, notes *kringv1.BackupNotes) (map[int64]string, error) {
	used := make(map[int64]string)
	for _, pin := range c.Listing.Pins() {
		if !pin.Expired() && (notes == nil || pin.ClusterHash != archive.ShortHash(notes.GetClusterId())) {
			used[pin.Moment] = fmt.Sprintf("a restore of it began at %s and is not finished. Complete that, or remove the file %s",
				archive.FormatMoment(time.UnixMilli(pin.StartMillis)), pin.Name())
		}
	}
	for _, r := range notes.GetRestores() {
		moment := archive.TimeFromMillis(r.GetMomentUnixMillis())
		if !c.Listing.Has(archive.ManifestName(moment)) {
			found, err := c.Find(ctx, moment)
			if err != nil {
				return nil, err
			}
			if found.Moment.Equal(moment) {
				moment = found.BackupMoment
			}
		}
		used[moment.UnixMilli()] = "a restore of it is not finished. Complete that, or run 'kring restore --abandon'"
	}
	for _, l := range c.HeldLosses() {
		used[c.NewestBackupWithLoss(l).Moment.UnixMilli()] = "it is the newest one that records a held loss: take another backup first"
		used[l.Backup.UnixMilli()] = fmt.Sprintf("%s. %s", l, l.Advice(c.Target.String()))
	}
	return used, nil
}

// filesToCheck returns the fewest files that prove that no last intact backup is among obsolete. They are the files of
// one remaining backup, without those that every complete obsolete backup needs too, and without those just written.
func (p *pruner) filesToCheck(obsolete []*archive.Summary) ([]archive.File, error) {
	users, complete, isObsolete := make(map[archive.File]int), 0, make(map[*archive.Summary]bool)
	for _, info := range obsolete {
		isObsolete[info] = true
		if info.State == archive.Damaged {
			continue
		}
		complete++
		for _, f := range info.Files() {
			users[f]++
		}
	}
	if complete == 0 {
		return nil, nil
	}
	if p.finishedWriter != nil {
		for _, f := range p.finishedWriter.manifest.NewFiles() {
			users[f] = complete
		}
	}
	var best *archive.Manifest
	reason := errors.New("take a new one first")
	for _, info := range p.catalog.Backups {
		if info.State == archive.Unreadable && !isObsolete[info] {
			reason = info.Err
		}
		if info.State != archive.Complete || isObsolete[info] {
			continue
		}
		rest := &archive.Manifest{Files: slices.DeleteFunc(slices.Clone(info.Files()), func(f archive.File) bool { return users[f] == complete })}
		if best == nil || rest.Bytes() < best.Bytes() {
			best = rest
		}
	}
	if best == nil {
		return nil, fmt.Errorf("the backup of %s stays, because no other one is intact: %w", archive.FormatMoment(obsolete[len(obsolete)-1].Moment), reason)
	}
	return best.Files, nil
}

func (p *pruner) delete(ctx context.Context, name string) error {
	if !p.result.DryRun {
		if err := p.target.Delete(ctx, name); err != nil {
			return err
		}
	}
	p.result.FreedBytes += max(p.catalog.Listing[name], 0)
	return nil
}
