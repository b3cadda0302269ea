package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// sweep deletes the files that no backup needs, after the manifests of some backups were deleted.
func (p *pruner) sweep(ctx context.Context, deleted []*archive.Summary) error {
	garbage, err := p.unusedData(ctx, deleted)
	if err != nil {
		return err
	}
	refused := p.sweepSegments(ctx, deleted)
	if refused != nil && !errors.Is(refused, target.ErrRefused) {
		return refused
	}
	for _, name := range append(garbage, p.unusedMarkers(garbage)...) {
		switch err := p.delete(ctx, name); {
		case errors.Is(err, target.ErrRefused):
			refused = cmp.Or(refused, err)
		case err != nil:
			return err
		}
	}
	if p.finishedWriter == nil {
		return refused
	}
	// The claim has lasted until after the listing, so that has no partial file of a newer run.
	if err := p.finishedWriter.claim.check(ctx); err != nil {
		return err
	}
	return cmp.Or(deletePartialFiles(ctx, p.target, p.catalog.Listing), refused)
}

// unusedData returns the data files of the catalog that neither a backup nor a running one needs.
//
// The order of its reads matters. A run that wrote a file of the catalog has the claim, or has lost it. If it has lost the
// claim, its files matter only if the checkpoint or a manifest names them, and both are read later.
func (p *pruner) unusedData(ctx context.Context, deleted []*archive.Summary) ([]string, error) {
	running := p.runningFilePrefix(ctx)
	checkpoint, err := p.catalog.ReadCheckpoint(ctx)
	if errors.Is(err, archive.ErrDamaged) || errors.Is(err, target.ErrArchived) { // no run resumes it
		err = nil
	}
	if err != nil {
		return nil, err
	}
	now, err := archive.List(ctx, p.target)
	if err != nil {
		return nil, err
	}
	unused := make(map[string]bool)
	for name := range p.catalog.Listing {
		unused[name] = archive.DataNamePattern.MatchString(name) && !strings.HasPrefix(name, running)
	}
	for _, info := range deleted {
		for _, f := range info.Files() {
			unused[f.Name] = now.Has(f.Name)
		}
	}
	users := p.remainingBackups(ctx, now, deleted)
	if checkpoint != nil && !p.backupStopped {
		users = append(users, &archive.Summary{Manifest: checkpoint})
	}
	for _, info := range users {
		if info.Manifest == nil { // an operator may have a good copy of the manifest
			p.Notify(fmt.Sprintf("all data files stay, because those of the backup of %s are not known: %v. 'kring backup delete' removes "+
				"that backup", archive.FormatMoment(info.Moment), info.Err))
			return nil, nil
		}
		for _, f := range info.Manifest.Files {
			unused[f.Name] = false
		}
	}
	maps.DeleteFunc(unused, func(_ string, is bool) bool { return !is })
	return slices.Sorted(maps.Keys(unused)), nil
}

// runningFilePrefix returns how the names of the files begin that a running backup may have written.
func (p *pruner) runningFilePrefix(ctx context.Context) string {
	text, err := readClaim(ctx, p.target, archive.ClaimFiles.Newest(p.catalog.Listing))
	if errors.Is(err, fs.ErrNotExist) {
		return "none"
	}
	return filePrefix(text) // after another error, that is all of them
}

// remainingBackups returns the backups in a listing, without the deleted ones. It reads those that the catalog does not have.
func (p *pruner) remainingBackups(ctx context.Context, sizes archive.Listing, deleted []*archive.Summary) (all []*archive.Summary) {
	known := make(map[int64]*archive.Summary)
	for _, info := range p.catalog.Backups {
		known[info.Moment.UnixMilli()] = info
	}
	for _, moment := range sizes.BackupMoments() {
		switch info := known[moment.UnixMilli()]; {
		case slices.Contains(p.catalog.Barriers, archive.ManifestName(moment)):
		case info == nil:
			all = append(all, p.catalog.ReadSummary(ctx, moment))
		case !slices.Contains(deleted, info):
			all = append(all, info)
		}
	}
	return all
}

// unusedMarkers returns the markers that no longer say anything, once garbage is deleted.
func (p *pruner) unusedMarkers(garbage []string) (names []string) {
	sizes, live := p.catalog.Listing, p.catalog.Listing.UnprunedFolders()
	for name := range sizes {
		file, isMarker := strings.CutPrefix(name, archive.DamagedPrefix)
		marksDataFile := isMarker && archive.DataNamePattern.MatchString(file)
		if marksDataFile && (!sizes.Has(file) || slices.Contains(garbage, file)) {
			names = append(names, name)
		}
		if segment, ok := strings.CutPrefix(name, archive.DamagedSegmentPrefix); ok && !live[strings.Split(segment, "-")[0]] {
			names = append(names, name)
		}
		if p.finishedWriter != nil && strings.HasPrefix(name, archive.SuccessorPrefix) {
			names = append(names, name)
		}
	}
	for _, pin := range sizes.Pins() {
		if pin.Expired() {
			names = append(names, pin.Name())
		}
	}
	return names
}

// deletePartialFiles deletes what killed runs have left behind. A running backup fails if it loses its partial file.
func deletePartialFiles(ctx context.Context, t target.Target, sizes archive.Listing) error {
	for name := range sizes {
		if strings.HasPrefix(name, target.PartialPrefix) {
			if err := t.Delete(ctx, name); err != nil {
				return err
			}
		}
	}
	return nil
}
