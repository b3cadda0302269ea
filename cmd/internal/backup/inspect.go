package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// List describes the backups in a target, in the order in which they were taken. It checks the manifests, and the sizes
// of the other files.
func List(ctx context.Context, t target.Target, o Common) ([]Info, error) {
	c, err := readCatalog(ctx, t, o, time.Time{})
	if err != nil {
		return nil, err
	}
	return c.describe(ctx, o), nil
}

func (c *catalog) describe(ctx context.Context, o Common) []Info {
	infos := make([]Info, 0, len(c.backups)+1)
	for _, info := range c.backups {
		infos = append(infos, *info)
	}
	switch m, err := c.checkpoint(ctx); {
	case errors.Is(err, ErrDamaged): // the next backup replaces it
	case err != nil:
		o.Say(fmt.Sprintf("there may also be an unfinished backup: %v", err))
	case m != nil:
		infos = append(infos, m.info())
	}
	return infos
}

// Verify is List, and also checks every byte of the data files. Then it reads the newest complete backup as a restore
// does, and counts its keys. It marks damaged files in the target, and removes the marks of files that are intact again.
func Verify(ctx context.Context, t target.Target, o Common) ([]Info, error) {
	c, err := readCatalog(ctx, t, o, time.Time{})
	if err != nil {
		return nil, err
	}
	if err := c.verifyFiles(ctx, o); err != nil {
		return nil, err
	}
	for _, info := range slices.Backward(c.backups) {
		if info.State != Complete {
			continue
		}
		if err := info.countKeys(ctx, t, o); err != nil {
			return nil, err
		}
		break
	}
	// A missing file is no problem if its backup was pruned meanwhile.
	now, err := t.List(ctx)
	if err != nil {
		return nil, err
	}
	c.backups = slices.DeleteFunc(c.backups, func(i *Info) bool { return !listed(now, manifestName(i.Moment)) })
	return c.describe(ctx, o), nil
}

// verifyFiles judges each backup by its files, whatever earlier checks have found in those.
func (c *catalog) verifyFiles(ctx context.Context, o Common) error {
	unmarked := maps.Clone(c.sizes)
	var files []file
	seen := make(map[file]bool)
	for _, info := range c.backups {
		for _, f := range info.files() {
			if !seen[f] && c.sizes[f.Name] == f.Bytes {
				files, seen[f] = append(files, f), true
			}
			delete(unmarked, damagedPrefix+f.Name)
		}
	}
	problems, err := c.readFiles(ctx, o, files)
	if err != nil {
		return err
	}
	for _, f := range files {
		if marker := damagedPrefix + f.Name; problems[f] == nil && listed(c.sizes, marker) {
			if err := c.target.Delete(ctx, marker); err != nil {
				o.Say(fmt.Sprintf("%s is intact again, but other commands still refuse it: %v", f.Name, err))
			}
		}
	}
	for _, info := range c.backups {
		if info.m != nil {
			info.State, info.Problem, info.err = Complete, "", nil
			info.judge(info.m.checkListing(unmarked))
		}
	}
	c.judge(problems)
	return nil
}

func (i *Info) files() []file {
	if i.m == nil {
		return nil
	}
	return i.m.Files
}

// readFiles checks the checksums of data files, and marks those that are damaged. It returns the problem of each file
// that has one.
func (c *catalog) readFiles(ctx context.Context, o Common, files []file) (map[file]error, error) {
	found := make([]error, len(files))
	var p patience
	var done atomic.Int64
	err := each(ctx, o.Parallel, len(files), func(ctx context.Context, i int) error {
		f := files[i]
		err := secondLook(func() error {
			b, err := c.target.Get(ctx, f.Name, 0, f.Bytes)
			if err == nil && checksum(b) != f.SHA256 {
				return damaged(f.Name, "its checksum is wrong")
			}
			return err
		})
		if errors.Is(err, fs.ErrNotExist) {
			err = damaged(f.Name, "it is missing")
		} else if knownDamage(c.sizes, f.Name) == nil {
			markDamage(ctx, c.target, o, err)
		}
		found[i] = err
		o.Progress("reading files", done.Add(1), int64(len(files)))
		return p.fatal(ctx, err)
	})
	problems := make(map[file]error)
	for i, problem := range found {
		if problem != nil {
			problems[files[i]] = problem
		}
	}
	return problems, err
}

// judge gives each backup the problems of its files.
func (c *catalog) judge(problems map[file]error) {
	for _, info := range c.backups {
		for _, f := range info.files() {
			info.judge(problems[f])
		}
	}
}

// countKeys sets Keys or a problem. It returns an error only if ctx has ended.
func (i *Info) countKeys(ctx context.Context, t target.Target, o Common) error {
	if i.Encrypted && o.SecretKeys.Empty() {
		o.Say("all checksums are checked. To also decrypt the newest backup and count its keys, give --decrypt-with")
		return nil
	}
	var counts []int64
	err := secondLook(func() error {
		r, err := newReader(ctx, t, i.m, nil, o)
		if err == nil {
			counts, err = r.count(ctx, o, func(*record) error { return nil })
		}
		return err
	})
	if err == nil && i.m.Settings != nil {
		_, err = i.m.settings(o.SecretKeys)
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err == nil:
		i.Keys = new(sum(counts))
	default:
		markDamage(ctx, t, o, err)
	}
	i.judge(err)
	return nil
}
