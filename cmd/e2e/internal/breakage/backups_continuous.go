package breakage

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/chaos"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// ContinuousBackup implements faults.Backups with the code of `kring backup --continuous`. One goroutine at a time may
// use it.
type ContinuousBackup struct {
	*Backups
	logger  *slog.Logger
	stop    func() // nil: it has not started
	running sync.WaitGroup
}

var _ faults.Backups = (*ContinuousBackup)(nil)

// backupProgressTimeout is how long BackUpAndRestore waits for a new moment. After a fault, that may take a full
// backup.
const backupProgressTimeout = 2 * time.Minute

// NewContinuousBackup returns a continuous backup of c into dir. It starts at its first use, so that every moment has
// the keys of the load.
func NewContinuousBackup(c *chaos.Cluster, dir string, logger *slog.Logger) (*ContinuousBackup, error) {
	b, err := NewBackups(c.REST(), dir)
	return &ContinuousBackup{Backups: b, logger: logger}, err
}

// Close stops the continuous backup.
func (b *ContinuousBackup) Close() {
	if b.stop != nil {
		b.stop()
	}
	b.running.Wait()
}

func (b *ContinuousBackup) run(ctx context.Context) {
	o := backup.ContinuousOptions{BackupInterval: time.Minute, OnBegin: func(string) {}, OnBackupDone: func(*backup.TakeResult, time.Duration) {}}
	o.RunOptions, o.Keep = quietRunOptions(backupParallel), backup.Retention{Last: 2}
	o.Notify = func(text string) { b.logger.Info("the stream says: " + text) }
	for backoff.Sleep(ctx, time.Second) {
		err := backup.Continuous(ctx, b.cluster, b.target, o)
		b.logger.Info("the stream has stopped", "error", err)
	}
}

// BackUpAndRestore implements faults.Backups. It waits until the continuous backup has reported another moment, and
// restores the newest.
func (b *ContinuousBackup) BackUpAndRestore(ctx context.Context, prefix string) (map[string]string, error) {
	if b.stop == nil {
		var running context.Context
		running, b.stop = context.WithCancel(context.WithoutCancel(ctx))
		b.running.Go(func() { b.run(running) })
	}
	waiting, cancel := context.WithTimeout(ctx, backupProgressTimeout)
	defer cancel()
	first := int64(-1)
	for backoff.Sleep(waiting, 500*time.Millisecond) {
		notes, err := b.cluster.UpdateNotes(waiting, &kringv1.NoteBackupRequest{})
		switch reported := notes.GetStreamUnixMillis(); {
		case err != nil:
			return nil, err
		case first < 0:
			first = reported
		case reported != first && reported != 0:
			return b.restoreValues(ctx, prefix)
		}
	}
	return nil, fmt.Errorf("the stream has reported no new moment: %w", waiting.Err())
}

// Verify returns the periods of the continuous backup, after it has read all their segments.
func (b *ContinuousBackup) Verify(ctx context.Context) ([]readback.Period, error) {
	return readback.Periods(ctx, b.target, quietRunOptions(backupParallel), true)
}
