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
)

// ContinuousCluster is what a continuous backup needs of a cluster. rest.BackupClient implements it.
type ContinuousCluster interface {
	archive.Cluster
	// Cut returns exact positions. Unlike Positions, it makes no node keep more of its log.
	Cut(ctx context.Context) (*kringv1.BackupPositions, error)
	ReadLogs(ctx context.Context, req *kringv1.ReadLogsRequest) (*kringv1.LogPages, error)
}

// ContinuousOptions are the options of Continuous. The functions must be set.
type ContinuousOptions struct {
	TakeOptions
	BackupInterval time.Duration
	OnBegin        func(cluster string) // the continuous backup has resumed, or has begun a period
	OnBackupDone   func(taken *TakeResult, took time.Duration)

	segmentBytes int // 0: targetFileBytes
}

const (
	cutInterval = time.Second
	// If holds are long, as with distant primaries, the continuous backup takes fewer cuts: writes wait for at most one part in cutIntervalPerHold
	// of the time. Cuts are still at most maxCutInterval apart.
	cutIntervalPerHold = 50
	maxCutInterval     = 10 * time.Second
	// stopTimeout limits the saving after a signal. Kubernetes kills a process 30 s after that.
	stopTimeout = 25 * time.Second
)

// ErrSuperseded means that another process has begun a continuous backup into the target, or that another cluster has taken it over.
var ErrSuperseded = errors.New("a newer kring backup has taken over the continuous backup into")

// permanentError is an error that only a new run can overcome.
type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// isPermanent reports whether it is useless to repeat what has failed with err.
func isPermanent(err error) bool {
	return errors.As(err, new(continuityError)) || errors.As(err, new(permanentError)) || errors.Is(err, ErrSuperseded)
}

// continuousRun is one run of Continuous. Changes pass three stages, so that a slow stage costs no moment:
// cuts takes the cuts, cursor reads their logs, and outbox writes the segments.
type continuousRun struct {
	ContinuousOptions
	cluster        ContinuousCluster
	target         target.Target
	clusterID      string
	targetIdentity *kringv1.StreamTarget
	claim          *claim
	forceSegment   atomic.Bool // the next cut needs a segment
	isStandby      atomic.Bool // the cluster is a standby, so an unchanged state is no current one
	settings       settingsWatch

	cuts                   cutQueue
	cursorMu               sync.Mutex // guards cursor; also held during a request
	cursor                 *logCursor // nil: a backup must begin a period
	outbox                 outbox
	wakeReader, wakeWriter chan struct{}

	mu         sync.Mutex
	baseBackup *archive.Manifest // the newest backup of the period; nil: none has begun
	auditErr   error             // the result of the last audit
}

// Continuous saves every change of the keys in a target, and takes backups beside that. When ctx ends, it takes a last cut. It
// returns nil only if the target then has that cut. The next call resumes where the target ends.
func Continuous(ctx context.Context, c ContinuousCluster, t target.Target, o ContinuousOptions) error {
	saving, cancel := withGracePeriod(ctx, stopTimeout)
	defer cancel()
	s, err := openContinuous(saving, c, t, o)
	if err == nil {
		s.gracePeriod = standbyGracePeriod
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

// withGracePeriod returns a context that ends some time after parent.
func withGracePeriod(parent context.Context, by time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() {
		if backoff.Sleep(ctx, by) {
			cancel(fmt.Errorf("the cluster or the target has not answered within %s after the signal", by))
		}
	})
	return ctx, func() { stop(); cancel(nil) }
}

// openContinuous claims the target's continuous backup, and resumes it if that is possible.
func openContinuous(ctx context.Context, c ContinuousCluster, t target.Target, o ContinuousOptions) (*continuousRun, error) {
	s, err := claimContinuous(ctx, c, t, o)
	if !errors.Is(err, target.ErrFull) {
		return s, err
	}
	newBackupRun(ctx, c, t, o.TakeOptions).pruneBeforeBackup(ctx)
	return claimContinuous(ctx, c, t, o)
}

func claimContinuous(ctx context.Context, c ContinuousCluster, t target.Target, o ContinuousOptions) (*continuousRun, error) {
	at, backups, err := readClusterAndCatalog(ctx, c, t, &o.TakeOptions)
	if err != nil {
		return nil, err
	}
	s := &continuousRun{ContinuousOptions: o, cluster: c, target: t, clusterID: at.GetClusterId(), wakeReader: make(chan struct{}, 1), wakeWriter: make(chan struct{}, 1)}
	if _, err := c.ReadLogs(ctx, &kringv1.ReadLogsRequest{ClusterId: s.clusterID}); err != nil { // the cluster may not serve continuous backups
		return nil, err
	}
	if s.claim, err = newClaim(ctx, t, archive.ContinuousClaimFiles, backups.Listing); err != nil {
		return nil, err
	}
	s.cuts.cluster, s.cuts.notify, s.outbox.target, s.outbox.claim = c, o.Notify, t, s.claim
	// The earlier continuous backup may have begun a folder before the claim.
	if backups, err = archive.ReadCatalog(ctx, t, o.RunOptions, archive.TimeFromMillis(at.GetUnixMillis())); err != nil {
		return nil, err
	}
	if s.targetIdentity, err = ensureTargetIdentity(ctx, t, backups.Listing); err != nil {
		return nil, err
	}
	if err := s.endPeriod(s.resume(ctx, backups, at.GetUnixMillis())); err != nil {
		return nil, err
	}
	return s, nil
}

// resume continues after the last segment of the newest backup. The next step proves that the logs continue there.
func (r *continuousRun) resume(ctx context.Context, c *archive.Catalog, clusterMillis int64) error {
	ch, ok := c.LastChain()
	switch {
	case ch.Base == nil:
		return nil
	case !ok || ch.Base.Cluster != r.clusterID:
		return continuityErrorf("another cluster has used the target")
	case ch.Base.State != archive.Complete:
		return continuityError{ch.Base.Err}
	case !slices.Equal(ch.Base.Manifest.PublicKeys, r.PublicKeys.Names()):
		return continuityErrorf("the encryption has changed")
	}
	end, err := c.ContinuousEnd(ctx)
	if err != nil {
		return err
	}
	ch.Ranges[len(ch.Ranges)-1] = end // the earlier continuous backup may still add segments
	t, err := readLogCursor(ctx, c, ch)
	if errors.Is(err, archive.ErrDamaged) || errors.Is(err, target.ErrArchived) {
		return continuityError{err}
	}
	if err != nil {
		return err
	}
	if idleUntil, err := archive.ReadIdleMarker(ctx, r.target, end); err != nil {
		r.Notify(fmt.Sprintf("the idle time after the last segment may become a gap: %v", err))
	} else if idleUntil.UnixMilli() <= clusterMillis { // a later marker was written while the clock was wrong
		t.moment = max(t.moment, idleUntil.UnixMilli())
	}
	r.beginPeriod(ch.Base.Manifest, t, end, archive.NewFolderID())
	if err := cmp.Or(r.outbox.flush(ctx), r.cuts.restart(func() error { return nil })); err != nil {
		return err
	}
	r.TakeOver = false
	r.Notify(fmt.Sprintf("resuming the continuous backup in %s after %s", r.target, archive.FormatMoment(archive.TimeFromMillis(t.moment))))
	r.OnBegin(r.clusterID)
	return nil
}

// beginPeriod continues the continuous backup after t in a new folder. The target has it up to end.
func (r *continuousRun) beginPeriod(base *archive.Manifest, t *logCursor, end archive.SegmentRange, folder string) {
	r.cursorMu.Lock()
	defer r.cursorMu.Unlock()
	r.cursor = t
	r.outbox.reset(t, end)
	t.emitFolder(&r.outbox, folder)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.baseBackup, r.auditErr = base, nil
}

func (r *continuousRun) inPeriod() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.baseBackup != nil
}

// periodIntact reports whether a period has begun, and the last audit has found its files.
func (r *continuousRun) periodIntact() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.baseBackup != nil && r.auditErr == nil
}

// endPeriod prepares a new period if err is a continuityError. It returns any other error. No loop may run.
func (r *continuousRun) endPeriod(err error) error {
	if !errors.As(err, new(continuityError)) {
		return err
	}
	r.Notify(fmt.Sprintf("the period has ended, because %v. A backup begins the next one, and no moment is saved until then", err))
	r.cursor, r.baseBackup, r.auditErr = nil, nil, nil
	r.outbox.reset(new(logCursor), archive.SegmentRange{Folder: archive.NoFolder})
	return r.cuts.restart(nil)
}

// run runs one period after the other, until ctx ends or the cluster fails.
func (r *continuousRun) run(ctx context.Context) error {
	// If no period lasts, the backups that begin them must not push out all older ones at once.
	for wait := (backoff.Backoff{Base: cutInterval, Max: backupRetryDelay}); ; {
		began := time.Now()
		group, period := errgroup.WithContext(ctx)
		for _, loop := range []func(context.Context) error{
			r.cutLoop, r.readLoop, r.writeLoop, r.backupLoop, r.auditLoop, r.reportLoop, r.settingsLoop,
			r.idleMarkerLoop,
		} {
			group.Go(func() error { return loop(period) })
		}
		failure := group.Wait()
		if err := r.drain(ctx); ctx.Err() != nil || errors.Is(err, ErrSuperseded) {
			return err
		}
		if err := r.endPeriod(failure); err != nil {
			return err
		}
		if time.Since(began) > backupRetryDelay {
			wait.Reset()
		}
		if !backoff.Sleep(ctx, wait.Next()) {
			return context.Cause(ctx)
		}
	}
}

// drain saves the cuts that were taken, as far as the cluster still gives their logs. It waits for the target.
func (r *continuousRun) drain(ctx context.Context) error {
	for more := true; more && ctx.Err() == nil; {
		var failure error
		for more && failure == nil {
			more, failure = r.readNext(ctx)
		}
		more = failure == nil && r.outbox.isFull()
		if err := r.saveIdleTime(); err != nil {
			return err
		}
		if err := r.retry(ctx, r.outbox.flush); err != nil || failure != nil {
			return cmp.Or(err, failure)
		}
	}
	return context.Cause(ctx)
}

// stop takes a last cut, and returns an error unless a restore finds it in the target.
func (r *continuousRun) stop(ctx context.Context) error {
	if !r.inPeriod() {
		return errors.New("the last writes are not saved, because the backup that begins a period is not complete: run the command again")
	}
	r.Notify("stopping: saving the last changes; a second signal ends the command at once")
	var last *kringv1.BackupPositions
	err := r.saveIdleTime()
	if err == nil {
		r.readLastSettings(ctx)
		var writing errgroup.Group // the segments that wait are saved even if the cluster is gone
		writing.Go(func() error { return r.retry(ctx, r.outbox.flush) })
		err = r.retry(ctx, func(ctx context.Context) (err error) {
			if last, err = r.saveCut(ctx, true); err == nil {
				_, err = r.audit(ctx)
			}
			if errors.Is(err, archive.ErrDamaged) {
				return permanentError{err}
			}
			return err
		})
		err = cmp.Or(err, writing.Wait())
	}
	if err != nil {
		return fmt.Errorf("the last writes are not saved: %w\nTo save them, start the continuous backup again while the cluster and the target answer", err)
	}
	limited, cancel := context.WithTimeout(ctx, cutInterval)
	defer cancel()
	if err := r.reportProgress(limited, last.GetUnixMillis(), r.outbox.savedFence()); err != nil {
		r.Notify(fmt.Sprintf("kring status does not show the last moment: %v", err))
	}
	r.Notify(fmt.Sprintf("the continuous backup has ended, and %s has all writes up to %s", r.target, archive.FormatMoment(archive.TimeFromMillis(last.GetUnixMillis()))))
	return nil
}

// retry repeats do until it succeeds, or until that is useless. It tells the operator of failures once a minute, and of the
// success after them.
func (r *continuousRun) retry(ctx context.Context, do func(context.Context) error) error {
	var last error
	var lastWarning time.Time
	for wait := (backoff.Backoff{Base: cutInterval / 4, Max: 2 * cutInterval}); ; {
		switch err := do(ctx); {
		case err == nil && last != nil:
			r.Notify("the continuous backup saves again")
			return nil //nolint:nilerr // last is an earlier failure
		case err == nil || isPermanent(err):
			return err
		case ctx.Err() != nil:
			return cmp.Or(last, err)
		default:
			last = err
		}
		if time.Since(lastWarning) >= backupRetryDelay {
			lastWarning = time.Now()
			r.Notify(fmt.Sprintf("warning: the continuous backup cannot save its changes now. It keeps them, and tries again: %v", last))
			if errors.Is(last, target.ErrFull) { // the next backup, which would prune, may be hours away
				newBackupRun(ctx, r.cluster, r.target, TakeOptions{RunOptions: r.RunOptions, Keep: r.Keep}).pruneBeforeBackup(ctx)
			}
		}
		if !backoff.Sleep(ctx, wait.Next()) {
			return last
		}
	}
}
