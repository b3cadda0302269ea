package bench

import (
	"context"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// runWorker runs one worker, which claims slots until the run is over.
func (r *Runner) runWorker(ctx context.Context, worker int) {
	w := &workerState{runner: r, id: worker, source: r.config.Workload.Source(), timer: time.NewTimer(time.Hour)}
	w.finisher, _ = w.source.(Finisher)
	defer w.timer.Stop()
	defer func() { r.statsByWorker[worker] = w.stats }()
	// Each request registers with its context. With one for each worker, they do not contend for its lock.
	ctx, cancel := context.WithCancel(withConnTrace(ctx, &w.connTrace))
	defer cancel()
	for ctx.Err() == nil {
		n := r.claimedOps.Add(1) - 1
		if r.config.Operations > 0 && n >= r.config.Operations {
			return
		}
		intended, ok := w.awaitScheduledStart(ctx, n)
		if !ok {
			return
		}
		if intended.IsZero() {
			continue
		}
		err := w.runOp(ctx, n, intended)
		if err != nil && !r.config.Pace.Open() {
			w.backOffAfterError(ctx, err)
		}
	}
}

type workerState struct {
	runner *Runner
	id     int
	source Source
	// finisher is source if it implements Finisher, otherwise nil.
	finisher    Finisher
	timer       *time.Timer
	op          Operation
	result      opResult
	buffer      []byte
	minVersions []uint64 // of the keys of a batch
	connTrace   connTrace
	stats       workerStats
}

// awaitScheduledStart waits until slot n is due, and returns its intended start. It returns false if the run is over,
// and a zero time if the slot was skipped.
func (w *workerState) awaitScheduledStart(ctx context.Context, n uint64) (time.Time, bool) {
	r, now := w.runner, time.Now()
	if !r.config.Pace.Open() {
		return now, !r.hasEnded(now)
	}
	intended := r.scheduledTime(n)
	if r.hasEnded(intended) || r.hasEnded(now) {
		return intended, false
	}
	measured := r.isAfterWarmUp(intended)
	if wait := intended.Sub(now); wait > 0 {
		if !w.sleep(ctx, wait) {
			return intended, false
		}
		lag := time.Since(intended)
		if measured {
			r.recorder.recordWakeLag(w.id, lag)
			if lag > LateAfter {
				r.recorder.recordLateStart(w.id, false)
			}
		}
		return intended, true
	}
	lag := -intended.Sub(now)
	if lag > r.config.Pace.MaxLag {
		w.recordOp(&opRecord{outcome: outcomeSkipped, scheduledAt: intended, endedAt: now})
		return time.Time{}, true
	}
	if lag > LateAfter && measured {
		// If all other workers are busy, the limit of operations in progress delayed this slot, not the generator.
		blocked := int(r.inFlightOps.Load()) >= r.config.Pace.Workers-1
		r.recorder.recordLateStart(w.id, blocked)
	}
	return intended, true
}

func (w *workerState) sleep(ctx context.Context, d time.Duration) bool {
	w.timer.Reset(d)
	select {
	case <-w.timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

func (w *workerState) backOffAfterError(ctx context.Context, err error) {
	e := kverr.As(err)
	if e.Code != kverr.Busy && e.Code != kverr.Unavailable {
		return
	}
	w.sleep(ctx, min(max(errorPause, e.RetryAfter), maxErrorPause))
}

// runOp carries out operation n of the run, and records it.
func (w *workerState) runOp(ctx context.Context, n uint64, intended time.Time) error {
	r := w.runner
	w.source.Next(n, &w.op)
	w.connTrace = connTrace{}
	r.inFlightOps.Add(1)
	start := time.Now()
	if !r.config.Pace.Open() {
		intended = start
	}
	err := w.callTarget(ctx)
	end := time.Now()
	r.inFlightOps.Add(-1)
	if w.finisher != nil {
		w.finisher.Done(err)
	}
	code := kverr.CodeOf(err)
	w.connTrace.unanswered = w.connTrace.unanswered || code == kverr.Deadline || code == kverr.OutcomeUnknown
	w.recordOp(&opRecord{
		kind: w.op.Kind, outcome: w.classifyOutcome(ctx, err), scheduledAt: intended, sentAt: start.Add(w.connTrace.connectionWait), endedAt: end, code: code,
		writtenBytes: w.writtenBytes(), read: w.result.read, missed: w.result.missed, conflict: w.result.conflict,
		connTrace: w.connTrace,
	})
	if code == kverr.Corrupt {
		r.firstWrongAnswer.CompareAndSwap(nil, kverr.As(err))
	}
	if r.config.Observe != nil {
		r.config.Observe(Observation{
			Worker: w.id, Kind: w.op.Kind, Key: w.op.Key, Value: w.result.value, Version: w.result.version,
			Intended: intended, Start: start, End: end, Err: err, Outcome: kverr.OutcomeOf(code),
		})
	}
	return err
}

// classifyOutcome returns how the operation has ended that returned err.
func (w *workerState) classifyOutcome(ctx context.Context, err error) opOutcome {
	if err == nil {
		return outcomeAnswered
	}
	interrupted := ctx.Err() != nil && kverr.CodeOf(err) != kverr.Corrupt
	switch {
	case w.connTrace.neverSent && interrupted:
		return outcomeInterruptedUnsent
	case w.connTrace.neverSent:
		return outcomeSkipped
	case interrupted:
		return outcomeInterrupted
	}
	return outcomeFailed
}

// recordOp adds an operation to the account. Every operation that a worker has reached passes here once.
func (w *workerState) recordOp(e *opRecord) {
	r := w.runner
	w.stats.add(&r.runPeriod, e)
	if r.isAfterWarmUp(e.scheduledAt) {
		r.recorder.record(w.id, e)
		r.stages.record(e)
	}
}

// writtenBytes returns the number of bytes of key and value in a write, and 0 for other operations.
func (w *workerState) writtenBytes() int {
	if w.op.Value == nil || w.result.conflict || w.op.Kind == OpTransfer && w.result.missed {
		return 0
	}
	bytes := len(w.op.Key) + len(w.op.Value)
	for i := 1; i < len(w.op.Keys); i++ {
		bytes += len(w.op.Keys[i]) + len(w.op.Values[i])
	}
	return bytes
}
