package backup

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/backup/target"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TakeOptions are the options of Take.
type TakeOptions struct {
	Common
	Full bool // use no file of an earlier backup
	Keep int  // complete backups that stay; 0: all

	fileBytes int           // 0: the constant
	round     time.Duration // 0: roundTime
}

// Taken describes a new backup.
type Taken struct {
	Info
	HeldMicros uint64 `json:"held_micros"` // how long writes waited for its moment
	Deleted    int    `json:"deleted"`     // old backups
}

const (
	waitingSteps = 8 // pages that wait for the writer
	noteTimeout  = 10 * time.Second
)

// Take adds a backup to a target. If it returns both a result and an error, the backup is complete, and old ones stay.
func Take(ctx context.Context, c Cluster, t target.Target, o TakeOptions) (*Taken, error) {
	at, err := c.Positions(ctx, false)
	if err != nil {
		return nil, err
	}
	w := &writer{target: t, limit: cmp.Or(o.fileBytes, fileBytes)}
	if err := w.begin(ctx, at.GetClusterId(), len(at.GetPartitions()), &o); err != nil {
		return nil, err
	}
	before, err := w.prune(ctx, o.Keep, noteOnce(ctx, c, &kringv1.NoteBackupRequest{})) // a lower Keep makes room in a full target
	if err != nil {
		o.Say(fmt.Sprintf("old backups stay for now: %v", err))
	}
	if at, err = copyTo(ctx, c, w, &o); err == nil {
		err = w.finish(ctx, time.UnixMilli(at.GetUnixMillis()))
	}
	if err != nil {
		return nil, fmt.Errorf("%w\nThe backup is not complete. Run the same command again to resume it", err)
	}
	notes := noteOnce(ctx, c, &kringv1.NoteBackupRequest{BackupUnixMillis: w.m.Moment.UnixMilli()})
	if _, err := notes(); err != nil {
		o.Say(fmt.Sprintf("the backup is complete, but the coordinators have not noted it (%v): kring status and the metrics do not "+
			"show it, and old backups stay", err))
		o.Keep = 0
	}
	if err := t.Delete(ctx, checkpointName); err != nil {
		o.Say(fmt.Sprintf("later backups ignore a file that stays: %v", err))
	}
	after, err := w.prune(ctx, o.Keep, notes)
	if err != nil {
		err = fmt.Errorf("the backup is complete, but old ones stay: %w", err)
	}
	return &Taken{Info: w.m.info(), HeldMicros: at.GetHeldMicros(), Deleted: before + after}, err
}

// noteOnce returns a function that sends req at its first call. A backup needs no coordinators, so the wait is short.
func noteOnce(ctx context.Context, c Cluster, req *kringv1.NoteBackupRequest) func() (*kringv1.BackupNotes, error) {
	return sync.OnceValues(func() (*kringv1.BackupNotes, error) {
		ctx, cancel := context.WithTimeout(ctx, noteTimeout)
		defer cancel()
		return c.Note(ctx, req)
	})
}

// copyTo runs a copier beside the writer, and returns the exact positions that the pages reach.
func copyTo(ctx context.Context, c Cluster, w *writer, o *TakeOptions) (at *kringv1.BackupPositions, err error) {
	steps := make(chan *step, waitingSteps)
	from := &copier{cluster: c, id: w.m.Cluster, options: o, steps: steps}
	for _, p := range w.m.Partitions {
		from.partitions = append(from.partitions, copying{position: p})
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
	return at, err
}
