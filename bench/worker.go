package bench

import (
	"context"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// work runs one worker, which claims slots until the run is over.
func (r *Runner) work(ctx context.Context, worker int) {
	w := &workerState{runner: r, id: worker, source: r.config.Workload.Source(worker), timer: time.NewTimer(time.Hour)}
	w.finisher, _ = w.source.(Finisher)
	defer w.timer.Stop()
	defer func() { r.tallies[worker] = w.tally }()
	// Each request registers with its context. With one for each worker, they do not contend for its lock.
	ctx, cancel := context.WithCancel(withWire(ctx, &w.wire))
	defer cancel()
	for ctx.Err() == nil {
		n := r.claimed.Add(1) - 1
		if r.config.Operations > 0 && n >= r.config.Operations {
			return
		}
		intended, ok := w.await(ctx, n)
		if !ok {
			return
		}
		if intended.IsZero() {
			continue
		}
		err := w.do(ctx, intended)
		if err != nil && !r.config.Pace.Open() {
			w.pause(ctx, err)
		}
	}
}

type workerState struct {
	runner *Runner
	id     int
	source Source
	// finisher is source if it implements Finisher, otherwise nil.
	finisher Finisher
	timer    *time.Timer
	op       Operation
	buffer   []byte
	wire     wire
	tally    tally
}

// await waits until slot n is due, and returns its intended start. It returns false if the run is over, and a zero time
// if the slot was skipped.
func (w *workerState) await(ctx context.Context, n uint64) (time.Time, bool) {
	r, now := w.runner, time.Now()
	if !r.config.Pace.Open() {
		return now, !r.over(now)
	}
	intended := r.due(n)
	if r.over(intended) || r.over(now) {
		return intended, false
	}
	measured := r.measures(intended)
	if wait := intended.Sub(now); wait > 0 {
		if !w.sleep(ctx, wait) {
			return intended, false
		}
		lag := time.Since(intended)
		if measured {
			r.recorder.waited(w.id, lag)
			if lag > LateAfter {
				r.recorder.late(w.id, false)
			}
		}
		return intended, true
	}
	lag := -intended.Sub(now)
	if lag > r.config.Pace.MaxLag {
		w.enter(&entry{fate: skipped, due: intended, ended: now})
		return time.Time{}, true
	}
	if lag > LateAfter && measured {
		// If all other workers are busy, the limit of operations in progress delayed this slot, not the generator.
		blocked := int(r.outstanding.Load()) >= r.config.Pace.Workers-1
		r.recorder.late(w.id, blocked)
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

func (w *workerState) pause(ctx context.Context, err error) {
	e := kverr.As(err)
	if e.Code != kverr.Busy && e.Code != kverr.Unavailable {
		return
	}
	w.sleep(ctx, min(max(errorPause, e.RetryAfter), maxErrorPause))
}

// do carries out the next operation of the source, and records it.
func (w *workerState) do(ctx context.Context, intended time.Time) error {
	r := w.runner
	w.source.Next(&w.op)
	w.wire = wire{}
	r.outstanding.Add(1)
	start := time.Now()
	if !r.config.Pace.Open() {
		intended = start
	}
	value, version, err := w.call(ctx)
	end := time.Now()
	r.outstanding.Add(-1)
	if w.finisher != nil {
		w.finisher.Done(err)
	}
	code := kverr.CodeOf(err)
	w.wire.silent = w.wire.silent || code == kverr.Deadline || code == kverr.OutcomeUnknown
	w.enter(&entry{
		kind: w.op.Kind, fate: w.fate(ctx, err), due: intended, sent: start.Add(w.wire.connecting), ended: end, code: code,
		written: w.written(), wire: w.wire,
	})
	if r.config.Observe != nil {
		r.config.Observe(Observation{
			Worker: w.id, Kind: w.op.Kind, Key: w.op.Key, Value: value, Version: version, Intended: intended,
			Start: start, End: end, Err: err, Outcome: kverr.OutcomeOf(code),
		})
	}
	return err
}

// fate returns how the operation has ended that returned err.
func (w *workerState) fate(ctx context.Context, err error) fate {
	if err == nil {
		return answered
	}
	interrupted := ctx.Err() != nil && kverr.CodeOf(err) != kverr.Corrupt
	switch {
	case w.wire.unsent && interrupted:
		return withheld
	case w.wire.unsent:
		return skipped
	case interrupted:
		return waiting
	}
	return failed
}

// enter adds an operation to the account. Every operation that a worker has reached passes here once.
func (w *workerState) enter(e *entry) {
	r := w.runner
	w.tally.add(&r.period, e)
	if r.measures(e.due) {
		r.recorder.record(w.id, e)
	}
}

// written returns the number of bytes of key and value in a write, and 0 for other operations.
func (w *workerState) written() int {
	if w.op.Value == nil {
		return 0
	}
	bytes := len(w.op.Key) + len(w.op.Value)
	for i := 1; i < len(w.op.Keys); i++ {
		bytes += len(w.op.Keys[i]) + len(w.op.Values[i])
	}
	return bytes
}

// get reads the operation's key. It checks the value unless Config.Unverified is set.
func (w *workerState) get(ctx context.Context) (Read, error) {
	c := &w.runner.config
	read, err := c.Target.Get(ctx, w.op.Key, w.buffer)
	if cap(w.buffer) < len(read.Value) {
		w.buffer = make([]byte, 0, 2*len(read.Value))
	}
	if err == nil && !c.Unverified {
		err = c.Workload.Check(w.op.Key, read.Value)
	}
	return read, err
}

func (w *workerState) call(ctx context.Context) (value []byte, version uint64, err error) {
	target, op := w.runner.config.Target, &w.op
	switch op.Kind {
	case OpGet:
		read, err := w.get(ctx)
		return read.Value, read.Version, err
	case OpReadModifyWrite:
		if _, err = w.get(ctx); err == nil {
			version, err = target.Put(ctx, op.Key, op.Value)
		}
	case OpPut, OpInsert:
		version, err = target.Put(ctx, op.Key, op.Value)
	case OpDelete:
		version, err = target.Delete(ctx, op.Key)
	case OpCAS:
		if version, err = target.CompareAndSwap(ctx, op.Key, op.Value, op.Version); err != nil {
			version = kverr.As(err).Version
		}
	case OpIncr:
		if t, ok := target.(Incrementer); ok {
			_, version, err = t.Increment(ctx, op.Key, 1)
			break
		}
		err = kverr.Newf(kverr.BadRequest, "target %q has no increments", target.Describe().Name)
	case OpTransfer, OpPutAll:
		err = w.transact(ctx)
	case OpScan:
		err = scan(ctx, target, op)
	default:
		err = kverr.Newf(kverr.BadRequest, "no target does %v", op.Kind)
	}
	return op.Value, version, err
}

func scan(ctx context.Context, target Target, op *Operation) error {
	if t, ok := target.(prefixLister); ok && op.Prefix {
		keys, err := t.ListPrefix(ctx, op.Key)
		if err == nil && keys == 0 {
			return kverr.Newf(kverr.NotFound, "no key begins with %q", op.Key)
		}
		return err
	}
	t, ok := target.(Scanner)
	if !ok || op.Prefix {
		return kverr.Newf(kverr.BadRequest, "target %q cannot list keys", target.Describe().Name)
	}
	_, err := t.Scan(ctx, op.Key, op.Limit)
	return err
}
