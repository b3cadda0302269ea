package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// StreamCluster is what a stream needs of a cluster. rest.Backups implements it.
type StreamCluster interface {
	Cluster
	// Cut returns exact positions. Unlike Positions, it makes no node keep more of its log.
	Cut(ctx context.Context) (*kringv1.BackupPositions, error)
	ReadLogs(ctx context.Context, req *kringv1.ReadLogsRequest) (*kringv1.LogPages, error)
}

// StreamOptions are the options of Stream. The functions must be set.
type StreamOptions struct {
	TakeOptions
	Every   time.Duration        // between two backups
	OnBegin func(cluster string) // the stream has resumed, or has begun a period
	OnTaken func(taken *Taken, took time.Duration)

	segmentBytes int // 0: fileBytes
}

const (
	cutEvery = time.Second
	// If holds are long, as with distant primaries, the stream takes fewer cuts: writes wait for at most one part in holdPart
	// of the time. Cuts are still at most longestInterval apart.
	holdPart        = 50
	longestInterval = 10 * time.Second
	reportEvery     = 5 * time.Second // each report is a decision of the coordinators
	// A backup of unchanged keys would cost more requests than a day of the stream. One a day keeps the tokens and the settings
	// fresh, and KringBackupOld silent.
	idleBackupEvery  = 24 * time.Hour
	retryBackupAfter = time.Minute
)

// ErrSuperseded means that another process has begun to stream into the target.
var ErrSuperseded = errors.New("a newer kring backup --continuous has taken over")

// streamer is one run of Stream.
type streamer struct {
	StreamOptions
	cluster StreamCluster
	target  target.Target
	id      string // of the cluster
	claim   *claim
	saved   atomic.Int64 // the newest moment whose state is in the target

	mu      sync.Mutex // of a whole step, and of the fields below
	tip     *tip       // nil: a backup must begin a period
	base    *manifest  // the newest backup of the period
	failure error      // of a step; tip is then ahead of the target
	held    time.Duration
}

// Stream saves every change of the keys in a target, and takes backups beside that. It returns only with an error. The
// next call resumes where the target ends.
func Stream(ctx context.Context, c StreamCluster, t target.Target, o StreamOptions) error {
	s, err := openStream(ctx, c, t, o)
	if err != nil {
		return err
	}
	// If no period lasts, the backups that begin them must not push out all older ones at once.
	for wait := (backoff.Backoff{Base: cutEvery, Max: retryBackupAfter}); ; {
		began := time.Now()
		group, period := errgroup.WithContext(ctx)
		for _, loop := range []func(context.Context) error{s.cutLoop, s.backupLoop, s.reportLoop} {
			group.Go(func() error { return loop(period) })
		}
		if err := s.endPeriod(group.Wait()); err != nil {
			return err
		}
		if time.Since(began) > retryBackupAfter {
			wait.Reset()
		}
		if !backoff.Pause(ctx, wait.Next()) {
			return context.Cause(ctx)
		}
	}
}

// AbandonStream tells the coordinators to expect no stream any more. It reports whether they had expected one.
func AbandonStream(ctx context.Context, c Cluster) (bool, error) {
	notes, err := c.Note(ctx, &kringv1.NoteBackupRequest{})
	if err != nil || notes.GetStreamUnixMillis() == 0 {
		return false, err
	}
	_, err = c.Note(ctx, &kringv1.NoteBackupRequest{ForgetStream: true})
	return true, err
}

// openStream claims the target's stream, and resumes it if that is possible.
func openStream(ctx context.Context, c StreamCluster, t target.Target, o StreamOptions) (*streamer, error) {
	at, backups, err := look(ctx, c, t, &o.TakeOptions)
	if err != nil {
		return nil, err
	}
	s := &streamer{StreamOptions: o, cluster: c, target: t, id: at.GetClusterId()}
	if _, err := c.ReadLogs(ctx, &kringv1.ReadLogsRequest{ClusterId: s.id}); err != nil { // the cluster may not serve streams
		return nil, err
	}
	if s.claim, err = newClaim(ctx, t, streamClaims, backups.sizes); err != nil {
		return nil, err
	}
	if _, backups, err = look(ctx, c, t, &o.TakeOptions); err != nil { // the earlier stream may have begun a folder before the claim
		return nil, err
	}
	return s, s.endPeriod(s.resume(ctx, backups))
}

// endPeriod prepares a new period if err is an obstacle. It returns any other error.
func (s *streamer) endPeriod(err error) error {
	if !errors.As(err, new(obstacle)) {
		return err
	}
	s.Say(fmt.Sprintf("the period has ended, because %v. A backup begins the next one, and no moment is saved until then", err))
	s.tip, s.base, s.failure = nil, nil, nil
	return nil
}

// resume continues after the last segment of the newest backup. The next step proves that the logs continue there.
func (s *streamer) resume(ctx context.Context, c *catalog) error {
	bases := c.bases()
	if len(bases) == 0 {
		return nil
	}
	base := bases[len(bases)-1]
	switch {
	case base.State != Complete:
		return obstacle{base.err}
	case base.Cluster != s.id:
		return obstaclef("the earlier stream is of another cluster")
	case !slices.Equal(base.m.PublicKeys, s.PublicKeys.Names()):
		return obstaclef("the encryption has changed")
	}
	end, err := c.readTip(ctx, base.m)
	if errors.Is(err, ErrDamaged) || errors.Is(err, target.ErrArchived) {
		return obstacle{err}
	}
	if err != nil {
		return err
	}
	if err := end.beginFolder(ctx, s.target, newFolderID()); err != nil {
		return err
	}
	s.tip, s.base = end, base.m
	s.Say(fmt.Sprintf("resuming the stream in %s after %s", s.target, Stamp(timeOf(end.moment))))
	s.OnBegin(s.id)
	return nil
}

func (s *streamer) cutLoop(ctx context.Context) error {
	for {
		began := time.Now()
		s.mu.Lock()
		_, err := s.step(ctx, false)
		interval := min(max(holdPart*s.held, cutEvery), longestInterval)
		s.mu.Unlock()
		if err != nil {
			return err
		}
		if !backoff.Pause(ctx, interval-time.Since(began)) {
			return context.Cause(ctx)
		}
	}
}

// backupLoop returns the error of a backup that should begin a period. It repeats other backups.
func (s *streamer) backupLoop(ctx context.Context) error {
	for wait := time.Duration(0); backoff.Pause(ctx, wait); {
		wait = cutEvery
		if !s.backupDue() {
			continue
		}
		err := s.takeBackup(ctx)
		s.mu.Lock()
		begun, failure := s.tip != nil, s.failure
		s.mu.Unlock()
		switch {
		case failure != nil:
			return failure
		case err == nil:
		case !begun || ctx.Err() != nil:
			return err
		default:
			wait = min(s.Every, retryBackupAfter)
			s.Say(fmt.Sprintf("the stream continues, but a backup beside it has failed: %v", err))
		}
	}
	return context.Cause(ctx)
}

func (s *streamer) backupDue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tip == nil {
		return true
	}
	age := timeOf(s.tip.moment).Sub(s.base.Moment)
	idle := slices.EqualFunc(s.tip.positions, s.base.Partitions, func(a, b position) bool { return a.Seq == b.Seq })
	return age >= s.Every && (!idle || age >= idleBackupEvery)
}

func (s *streamer) takeBackup(ctx context.Context) error {
	o, began := s.TakeOptions, time.Now()
	o.stream = &streamBackup{StreamCluster: s.cluster, streamer: s, period: ctx}
	s.mu.Lock()
	if s.tip != nil { // no operator waits for this backup
		o.Progress = func(string, int64, int64) {}
	}
	s.mu.Unlock()
	taken, err := Take(ctx, o.stream, s.target, o)
	if taken != nil {
		s.OnTaken(taken, time.Since(began))
	}
	return err
}

// streamBackup is the cluster for a backup whose moment is a cut of the stream. So a folder begins exactly at the backup's
// state, and the holds of both cannot collide.
type streamBackup struct {
	StreamCluster
	streamer *streamer
	period   context.Context // for steps, which must not fail with the backup
	folder   string          // that begins at the last exact positions
}

func (b *streamBackup) Positions(ctx context.Context, exact bool) (*kringv1.BackupPositions, error) {
	s := b.streamer
	if !exact {
		return s.cluster.Positions(ctx, false)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	b.folder = newFolderID()
	if s.tip == nil {
		return s.cluster.Positions(ctx, true)
	}
	at, err := s.step(b.period, true)
	if err == nil {
		s.failure = s.tip.beginFolder(b.period, s.target, b.folder)
	}
	if s.failure == nil { // a stream that claims the target after this check sees the folder, and continues it
		s.failure = s.claim.check(b.period)
	}
	return at, s.failure
}

// folderID returns the folder for the manifest. b may be nil.
func (b *streamBackup) folderID() string {
	if b == nil {
		return ""
	}
	return b.folder
}

// complete is called when the manifest is in the target. A new period does not wait for the pruning, which may take longer than
// the logs last.
func (b *streamBackup) complete(ctx context.Context, m *manifest) {
	s := b.streamer
	s.mu.Lock()
	defer s.mu.Unlock()
	s.base, s.TakeOver = m, false
	if s.tip == nil {
		s.tip = newTip(m, noFolder)
		s.failure = s.tip.beginFolder(ctx, s.target, b.folder)
		s.Say(fmt.Sprintf("a period begins at %s: the stream now saves the changes of every second", Stamp(m.Moment)))
		s.OnBegin(s.id)
	}
}

// reportLoop tells the coordinators how far the stream is. The stream continues without them.
func (s *streamer) reportLoop(ctx context.Context) error {
	var reported int64
	for failed := false; backoff.Pause(ctx, cutEvery); {
		saved := s.saved.Load()
		if timeOf(saved).Sub(timeOf(reported)).Abs() < reportEvery {
			continue
		}
		_, err := noteOnce(ctx, s.cluster, &kringv1.NoteBackupRequest{StreamUnixMillis: saved})()
		if err != nil && !failed && ctx.Err() == nil {
			s.Say(fmt.Sprintf("the stream continues, but kring status and the metrics do not show that: %v", err))
		}
		reported, failed = saved, err != nil
	}
	return context.Cause(ctx)
}
