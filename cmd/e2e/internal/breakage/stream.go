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

// Stream implements faults.Backups with the code of `kring backup --continuous`. One goroutine at a time may use it.
type Stream struct {
	*Backups
	logger  *slog.Logger
	stop    func() // nil: it has not started
	running sync.WaitGroup
}

var _ faults.Backups = (*Stream)(nil)

// streamWithin is how long BackUpAndRestore waits for a new moment. After a fault, that may take a full backup.
const streamWithin = 2 * time.Minute

// NewStream returns a Stream of c into dir. It starts at its first use, so that every moment has the keys of the load.
func NewStream(c *chaos.Cluster, dir string, logger *slog.Logger) (*Stream, error) {
	b, err := NewBackups(c.REST(), dir)
	return &Stream{Backups: b, logger: logger}, err
}

// Close stops the stream.
func (s *Stream) Close() {
	if s.stop != nil {
		s.stop()
	}
	s.running.Wait()
}

func (s *Stream) run(ctx context.Context) {
	o := backup.ContinuousOptions{Every: time.Minute, OnBegin: func(string) {}, OnTaken: func(*backup.Taken, time.Duration) {}}
	o.RunOptions, o.Keep = quiet(backupParallel), backup.Retention{Last: 2}
	o.Say = func(text string) { s.logger.Info("the stream says: " + text) }
	for backoff.Pause(ctx, time.Second) {
		err := backup.Continuous(ctx, s.cluster, s.target, o)
		s.logger.Info("the stream has stopped", "error", err)
	}
}

// BackUpAndRestore implements faults.Backups. It waits until the stream has reported another moment, and restores the newest.
func (s *Stream) BackUpAndRestore(ctx context.Context, prefix string) (map[string]string, error) {
	if s.stop == nil {
		var running context.Context
		running, s.stop = context.WithCancel(context.WithoutCancel(ctx))
		s.running.Go(func() { s.run(running) })
	}
	waiting, cancel := context.WithTimeout(ctx, streamWithin)
	defer cancel()
	first := int64(-1)
	for backoff.Pause(waiting, 500*time.Millisecond) {
		notes, err := s.cluster.Note(waiting, &kringv1.NoteBackupRequest{})
		switch reported := notes.GetStreamUnixMillis(); {
		case err != nil:
			return nil, err
		case first < 0:
			first = reported
		case reported != first && reported != 0:
			return s.values(ctx, prefix)
		}
	}
	return nil, fmt.Errorf("the stream has reported no new moment: %w", waiting.Err())
}

// Verify returns the periods of the stream, after it has read all their segments.
func (s *Stream) Verify(ctx context.Context) ([]readback.Period, error) {
	return readback.Periods(ctx, s.target, quiet(backupParallel), true)
}
