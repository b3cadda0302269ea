package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	// Each poll lists the target twice, and S3 bills that. So polls are rarer while the source has changed no key for idleAfter.
	pollInterval, idlePollInterval, idleAfter = 500 * time.Millisecond, 2250 * time.Millisecond, 30 * time.Second
	// promotionReportTimeout is how long a promotion may report nothing before the applier continues.
	promotionReportTimeout = 15 * time.Second

	maxRetryDelay = 5 * time.Second
	warnInterval  = time.Minute // how often a lasting failure is reported
)

// ErrPromoted means that Follow was called for a cluster that is no standby any more.
var ErrPromoted = errors.New("this cluster was promoted, and follows no backup any more: remove its applier. For a new standby, " +
	"start a new cluster")

var errHasKeys = errors.New("the cluster has keys, and a standby would delete them: start a new, empty cluster, or check --addr")

// Follow makes an empty cluster a standby of a source, or resumes that. It takes over from an earlier applier. Once it has begun, it
// outlasts all failures. It returns nil when ctx ends, or when the cluster is promoted.
func Follow(ctx context.Context, c Cluster, source Source, o Options) error {
	s, err := prepare(ctx, c, source, o)
	for err == nil && s != nil {
		var lease *writeLease
		if lease, err = takeWriteLease(ctx, c, s, ring.FenceStandby); err == nil {
			err = newApplier(lease, source, o).follow(ctx)
		}
		if errors.Is(err, errFenceTakenOver) {
			s, err = awaitPromotionEnd(ctx, c, o)
		}
	}
	if ctx.Err() != nil {
		return nil //nolint:nilerr // an interruption is how an applier ends
	}
	return err
}

// prepare checks the cluster and the source, and returns the state that the applier replaces; nil: it has nothing to do.
func prepare(ctx context.Context, c Cluster, source Source, o Options) (*kringv1.FenceState, error) {
	s, err := readFenceState(ctx, c)
	if err != nil {
		return nil, err
	}
	if fenceOf(s).Promoted {
		return nil, ErrPromoted
	}
	base, err := source.Base(ctx, time.Time{}, time.Time{})
	if err != nil && !fenceOf(s).Standby() { // no balancer may find a future standby, however long its target takes
		closed, failure := fenceEmptyCluster(ctx, c, s)
		if failure != nil {
			return nil, errors.Join(err, failure)
		}
		s = closed
	}
	for f := (pollPacer{notify: o.Notify}); err != nil && isTransient(err, s) && f.pause(ctx, err); {
		base, err = source.Base(ctx, time.Time{}, time.Time{})
	}
	if err != nil && !fenceOf(s).Standby() {
		return nil, fmt.Errorf("%w\nThis empty cluster stays read-only, so that no client writes to it. If it is no future standby, run:\nkring readonly off", err)
	}
	if err == nil {
		s, err = readFenceState(ctx, c) // hours may have passed
	}
	if err == nil {
		err = checkSource(base, s.GetClusterId(), s.GetStandby().GetProgress(), o.Target)
	}
	switch {
	case err != nil:
		return nil, err
	case fenceOf(s).Promoted:
		return nil, ErrPromoted
	case fenceOf(s).Mode == ring.FencePromoting:
		return awaitPromotionEnd(ctx, c, o)
	case fenceOf(s).Standby():
		return s, nil
	}
	return fenceEmptyCluster(ctx, c, s)
}

// isTransient reports whether an applier that starts should wait for the end of its target's error. Otherwise an argument is probably wrong.
func isTransient(err error, s *kringv1.FenceState) bool {
	return errors.Is(err, readback.ErrNotContinuous) || fenceOf(s).Standby() && !errors.Is(err, crypt.ErrWrongKey)
}

// fenceEmptyCluster makes an empty cluster read-only. Only then is it certain that the cluster has no keys.
func fenceEmptyCluster(ctx context.Context, c Cluster, s *kringv1.FenceState) (*kringv1.FenceState, error) {
	if err := checkEmpty(ctx, c); err != nil {
		return nil, err
	}
	closed, _, err := closeFence(ctx, c, s)
	if err != nil {
		return nil, err
	}
	if err = checkEmpty(ctx, c); errors.Is(err, errHasKeys) && !fenceOf(s).Closed() {
		_, failure := EnableWrites(ctx, c)
		return nil, errors.Join(err, failure)
	}
	return closed, err
}

func checkEmpty(ctx context.Context, c Cluster) error {
	occupied, err := c.HasKeys(ctx, nil)
	if err == nil && occupied {
		return errHasKeys
	}
	return err
}

// awaitPromotionEnd waits for the end of a promotion. If that has failed, it returns the state that the applier replaces.
func awaitPromotionEnd(ctx context.Context, c Cluster, o Options) (*kringv1.FenceState, error) {
	said, report, heard := false, uint64(0), time.Now()
	for f := (pollPacer{notify: o.Notify}); ; {
		s, err := readFenceState(ctx, c)
		if last := s.GetStandby().GetProgress().GetReport(); err != nil || last != report {
			report, heard = last, time.Now()
		}
		switch fence := fenceOf(s); {
		case err != nil:
		case fence.Promoted:
			o.Notify("the cluster was promoted, so the applier ends")
			return nil, nil
		case fence.Mode == ring.FenceStandby && fence.Holder == 0:
			o.Notify("the promotion has failed, so the applier continues")
			return s, nil
		case fence.Mode != ring.FencePromoting:
			return nil, errors.New("a newer 'kring restore --follow' has taken over this standby")
		case time.Since(heard) > promotionReportTimeout:
			o.Notify("the promotion no longer runs, so the applier continues")
			return s, nil
		case !said:
			o.Notify("a promotion has begun: the applier waits for its end")
			said = true
		}
		if !f.pause(ctx, err) {
			return nil, context.Cause(ctx)
		}
	}
}

// follow applies the cuts as they come, until ctx ends or the write lease is lost.
func (a *applier) follow(ctx context.Context) error {
	a.updateProgress(func(p *progress) { p.Target = archive.TargetName(a.Target) })
	a.Notify("this cluster is a standby, and follows " + a.Target)
	ctx, stop := a.keepReporting(ctx)
	defer stop()
	defer a.endLoad()
	for f := (pollPacer{notify: a.Notify}); ; {
		problem, err := a.catchUp(ctx)
		switch {
		case errors.Is(err, errFenceTakenOver):
			return err
		case errors.Is(err, errPromotionRecorded):
			a.recordProblem(err)
			return errors.Join(err, a.reportProgress(ctx, false))
		case errors.Is(err, readback.ErrTargetTooOld):
			err = fmt.Errorf("%w\nThe standby keeps its keys. Check TARGET, or start the continuous backup at the source", err)
		}
		f.idle = time.Since(a.lastChangeTime) > idleAfter
		switch stop := (*readback.LossError)(nil); {
		case errors.As(cmp.Or(err, problem), &stop):
			err = a.explainLoss(stop)
		case problem != nil:
			err = fmt.Errorf("%w; after 'kring backup verify', the continuous backup begins again with a backup", problem)
		}
		a.recordProblem(err)
		if !f.pause(ctx, err) {
			return context.Cause(ctx)
		}
	}
}

// explainLoss says what an operator can choose.
func (a *applier) explainLoss(stop *readback.LossError) error {
	promote := "kring restore " + wording.ShellWord(a.Target) + " --promote --abandon"
	advice := stop.Advice(a.Target)
	if !stop.Held {
		advice = "The target may not have that moment any more, so first back this standby up. To delete the lost keys here too, run:\n" +
			stop.ReleaseCommand(a.Target)
	}
	return fmt.Errorf("%w, so the standby keeps its keys until 'kring backup release'\n%s\nOr replace the source by this standby, which lacks the "+
		"writes after the loss. For that, stop the source, and run here:\n%s", stop, advice, promote)
}

// pollPacer paces a loop, and tells the operator of its failures once a minute.
type pollPacer struct {
	notify       func(string)
	retryDelay   time.Duration // the pause after the last failure; 0: the last round has succeeded
	lastWarning  time.Time
	warnedOfLoss bool // the last warning was that of a loss, which no earlier warning may delay
	idle         bool // the next round can wait longer
}

// pause waits for the next round after one that has ended with err, which may be nil. It returns false if ctx has ended.
func (p *pollPacer) pause(ctx context.Context, err error) bool {
	switch {
	case ctx.Err() != nil:
		return false
	case err == nil && p.retryDelay > 0:
		p.notify("the standby advances again")
		p.retryDelay, p.lastWarning = 0, time.Time{}
	case err != nil:
		p.retryDelay = min(max(2*p.retryDelay, pollInterval), maxRetryDelay)
		if stop := errors.As(err, new(*readback.LossError)); time.Since(p.lastWarning) >= warnInterval || stop && !p.warnedOfLoss {
			p.lastWarning, p.warnedOfLoss = time.Now(), stop
			p.notify(fmt.Sprintf("warning: the standby cannot advance now, and tries again: %v", err))
		}
	}
	if p.idle && err == nil {
		return backoff.Sleep(ctx, idlePollInterval)
	}
	return backoff.Sleep(ctx, max(p.retryDelay, pollInterval))
}
