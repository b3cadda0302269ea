package backup

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Cluster is what backups and restores need of a cluster. Each call retries for a limited time. rest.Backups implements it.
type Cluster interface {
	Positions(ctx context.Context, exact bool) (*kringv1.BackupPositions, error)
	ReadPage(ctx context.Context, req *kringv1.ReadPageRequest) (*kringv1.ReadPageResponse, error)
	Note(ctx context.Context, req *kringv1.NoteBackupRequest) (*kringv1.BackupNotes, error)
	RestoreKeys(ctx context.Context, req *kringv1.RestoreKeysRequest) (*kringv1.RestoreKeysResponse, error)
	RaiseVersions(ctx context.Context, req *kringv1.RaiseVersionsRequest) error
	HasKeys(ctx context.Context, prefix []byte) (bool, error)
}

// Common has the options of all operations. All fields must be set. The functions are called concurrently.
type Common struct {
	Parallel int                                   // partitions or files at a time
	Say      func(text string)                     // tells the operator something
	Progress func(phase string, done, total int64) // in a unit that depends on the phase
}

// each calls do for 0 to count-1, beginning the calls in order, with at most parallel at a time. It stops at an error.
func each(ctx context.Context, parallel, count int, do func(ctx context.Context, i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	var next atomic.Int64
	for range min(parallel, count) {
		group.Go(func() error {
			for i := int(next.Add(1) - 1); i < count; i = int(next.Add(1) - 1) {
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
				if err := do(ctx, i); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}
