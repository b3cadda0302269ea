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

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// sweep deletes the files that no backup needs, after the manifests of some backups were deleted.
func (p *pruner) sweep(ctx context.Context, deleted []*Info) error {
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
	if p.own == nil {
		return refused
	}
	// The claim has lasted until after the listing, so that has no partial file of a newer run.
	if err := p.own.claim.check(ctx); err != nil {
		return err
	}
	return cmp.Or(deletePartialFiles(ctx, p.target, p.catalog.sizes), refused)
}

// unusedData returns the data files of the catalog that neither a backup nor a running one needs.
//
// The order of its reads matters. A run that wrote a file of the catalog has the claim, or has lost it. If it has lost the
// claim, its files matter only if the checkpoint or a manifest names them, and both are read later.
func (p *pruner) unusedData(ctx context.Context, deleted []*Info) ([]string, error) {
	running := p.runningPrefix(ctx)
	checkpoint, err := p.catalog.checkpoint(ctx)
	if errors.Is(err, ErrDamaged) || errors.Is(err, target.ErrArchived) { // no run resumes it
		err = nil
	}
	if err != nil {
		return nil, err
	}
	now, err := p.target.List(ctx)
	if err != nil {
		return nil, err
	}
	unused := make(map[string]bool)
	for name := range p.catalog.sizes {
		unused[name] = dataName.MatchString(name) && !strings.HasPrefix(name, running)
	}
	for _, info := range deleted {
		for _, f := range info.files() {
			unused[f.Name] = listed(now, f.Name)
		}
	}
	users := p.remaining(ctx, now, deleted)
	if checkpoint != nil && !p.stopped {
		users = append(users, &Info{m: checkpoint})
	}
	for _, info := range users {
		if info.m == nil { // an operator may have a good copy of the manifest
			p.Say(fmt.Sprintf("all data files stay, because those of the backup of %s are not known: %v. 'kring backup delete' removes "+
				"that backup", Stamp(info.Moment), info.err))
			return nil, nil
		}
		for _, f := range info.m.Files {
			unused[f.Name] = false
		}
	}
	maps.DeleteFunc(unused, func(_ string, is bool) bool { return !is })
	return slices.Sorted(maps.Keys(unused)), nil
}

// runningPrefix returns how the names of the files begin that a running backup may have written.
func (p *pruner) runningPrefix(ctx context.Context) string {
	text, err := readClaim(ctx, p.target, claims.newest(p.catalog.sizes))
	if errors.Is(err, fs.ErrNotExist) {
		return "none"
	}
	return filePrefix(text) // after another error, that is all of them
}

// remaining returns the backups in a listing, without the deleted ones. It reads those that the catalog does not have.
func (p *pruner) remaining(ctx context.Context, sizes map[string]int64, deleted []*Info) (all []*Info) {
	known := make(map[int64]*Info)
	for _, info := range p.catalog.backups {
		known[info.Moment.UnixMilli()] = info
	}
	for _, moment := range moments(sizes) {
		switch info := known[moment.UnixMilli()]; {
		case slices.Contains(p.catalog.barriers, manifestName(moment)):
		case info == nil:
			all = append(all, p.catalog.read(ctx, moment))
		case !slices.Contains(deleted, info):
			all = append(all, info)
		}
	}
	return all
}

// unusedMarkers returns the markers that no longer say anything, once garbage is deleted.
func (p *pruner) unusedMarkers(garbage []string) (names []string) {
	sizes, live := p.catalog.sizes, liveFolders(p.catalog.sizes)
	for name := range sizes {
		if file, ok := strings.CutPrefix(name, damagedPrefix); ok && dataName.MatchString(file) && (!listed(sizes, file) || slices.Contains(garbage, file)) {
			names = append(names, name)
		}
		if segment, ok := strings.CutPrefix(name, damagedSegmentPrefix); ok && !live[strings.Split(segment, "-")[0]] {
			names = append(names, name)
		}
		if p.own != nil && strings.HasPrefix(name, successorPrefix) {
			names = append(names, name)
		}
	}
	for _, pin := range pins(sizes) {
		if pin.expired() {
			names = append(names, pin.name())
		}
	}
	return names
}

// deletePartialFiles deletes what killed runs have left behind. A running backup fails if it loses its partial file.
func deletePartialFiles(ctx context.Context, t target.Target, sizes map[string]int64) error {
	for name := range sizes {
		if strings.HasPrefix(name, target.Partial) {
			if err := t.Delete(ctx, name); err != nil {
				return err
			}
		}
	}
	return nil
}
