package readback

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// List describes the backups in a target, in the order in which they were taken. It checks the manifests, and the sizes
// of the other files.
func List(ctx context.Context, t target.Target, o archive.RunOptions) ([]archive.Summary, error) {
	c, err := archive.ReadCatalog(ctx, t, o, time.Time{})
	if err != nil {
		return nil, err
	}
	return summarizeBackups(ctx, c, o), nil
}

func summarizeBackups(ctx context.Context, c *archive.Catalog, o archive.RunOptions) []archive.Summary {
	infos := make([]archive.Summary, 0, len(c.Backups)+1)
	for _, info := range c.Backups {
		infos = append(infos, *info)
	}
	switch m, err := c.ReadCheckpoint(ctx); {
	case errors.Is(err, archive.ErrDamaged): // the next backup replaces it
	case err != nil:
		o.Notify(fmt.Sprintf("there may also be an unfinished backup: %v", err))
	case m != nil:
		infos = append(infos, m.Summary())
	}
	return infos
}

// Verify is List, and also checks every byte of the data files. Then it reads the newest complete backup as a restore
// does, and counts its keys. It marks damaged files in the target, and removes the marks of files that are intact again.
func Verify(ctx context.Context, t target.Target, o archive.RunOptions) ([]archive.Summary, error) {
	c, err := archive.ReadCatalog(ctx, t, o, time.Time{})
	if err != nil {
		return nil, err
	}
	if err := verifyFiles(ctx, c, o); err != nil {
		return nil, err
	}
	for _, info := range slices.Backward(c.Backups) {
		if info.State != archive.Complete {
			continue
		}
		if err := countKeys(ctx, info, t, o); err != nil {
			return nil, err
		}
		break
	}
	// A missing file is no problem if its backup was pruned meanwhile.
	now, err := archive.List(ctx, t)
	if err != nil {
		return nil, err
	}
	c.Backups = slices.DeleteFunc(c.Backups, func(i *archive.Summary) bool { return !now.Has(archive.ManifestName(i.Moment)) })
	return summarizeBackups(ctx, c, o), nil
}

// verifyFiles evaluates each backup by its files, whatever earlier checks have found in those.
func verifyFiles(ctx context.Context, c *archive.Catalog, o archive.RunOptions) error {
	unmarked := maps.Clone(c.Listing)
	var files []archive.File
	seen := make(map[archive.File]bool)
	for _, info := range c.Backups {
		for _, f := range info.Files() {
			if !seen[f] && c.Listing[f.Name] == f.Bytes {
				files, seen[f] = append(files, f), true
			}
			delete(unmarked, archive.DamagedPrefix+f.Name)
		}
	}
	problems, err := c.VerifyFiles(ctx, o, files)
	if err != nil {
		return err
	}
	for _, f := range files {
		if marker := archive.DamagedPrefix + f.Name; problems[f] == nil && c.Listing.Has(marker) {
			if err := c.Target.Delete(ctx, marker); err != nil {
				o.Notify(fmt.Sprintf("%s is intact again, but other commands still refuse it: %v", f.Name, err))
			}
		}
	}
	for _, info := range c.Backups {
		if info.Manifest != nil {
			info.State, info.Problem, info.Err = archive.Complete, "", nil
			info.RecordProblem(info.Manifest.CheckListing(unmarked))
		}
	}
	c.RecordFileProblems(problems)
	return nil
}

// countKeys sets Keys or a problem. It returns an error only if ctx has ended.
func countKeys(ctx context.Context, i *archive.Summary, t target.Target, o archive.RunOptions) error {
	if i.Encrypted && o.SecretKeys.Empty() {
		o.Notify("all checksums are checked. To also decrypt the newest backup and count its keys, give --decrypt-with")
		return nil
	}
	var counts []int64
	err := archive.RetryOnDamage(func() error {
		r, err := newReader(ctx, t, i.Manifest, nil, o)
		if err == nil {
			counts, err = r.countKeys(ctx, o, func(*record) error { return nil })
		}
		return err
	})
	if err == nil && i.Manifest.Settings != nil {
		_, err = i.Manifest.ReadSettings(o.SecretKeys)
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err == nil:
		i.Keys = new(sum(counts))
	default:
		archive.MarkDamage(ctx, t, o, err)
	}
	i.RecordProblem(err)
	return nil
}

// HeldLosses returns the losses in a target that no operator has released, oldest first.
func HeldLosses(ctx context.Context, t target.Target, o archive.RunOptions) ([]archive.Loss, error) {
	c, err := archive.ReadCatalog(ctx, t, o, time.Time{})
	if err != nil {
		return nil, err
	}
	return c.HeldLosses(), nil
}
