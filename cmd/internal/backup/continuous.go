package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// ContinuousCluster is what a continuous backup needs of a cluster. rest.Backups implements it.
type ContinuousCluster interface {
	archive.Cluster
	// Cut returns exact positions. Unlike Positions, it makes no node keep more of its log.
	Cut(ctx context.Context) (*kringv1.BackupPositions, error)
	ReadLogs(ctx context.Context, req *kringv1.ReadLogsRequest) (*kringv1.LogPages, error)
}

// ContinuousOptions are the options of Continuous. The functions must be set.
type ContinuousOptions struct {
	TakeOptions
	Every   time.Duration        // between two backups
	OnBegin func(cluster string) // the continuous backup has resumed, or has begun a period
	OnTaken func(taken *Taken, took time.Duration)

	segmentBytes int // 0: fileBytes
}

const (
	cutEvery = time.Second
	// If holds are long, as with distant primaries, the continuous backup takes fewer cuts: writes wait for at most one part in holdPart
	// of the time. Cuts are still at most longestInterval apart.
	holdPart        = 50
	longestInterval = 10 * time.Second
	// stopWithin limits the saving after a signal. Kubernetes kills a process 30 s after that.
	stopWithin = 25 * time.Second
)

// ErrSuperseded means that another process has begun a continuous backup into the target, or that another cluster has taken it over.
var ErrSuperseded = errors.New("a newer kring backup has taken over the continuous backup into")

// final is an error that only a new run can overcome.
type final struct{ error }

func (e final) Unwrap() error { return e.error }

// ends reports whether it is useless to repeat what has failed with err.
func ends(err error) bool {
	return errors.As(err, new(obstacle)) || errors.As(err, new(final)) || errors.Is(err, ErrSuperseded)
}

// continuous is one run of Continuous. Changes pass three stages, so that a slow stage costs no moment: cuts takes the cuts, tip
// reads their logs, and out writes the segments.
type continuous struct {
	ContinuousOptions
	cluster      ContinuousCluster
	target       target.Target
	id           string // of the cluster
	named        *kringv1.StreamTarget
	claim        *claim
	sayUnwatched func()
	mustWrite    atomic.Bool // the next cut needs a segment
	relays       atomic.Bool // the cluster is a standby, so an unchanged state is no current one
	tokens       tokenWatch

	cuts            cutter
	reading         sync.Mutex // of tip, during a request too
	tip             *tip       // nil: a backup must begin a period
	out             outbox
	toRead, toWrite chan struct{} // wake the loops

	mu    sync.Mutex
	base  *archive.Manifest // the newest backup of the period; nil: none has begun
	doubt error             // of the last audit
}

// Continuous saves every change of the keys in a target, and takes backups beside that. When ctx ends, it takes a last cut. It
// returns nil only if the target then has that cut. The next call resumes where the target ends.
func Continuous(ctx context.Context, c ContinuousCluster, t target.Target, o ContinuousOptions) error {
	saving, cancel := outlast(ctx, stopWithin)
	defer cancel()
	s, err := openContinuous(saving, c, t, o)
	if err == nil {
		s.grace = standbyGrace
		err = s.run(ctx)
	}
	if ctx.Err() == nil {
		return err
	}
	if s == nil {
		return fmt.Errorf("the last writes are not saved: %w", err)
	}
	return s.stop(saving)
}

// outlast returns a context that ends some time after parent.
func outlast(parent context.Context, by time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() {
		if backoff.Pause(ctx, by) {
			cancel(fmt.Errorf("the cluster or the target has not answered within %s after the signal", by))
		}
	})
	return ctx, func() { stop(); cancel(nil) }
}

// openContinuous claims the target's continuous backup, and resumes it if that is possible.
func openContinuous(ctx context.Context, c ContinuousCluster, t target.Target, o ContinuousOptions) (*continuous, error) {
	s, err := claimContinuous(ctx, c, t, o)
	if !errors.Is(err, target.ErrFull) {
		return s, err
	}
	newTaker(ctx, c, t, o.TakeOptions).makeRoom(ctx)
	return claimContinuous(ctx, c, t, o)
}

func claimContinuous(ctx context.Context, c ContinuousCluster, t target.Target, o ContinuousOptions) (*continuous, error) {
	at, backups, err := look(ctx, c, t, &o.TakeOptions)
	if err != nil {
		return nil, err
	}
	s := &continuous{ContinuousOptions: o, cluster: c, target: t, id: at.GetClusterId(), toRead: make(chan struct{}, 1), toWrite: make(chan struct{}, 1)}
	s.sayUnwatched = sync.OnceFunc(func() {
		s.Say(fmt.Sprintf("warning: below cluster level %d, this continuous backup hides that another one has stopped. Once all members run this "+
			"release, run 'kring level raise'", ring.StreamTargetLevel))
	})
	if _, err := c.ReadLogs(ctx, &kringv1.ReadLogsRequest{ClusterId: s.id}); err != nil { // the cluster may not serve continuous backups
		return nil, err
	}
	if s.claim, err = newClaim(ctx, t, archive.ContinuousClaims, backups.Sizes); err != nil {
		return nil, err
	}
	s.cuts.cluster, s.cuts.say, s.out.target, s.out.claim = c, o.Say, t, s.claim
	// The earlier continuous backup may have begun a folder before the claim.
	if backups, err = archive.ReadCatalog(ctx, t, o.RunOptions, archive.TimeOf(at.GetUnixMillis())); err != nil {
		return nil, err
	}
	if s.named, err = identify(ctx, t, backups.Sizes); err != nil {
		return nil, err
	}
	if err := s.endPeriod(s.resume(ctx, backups)); err != nil {
		return nil, err
	}
	return s, nil
}

// resume continues after the last segment of the newest backup. The next step proves that the logs continue there.
func (s *continuous) resume(ctx context.Context, c *archive.Catalog) error {
	ch, ok := c.LastChain()
	switch {
	case ch.Base == nil:
		return nil
	case !ok || ch.Base.Cluster != s.id:
		return obstaclef("another cluster has used the target")
	case ch.Base.State != archive.Complete:
		return obstacle{ch.Base.Err}
	case !slices.Equal(ch.Base.Manifest.PublicKeys, s.PublicKeys.Names()):
		return obstaclef("the encryption has changed")
	}
	end, err := c.End(ctx)
	if err != nil {
		return err
	}
	ch.Path[len(ch.Path)-1] = end // the earlier continuous backup may still add segments
	t, err := readTip(ctx, c, ch)
	if errors.Is(err, archive.ErrDamaged) || errors.Is(err, target.ErrArchived) {
		return obstacle{err}
	}
	if err != nil {
		return err
	}
	s.begin(ch.Base.Manifest, t, end, archive.NewFolderID())
	if err := cmp.Or(s.out.flush(ctx), s.cuts.restart(func() error { return nil })); err != nil {
		return err
	}
	s.TakeOver = false
	s.Say(fmt.Sprintf("resuming the continuous backup in %s after %s", s.target, archive.Stamp(archive.TimeOf(t.moment))))
	s.OnBegin(s.id)
	return nil
}

// begin continues the continuous backup after t in a new folder. The target has it up to end.
func (s *continuous) begin(base *archive.Manifest, t *tip, end archive.Stretch, folder string) {
	s.reading.Lock()
	defer s.reading.Unlock()
	s.tip = t
	s.out.reset(t, end)
	t.emitFolder(&s.out, folder)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.base, s.doubt = base, nil
}

func (s *continuous) begun() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.base != nil
}

// proven reports whether a period has begun, and the last audit has found its files.
func (s *continuous) proven() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.base != nil && s.doubt == nil
}

// endPeriod prepares a new period if err is an obstacle. It returns any other error. No loop may run.
func (s *continuous) endPeriod(err error) error {
	if !errors.As(err, new(obstacle)) {
		return err
	}
	s.Say(fmt.Sprintf("the period has ended, because %v. A backup begins the next one, and no moment is saved until then", err))
	s.tip, s.base, s.doubt = nil, nil, nil
	s.out.reset(new(tip), archive.Stretch{Folder: archive.NoFolder})
	return s.cuts.restart(nil)
}

// run runs one period after the other, until ctx ends or the cluster fails.
func (s *continuous) run(ctx context.Context) error {
	// If no period lasts, the backups that begin them must not push out all older ones at once.
	for wait := (backoff.Backoff{Base: cutEvery, Max: retryBackupAfter}); ; {
		began := time.Now()
		group, period := errgroup.WithContext(ctx)
		for _, loop := range []func(context.Context) error{
			s.cutLoop, s.readLoop, s.writeLoop, s.backupLoop, s.auditLoop, s.reportLoop, s.tokenLoop, s.idleMarkerLoop,
		} {
			group.Go(func() error { return loop(period) })
		}
		failure := group.Wait()
		if err := s.drain(ctx); ctx.Err() != nil || errors.Is(err, ErrSuperseded) {
			return err
		}
		if err := s.endPeriod(failure); err != nil {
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

// drain saves the cuts that were taken, as far as the cluster still gives their logs. It waits for the target.
func (s *continuous) drain(ctx context.Context) error {
	for more := true; more && ctx.Err() == nil; {
		var failure error
		for more && failure == nil {
			more, failure = s.readNext(ctx)
		}
		more = failure == nil && s.out.full()
		if err := s.saveIdleTime(); err != nil {
			return err
		}
		if err := s.persist(ctx, s.out.flush); err != nil || failure != nil {
			return cmp.Or(err, failure)
		}
	}
	return context.Cause(ctx)
}

// stop takes a last cut, and returns an error unless a restore finds it in the target.
func (s *continuous) stop(ctx context.Context) error {
	if !s.begun() {
		return errors.New("the last writes are not saved, because the backup that begins a period is not complete: run the command again")
	}
	s.Say("stopping: saving the last changes; a second signal ends the command at once")
	var last *kringv1.BackupPositions
	err := s.saveIdleTime()
	if err == nil {
		var writing errgroup.Group // the segments that wait are saved even if the cluster is gone
		writing.Go(func() error { return s.persist(ctx, s.out.flush) })
		err = s.persist(ctx, func(ctx context.Context) (err error) {
			if last, err = s.step(ctx, true); err == nil {
				_, err = s.audit(ctx)
			}
			if errors.Is(err, archive.ErrDamaged) {
				return final{err}
			}
			return err
		})
		err = cmp.Or(err, writing.Wait())
	}
	if err != nil {
		return fmt.Errorf("the last writes are not saved: %w\nTo save them, start the continuous backup again while the cluster and the target answer", err)
	}
	limited, cancel := context.WithTimeout(ctx, cutEvery)
	defer cancel()
	if _, err := s.report(limited, last.GetUnixMillis(), s.out.savedFence()); err != nil {
		s.Say(fmt.Sprintf("kring status does not show the last moment: %v", err))
	}
	s.Say(fmt.Sprintf("the continuous backup has ended, and %s has all writes up to %s", s.target, archive.Stamp(archive.TimeOf(last.GetUnixMillis()))))
	return nil
}

// persist repeats do until it succeeds, or until that is useless. It tells the operator of failures once a minute, and of the
// success after them.
func (s *continuous) persist(ctx context.Context, do func(context.Context) error) error {
	var last error
	var said time.Time
	for wait := (backoff.Backoff{Base: cutEvery / 4, Max: 2 * cutEvery}); ; {
		switch err := do(ctx); {
		case err == nil && last != nil:
			s.Say("the continuous backup saves again")
			return nil //nolint:nilerr // last is an earlier failure
		case err == nil || ends(err):
			return err
		case ctx.Err() != nil:
			return cmp.Or(last, err)
		default:
			last = err
		}
		if time.Since(said) >= retryBackupAfter {
			said = time.Now()
			s.Say(fmt.Sprintf("warning: the continuous backup cannot save its changes now. It keeps them, and tries again: %v", last))
			if errors.Is(last, target.ErrFull) { // the next backup, which would prune, may be hours away
				newTaker(ctx, s.cluster, s.target, TakeOptions{RunOptions: s.RunOptions, Keep: s.Keep}).makeRoom(ctx)
			}
		}
		if !backoff.Pause(ctx, wait.Next()) {
			return last
		}
	}
}
