package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// Pace determines when operations start.
type Pace struct {
	// Rate is the number of operations a second in an open loop; 0 makes a closed loop.
	Rate float64
	// Workers is the maximum number of operations in progress. If all workers of an open loop are busy, slots that are
	// due wait and count as late. Default 64 for a closed loop, 1024 for an open one.
	Workers int
	// MaxLag is the largest delay with which an open loop still starts a slot. Older slots are skipped and counted. So
	// a server that cannot hold the rate causes neither memory growth nor an endless queue. Default 10 s.
	MaxLag time.Duration
}

// Open reports whether p is an open loop.
func (p Pace) Open() bool { return p.Rate > 0 }

// LateAfter is the delay beyond which a slot counts as late.
const LateAfter = time.Millisecond

// errorPause is the pause of a closed-loop worker after a refusal. It prevents a busy loop of requests to a server that
// is down. If the refusal names a longer time, the worker waits for that time, up to maxErrorPause.
const (
	errorPause    = 10 * time.Millisecond
	maxErrorPause = time.Second
)

const (
	defaultWorkers     = 64   // of a closed loop
	defaultOutstanding = 1024 // of an open loop

	maxWorkers = 1 << 16
	maxRate    = 1e7
)

// Observation is one finished operation, for history checkers. Key and Value are valid only during the call of Observe:
// copy them to keep them.
type Observation struct {
	Worker int // each worker runs one operation at a time
	Kind   Kind
	Key    []byte
	// Value is the value that was read or written. If the read of an OpReadModifyWrite failed, Value was not written.
	Value []byte
	// Version is the version of the key after the operation; 0 if not known. For a failed OpCAS it is the current
	// version.
	Version    uint64
	Intended   time.Time
	Start, End time.Time // of the call; monotonic
	Err        error     // nil, or a *kverr.Error
	Outcome    kverr.Outcome
}

// Config describes a run.
type Config struct {
	Target   Target
	Workload Workload
	Pace     Pace
	// WarmUp is the time before the measured part. Its operations are not counted.
	WarmUp time.Duration
	// Duration is the length of the measured part. 0 means until Operations or the context ends the run.
	Duration time.Duration
	// Operations is the number of started operations after which the run ends, including the warm-up; 0 means no limit.
	Operations uint64
	// Unverified skips Workload.Check.
	Unverified bool
	// Observe, if not nil, is called for every operation, including the warm-up, from many goroutines.
	Observe func(Observation)
	// OnSecond, if not nil, is called once a second with the figures of that second, from one goroutine.
	OnSecond func(Second)
	// Histograms, if not nil, receives the latencies of each second. The caller must check its Err.
	Histograms *HistogramLog
	// Processes, if not nil, returns the processes whose CPU and memory are measured, by name. It is called every
	// second, because processes start and stop.
	Processes func() map[string]ProcessRef
	// Notes are copied to the result.
	Notes []string
	// Events, if not nil, is the cluster whose events go on the timeline. If it fails, the run continues, and the
	// result has a note.
	Events EventSource
	// Thresholds are judged in Result.Thresholds.
	Thresholds Thresholds
}

// Validate returns an error that names the wrong setting and the allowed values.
func (c Config) Validate() error {
	switch {
	case c.Target == nil || c.Workload == nil:
		return errors.New("a run needs a target and a workload")
	case c.Pace.Rate < 0 || c.Pace.Rate > maxRate:
		return fmt.Errorf("the rate is %g: it must be between 0 (closed loop) and %g operations a second", c.Pace.Rate, float64(maxRate))
	case c.Pace.Workers < 0 || c.Pace.Workers > maxWorkers:
		return fmt.Errorf("%d operations at a time: it must be between 1 and %d", c.Pace.Workers, maxWorkers)
	case c.Duration < 0 || c.WarmUp < 0 || c.Pace.MaxLag < 0:
		return errors.New("durations must not be negative")
	}
	return nil
}

func (c *Config) setDefaults() {
	if c.Pace.Workers == 0 {
		c.Pace.Workers = defaultWorkers
		if c.Pace.Open() {
			c.Pace.Workers = defaultOutstanding
		}
	}
	if c.Pace.MaxLag == 0 {
		c.Pace.MaxLag = 10 * time.Second
	}
}

// Runner carries out one run.
type Runner struct {
	config Config

	begin    time.Time // of the warm-up
	start    time.Time // of the measured part
	end      time.Time // of the measured part; zero if none is planned
	recorder *Recorder
	meter    *meter         // nil if no process is measured
	events   *eventFollower // nil if no events are recorded
	silences *silenceWatch

	succeeded   []uint64      // operations of the measured part, by worker; each worker writes its own when it ends
	claimed     atomic.Uint64 // number of claimed slots, or of operations in a closed loop
	outstanding atomic.Int64
	running     chan struct{} // closed when Run has set the fields above
}

// NewRunner returns a Runner for c, or an error if c is not valid. It does not start the run.
func NewRunner(c Config) (*Runner, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c.setDefaults()
	return &Runner{config: c, running: make(chan struct{}), succeeded: make([]uint64, c.Pace.Workers)}, nil
}

// Mark adds an event to the timeline, with the current time. It waits until Run begins. Events after the end of the run
// are not in the result.
func (r *Runner) Mark(label string) {
	<-r.running
	r.recorder.event(time.Now(), label)
}

// Run loads the target until the duration is over, the operations are done, or ctx ends. It returns the measured
// result. An early end is not an error: Result.Interrupted reports it. At the planned end, Run waits for the operations
// in progress, which the target ends by its own timeout. When ctx ends, they are cut off. Run may be called once.
func (r *Runner) Run(ctx context.Context) (*Result, error) {
	if r.config.Events != nil {
		r.events = &eventFollower{source: r.config.Events}
		r.events.begin(ctx)
	}
	r.silences = newSilenceWatch(r.config.Target)
	r.begin = time.Now()
	r.start = r.begin.Add(r.config.WarmUp)
	if r.config.Duration > 0 {
		r.end = r.start.Add(r.config.Duration)
	}
	r.recorder = newRecorder(r.start)
	r.recorder.log = r.config.Histograms
	close(r.running)

	var workers sync.WaitGroup
	for i := range r.config.Pace.Workers {
		workers.Go(func() { r.work(ctx, i) })
	}
	done := make(chan struct{})
	go func() { workers.Wait(); close(done) }()

	stopEvents := func() {}
	if r.events != nil {
		stopEvents = r.events.run(ctx, r.recorder)
	}
	usage, stopped := r.watch(ctx, done)
	stopEvents()
	r.second(stopped)
	return r.result(ctx, stopped, usage)
}

// watch closes a second every second until the workers are done. It returns the CPU use of the measured part, and its
// end. The last second stays open for late events.
func (r *Runner) watch(ctx context.Context, done <-chan struct{}) (usage, time.Time) {
	if r.config.WarmUp > 0 {
		select {
		case <-done:
		case <-time.After(r.config.WarmUp):
		}
	}
	stop := func() {}
	if r.config.Processes != nil {
		r.meter = newMeter(r.config.Processes, r.start)
		stop = r.meter.run(context.WithoutCancel(ctx))
	}
	before := readUsage()
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case now := <-ticker.C:
			r.second(now)
		case <-done:
			after := readUsage()
			stop()
			return after.since(before), time.Now()
		}
	}
}

func (r *Runner) second(now time.Time) {
	for _, label := range r.silences.look() {
		r.recorder.event(now, label)
	}
	s, some := r.recorder.tick(now, int(r.outstanding.Load()))
	if some && r.config.OnSecond != nil {
		r.config.OnSecond(s)
	}
}

// work runs one worker, which claims slots until the run is over.
func (r *Runner) work(ctx context.Context, worker int) {
	w := &workerState{runner: r, id: worker, source: r.config.Workload.Source(worker), timer: time.NewTimer(time.Hour)}
	w.finisher, _ = w.source.(Finisher)
	defer w.timer.Stop()
	defer func() { r.succeeded[worker] = w.succeeded }()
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
	finisher  Finisher
	timer     *time.Timer
	op        Operation
	buffer    []byte
	succeeded uint64
}

// await waits until slot n is due, and returns its intended start. It returns false if the run is over, and a zero time
// if the slot was skipped.
func (w *workerState) await(ctx context.Context, n uint64) (time.Time, bool) {
	r, now := w.runner, time.Now()
	over := func(t time.Time) bool { return !r.end.IsZero() && !t.Before(r.end) }
	if !r.config.Pace.Open() {
		return now, !over(now)
	}
	intended := r.begin.Add(time.Duration(float64(n) / r.config.Pace.Rate * float64(time.Second)))
	if over(intended) || over(now) {
		return intended, false
	}
	measured := !intended.Before(r.start)
	if wait := intended.Sub(now); wait > 0 {
		if !w.sleep(ctx, wait) {
			return intended, false
		}
		lag := time.Since(intended)
		if measured {
			r.recorder.waited(w.id, lag)
			if lag > LateAfter {
				r.recorder.slip(w.id, true, false, false)
			}
		}
		return intended, true
	}
	lag := -intended.Sub(now)
	if lag > r.config.Pace.MaxLag {
		if measured {
			r.recorder.slip(w.id, false, false, true)
		}
		return time.Time{}, true
	}
	if lag > LateAfter && measured {
		// If all other workers are busy, the limit of operations in progress delayed this slot, not the generator.
		blocked := int(r.outstanding.Load()) >= r.config.Pace.Workers-1
		r.recorder.slip(w.id, true, blocked, false)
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
	inWindow := r.end.IsZero() || end.Before(r.end)
	if err == nil && inWindow && !end.Before(r.start) {
		w.succeeded++
	}
	if !intended.Before(r.start) {
		r.recorder.record(w.id, sample{
			kind: w.op.Kind, latency: end.Sub(intended), service: end.Sub(start), code: kverr.CodeOf(err),
			interrupted: err != nil && ctx.Err() != nil && kverr.CodeOf(err) != kverr.Corrupt,
			inWindow:    inWindow, written: w.written(),
		})
	}
	if r.config.Observe != nil {
		r.config.Observe(Observation{
			Worker: w.id, Kind: w.op.Kind, Key: w.op.Key, Value: value, Version: version, Intended: intended,
			Start: start, End: end, Err: err, Outcome: kverr.OutcomeOf(kverr.CodeOf(err)),
		})
	}
	return err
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
	t, ok := target.(Scanner)
	if !ok {
		return kverr.Newf(kverr.BadRequest, "target %q cannot list keys", target.Describe().Name)
	}
	_, err := t.Scan(ctx, op.Key, op.Limit)
	return err
}
