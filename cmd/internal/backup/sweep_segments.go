package backup

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
)

// standbyGracePeriod is how long a continuous backup keeps a folder after the next one has begun, whatever the retention says. A standby
// may not have read its last segments yet, and a replica of the target may receive them 15 minutes late.
const standbyGracePeriod = 20 * time.Minute

// sweepSegments deletes the folders of segments that no remaining backup leads to. It reads the manifests after the markers,
// because a continuous backup writes them in the opposite order.
func (p *pruner) sweepSegments(ctx context.Context, deleted []*archive.Summary) error {
	candidates := p.catalog.Listing.Folders()
	if len(candidates) == 0 {
		return nil
	}
	alone, err := p.backupsWithoutSegments(ctx)
	if err != nil {
		return err
	}
	now, err := archive.List(ctx, p.target)
	if err != nil {
		return err
	}
	var reached []string
	for _, info := range p.remainingBackups(ctx, now, deleted) {
		if info.Manifest == nil { // unusedData has said so
			return nil
		}
		if !slices.Contains(alone, info) {
			reached = append(reached, info.Manifest.Folder)
		}
	}
	needed, next := make(map[string]bool), make(map[string][]string)
	for _, f := range now.Folders() {
		next[f.Parent] = append(next[f.Parent], f.ID)
		if f.Parent != archive.NoFolder && time.Since(f.StartTime()).Abs() < p.gracePeriod {
			reached = append(reached, f.Parent)
		}
	}
	for ; len(reached) > 0; reached = reached[1:] {
		if id := reached[0]; !needed[id] {
			needed[id], reached = true, append(reached, next[id]...)
		}
	}
	for _, f := range candidates {
		// An interrupted run may have left segments without a marker.
		if f.ParentSegments > 0 && !needed[f.Parent] && !slices.ContainsFunc(candidates, func(other archive.Folder) bool { return other.ID == f.Parent }) {
			if err := p.deleteSegments(ctx, f.Parent); err != nil {
				return err
			}
		}
		if needed[f.ID] {
			continue
		}
		if err := p.deleteFolder(ctx, f, len(next[f.ID]) > 0); err != nil {
			return err
		}
	}
	return nil
}

// backupsWithoutSegments returns the backups that keep no segments. Otherwise the oldest monthly backup would keep every segment since.
func (p *pruner) backupsWithoutSegments(ctx context.Context) ([]*archive.Summary, error) {
	if p.retention.KeepsAll() {
		return nil, nil
	}
	silent := *p
	silent.Notify = func(string) {}
	return silent.excludeInUse(ctx, slices.DeleteFunc(slices.Clone(p.catalog.Backups), func(i *archive.Summary) bool { return p.keepsSegments[i] }))
}

// deleteFolder deletes a folder so that no reader takes a part of it for damage, and the next run finds the rest after an
// interruption. If another folder continues it, that one's marker names it and counts its segments, so its own marker goes first.
func (p *pruner) deleteFolder(ctx context.Context, f archive.Folder, continued bool) error {
	if continued {
		if err := p.delete(ctx, f.MarkerName()); err != nil {
			return err
		}
	}
	if err := p.deleteSegments(ctx, f.ID); err != nil || continued {
		return err
	}
	return p.delete(ctx, f.MarkerName())
}

func (p *pruner) deleteSegments(ctx context.Context, folder string) error {
	sizes, err := p.target.ListFolder(ctx, archive.FolderPath(folder))
	if err != nil {
		return err
	}
	names := slices.Sorted(maps.Keys(sizes))
	var freed atomic.Int64
	err = archive.InParallel(ctx, p.Parallel, len(names), func(ctx context.Context, i int) error {
		name := names[len(names)-1-i] // what remains still has no gap
		if !p.result.DryRun {
			if err := p.target.Delete(ctx, archive.FolderPath(folder)+"/"+name); err != nil {
				return err
			}
		}
		freed.Add(max(sizes[name], 0))
		return nil
	})
	p.result.FreedBytes += freed.Load()
	return err
}
