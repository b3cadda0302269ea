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
func (s *ContinuousBackup) Close() {
	if s.stop != nil {
		s.stop()
	}
	s.running.Wait()
}

func (s *ContinuousBackup) run(ctx context.Context) {
	o := backup.ContinuousOptions{BackupInterval: time.Minute, OnBegin: func(string) {}, OnBackupDone: func(*backup.TakeResult, time.Duration) {}}
	o.RunOptions, o.Keep = quietRunOptions(backupParallel), backup.Retention{Last: 2}
	o.Notify = func(text string) { s.logger.Info("the stream says: " + text) }
	for backoff.Sleep(ctx, time.Second) {
		err := backup.Continuous(ctx, s.cluster, s.target, o)
		s.logger.Info("the stream has stopped", "error", err)
	}
}

// BackUpAndRestore implements faults.Backups. It waits until the continuous backup has reported another moment, and
// restores the newest.
func (s *ContinuousBackup) BackUpAndRestore(ctx context.Context, prefix string) (map[string]string, error) {
	if s.stop == nil {
		var running context.Context
		running, s.stop = context.WithCancel(context.WithoutCancel(ctx))
		s.running.Go(func() { s.run(running) })
	}
	waiting, cancel := context.WithTimeout(ctx, backupProgressTimeout)
	defer cancel()
	first := int64(-1)
	for backoff.Sleep(waiting, 500*time.Millisecond) {
		notes, err := s.cluster.UpdateNotes(waiting, &kringv1.NoteBackupRequest{})
		switch reported := notes.GetStreamUnixMillis(); {
		case err != nil:
			return nil, err
		case first < 0:
			first = reported
		case reported != first && reported != 0:
			return s.restoreValues(ctx, prefix)
		}
	}
	return nil, fmt.Errorf("the stream has reported no new moment: %w", waiting.Err())
}

// Verify returns the periods of the continuous backup, after it has read all their segments.
func (s *ContinuousBackup) Verify(ctx context.Context) ([]readback.Period, error) {
	return readback.Periods(ctx, s.target, quietRunOptions(backupParallel), true)
}
