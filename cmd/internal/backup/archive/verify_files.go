package archive

import (
	"context"
	"errors"
	"io/fs"
	"sync/atomic"
)

// Files returns the data files of the backup; nil: its manifest could not be read.
func (s *Summary) Files() []File {
	if s.Manifest == nil {
		return nil
	}
	return s.Manifest.Files
}

// VerifyFiles checks the checksums of data files, and marks those that are damaged. It returns the problem of each file
// that has one.
func (c *Catalog) VerifyFiles(ctx context.Context, o RunOptions, files []File) (map[File]error, error) {
	found := make([]error, len(files))
	var p TimeoutBudget
	var done atomic.Int64
	err := InParallel(ctx, o.Parallel, len(files), func(ctx context.Context, i int) error {
		f := files[i]
		err := RetryOnDamage(func() error {
			b, err := c.Target.Get(ctx, f.Name, 0, f.Bytes)
			if err == nil && Checksum(b) != f.SHA256 {
				return Damagef(f.Name, "its checksum is wrong")
			}
			return err
		})
		if errors.Is(err, fs.ErrNotExist) {
			err = Damagef(f.Name, "it is missing")
		} else if c.Listing.knownDamage(f.Name) == nil {
			MarkDamage(ctx, c.Target, o, err)
		}
		found[i] = err
		o.Progress("reading files", done.Add(1), int64(len(files)))
		return p.FatalError(ctx, err)
	})
	problems := make(map[File]error)
	for i, problem := range found {
		if problem != nil {
			problems[files[i]] = problem
		}
	}
	return problems, err
}

// RecordFileProblems gives each backup the problems of its files.
func (c *Catalog) RecordFileProblems(problems map[File]error) {
	for _, info := range c.Backups {
		for _, f := range info.Files() {
			info.RecordProblem(problems[f])
		}
	}
}
