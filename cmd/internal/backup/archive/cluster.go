package archive

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Cluster is what backups and restores need of a cluster. Each call retries for a limited time. rest.BackupClient implements it.
type Cluster interface {
	Positions(ctx context.Context, exact bool) (*kringv1.BackupPositions, error)
	ReadPage(ctx context.Context, req *kringv1.ReadPageRequest) (*kringv1.ReadPageResponse, error)
	UpdateNotes(ctx context.Context, req *kringv1.NoteBackupRequest) (*kringv1.BackupNotes, error)
	RestoreKeys(ctx context.Context, req *kringv1.RestoreKeysRequest) (*kringv1.RestoreKeysResponse, error)
	RaiseVersions(ctx context.Context, req *kringv1.RaiseVersionsRequest) error
	HasKeys(ctx context.Context, prefix []byte) (bool, error)
	// NodeStartIDs identifies the processes of the running nodes. It returns nothing if they are not known.
	NodeStartIDs(ctx context.Context) ([]string, error)
}

// CoordinatorTimeout limits the calls to the coordinators without which the work can continue.
const CoordinatorTimeout = 10 * time.Second

// LazyUpdateNotes returns a function that sends req at its first call. A backup needs no coordinators, so the wait is short.
func LazyUpdateNotes(ctx context.Context, c Cluster, req *kringv1.NoteBackupRequest) func() (*kringv1.BackupNotes, error) {
	return sync.OnceValues(func() (*kringv1.BackupNotes, error) {
		ctx, cancel := context.WithTimeout(ctx, CoordinatorTimeout)
		defer cancel()
		return c.UpdateNotes(ctx, req)
	})
}

// NodeStartIDs are the processes of the nodes at one time; empty: not known.
type NodeStartIDs []string

// FetchNodeStartIDs returns the processes of the nodes. It only prints an error, because a backup needs no coordinators.
func FetchNodeStartIDs(ctx context.Context, c Cluster, o RunOptions) NodeStartIDs {
	limited, cancel := context.WithTimeout(ctx, CoordinatorTimeout)
	defer cancel()
	s, err := c.NodeStartIDs(limited)
	if err != nil && ctx.Err() == nil {
		o.Notify(fmt.Sprintf("cannot ask whether the nodes have restarted: %v", err))
	}
	return s
}

// AnyStillRunning reports whether a process has run from then until later. If so, the disks were not all set back in between.
func (s NodeStartIDs) AnyStillRunning(later NodeStartIDs) bool {
	return slices.ContainsFunc(s, func(start string) bool { return slices.Contains(later, start) })
}

// AllEnded reports whether it is known that no process has run from then until later.
func (s NodeStartIDs) AllEnded(later NodeStartIDs) bool {
	return len(s) > 0 && len(later) > 0 && !s.AnyStillRunning(later)
}

// RunOptions has the options of all operations. The functions must be set, and are called concurrently.
type RunOptions struct {
	Parallel int                                   // partitions or files at a time
	Notify   func(text string)                     // tells the operator something
	Progress func(phase string, done, total int64) // counts in a unit that depends on the phase

	SecretKeys crypt.SecretKeys // needed to read the keys of an encrypted backup
}

// InParallel calls do for 0 to count-1, beginning the calls in order, with at most parallel at a time. It stops at an
// error.
func InParallel(ctx context.Context, parallel, count int, do func(ctx context.Context, i int) error) error {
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
