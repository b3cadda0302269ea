package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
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
	defaultWorkers     = 64   // applies to a closed loop
	defaultOutstanding = 1024 // applies to an open loop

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
	// Version is the version of the key after the operation; 0 if it is not known, or if an OpCAS met a conflict.
	Version    uint64
	Intended   time.Time
	Start, End time.Time // monotonic times of the call
	Err        error     // nil, or a *kverr.Error
	Outcome    kverr.Outcome
}

// Config describes a run.
type Config struct {
	Target   Target
	Workload Workload
	Pace     Pace
	// Stages, if not empty, is the schedule of an open loop. It replaces Pace.Rate and Duration.
	Stages Stages
	// WarmUp is the time before the measured part. Its operations are not counted.
	WarmUp time.Duration
	// Duration is the length of the measured part. 0 means until Operations or the context ends the run.
	Duration time.Duration
	// Operations is the number of started operations after which the run ends, including the warm-up; 0 means no limit.
	Operations uint64
	// Unverified skips Workload.Check, and the comparison of answers with earlier ones.
	Unverified bool
	// Observe, if not nil, is called for every operation, including the warm-up, from many goroutines.
	Observe func(Observation)
	// OnSecond, if not nil, is called once a second with the figures of that second, from one goroutine. If it
	// blocks, the run continues to measure, and the later calls catch up.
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
	// Thresholds are evaluated in Result.Thresholds.
	Thresholds Thresholds
}

// Validate returns an error that names the wrong setting and the allowed values.
func (c Config) Validate() error {
	switch {
	case c.Target == nil || c.Workload == nil:
		return errors.New("a run needs a target and a workload")
	case !(c.Pace.Rate >= 0) || c.Pace.Rate > maxRate:
		return fmt.Errorf("the rate is %g: it must be between 0 (closed loop) and %g operations a second", c.Pace.Rate, float64(maxRate))
	case c.Pace.Workers < 0 || c.Pace.Workers > maxWorkers:
		return fmt.Errorf("%d operations at a time: it must be between 1 and %d", c.Pace.Workers, maxWorkers)
	case c.Duration < 0 || c.WarmUp < 0 || c.Pace.MaxLag < 0:
		return errors.New("durations must not be negative")
	}
	return nil
}

func (c *Config) setDefaults() {
	if len(c.Stages) > 0 {
		c.Pace.Rate, c.Duration = c.Stages.MeanRate(), c.Stages.duration()
	}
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

	runPeriod
	recorder     *Recorder
	processMeter *processMeter // nil if no process is measured
	eventPoller  *eventPoller  // nil if no events are recorded
	unanswered   *unansweredMonitor
	stages       *stageSchedule // nil without Config.Stages

	tracksVersions   bool // see keyHistory
	firstWrongAnswer atomic.Pointer[kverr.Error]

	statsByWorker []workerStats // each worker writes its own element when it ends
	claimedOps    atomic.Uint64 // number of claimed slots, or of operations in a closed loop
	inFlightOps   atomic.Int64
	started       chan struct{} // closed when Run has set the fields above
}

// NewRunner returns a Runner for c, or an error if c is not valid. It does not start the run.
func NewRunner(c Config) (*Runner, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c.setDefaults()
	return &Runner{config: c, started: make(chan struct{}), statsByWorker: make([]workerStats, c.Pace.Workers)}, nil
}

// Mark adds an event to the timeline, with the current time. It waits until Run begins. Events after the end of the run
// are not in the result.
func (r *Runner) Mark(label string) {
	<-r.started
	r.recorder.recordEvent(time.Now(), label)
}

// Run loads the target until the duration is over, the operations are done, or ctx ends. It returns the measured
// result. An early end is not an error: Result.Interrupted reports it. At the planned end, Run waits for the operations
// in progress, which the target ends by its own timeout. When ctx ends, they are cut off. Run may be called once.
func (r *Runner) Run(ctx context.Context) (*Result, error) {
	if r.config.Events != nil {
		r.eventPoller = &eventPoller{source: r.config.Events}
		r.eventPoller.skipEarlierEvents(ctx)
	}
	if m, ok := r.config.Workload.(*Mix); ok {
		r.config.Notes = slices.Concat(r.config.Notes, m.beginRun(ctx, r.config.Target))
	}
	r.unanswered = newUnansweredMonitor(r.config.Target)
	r.runPeriod = newRunPeriod(time.Now(), r.config.WarmUp, r.config.Duration)
	r.recorder = newRecorder(r.measureStart)
	r.recorder.histogramLog, r.recorder.scheduledRate = r.config.Histograms, r.scheduledRate
	r.stages = newStageSchedule(r.config.Stages, &r.runPeriod)
	_, isOrdered := r.config.Target.(orderedTarget)
	r.tracksVersions = isOrdered && !r.config.Unverified
	interruption := make(chan time.Time, 1)
	unwatch := context.AfterFunc(ctx, func() { interruption <- time.Now() })
	close(r.started)

	var workers sync.WaitGroup
	for i := range r.config.Pace.Workers {
		workers.Go(func() { r.runWorker(ctx, i) })
	}
	done := make(chan struct{})
	go func() { workers.Wait(); close(done) }()

	stopEvents := func() {}
	if r.eventPoller != nil {
		stopEvents = r.eventPoller.startPolling(ctx, r.recorder)
	}
	output := newSecondWriter(r.recorder, r.config.OnSecond)
	var writer sync.WaitGroup
	writer.Go(output.run)
	usage, stopped := r.monitorUntilDone(ctx, done, output)
	var cut time.Time
	switch {
	case !unwatch():
		cut = <-interruption
	case ctx.Err() != nil: // the workers have seen the end of ctx first
		cut = stopped
	}
	stopEvents()
	b := r.collectTotals(stopped, cut)
	r.finishSecond(stopped, b.scheduledOps)
	output.close()
	writer.Wait()
	return r.buildResult(b, stopped, usage)
}

// collectTotals collects what the workers know. stopped is the time when the last of them ended, and cut that of an
// interruption.
func (r *Runner) collectTotals(stopped, cut time.Time) *runTotals {
	c := &r.config
	b := &runTotals{runPeriod: r.runPeriod, total: &r.recorder.total, targetRate: c.Pace.Rate, interruptedAt: cut, scheduleEnd: r.measureEnd}
	for i := range r.statsByWorker {
		b.merge(&r.statsByWorker[i])
	}
	switch {
	case !cut.IsZero() && !r.hasEnded(cut):
		b.scheduleEnd = cut
	case c.Operations > 0 && r.claimedOps.Load() >= c.Operations && !r.hasEnded(stopped):
		b.scheduleEnd, b.reachedOpLimit = stopped, true
	}
	if c.Pace.Open() && b.scheduleEnd.After(r.measureStart) {
		b.targetRate = r.scheduledRate(r.measureStart, b.scheduleEnd) // without the stages that an interruption has cut
		b.nextDueAt = r.scheduledTime(r.opsScheduledBefore(latest(b.lastAnswerAt, r.warmUpStart)))
		b.scheduledOps = r.opsScheduledBefore(b.scheduleEnd) - r.opsScheduledBefore(r.measureStart)
		b.opsInGracePeriod = r.opsScheduledBefore(b.scheduleEnd) - r.opsScheduledBefore(b.scheduleEnd.Add(-min(maxUnsentGracePeriod, b.latencyGrowthTolerance())))
	}
	return b
}

// scheduledTime returns the time of slot n of an open loop.
func (r *Runner) scheduledTime(n uint64) time.Time {
	const never = 1 << 62 // nanoseconds: the slots of a very low rate must not overflow
	seconds := float64(n) / r.config.Pace.Rate
	if r.stages != nil {
		seconds = r.stages.secondsUntil(float64(n))
	}
	return r.warmUpStart.Add(time.Duration(min(math.Round(seconds*float64(time.Second)), never)))
}

// scheduledRate returns the mean rate of an open loop between two times, and 0 for a closed loop.
func (r *Runner) scheduledRate(from, to time.Time) float64 {
	if r.stages == nil {
		return r.config.Pace.Rate
	}
	if !to.After(from) {
		return 0
	}
	const precision = 1000 // hides the errors of floating point
	slots := r.stages.slotsUntil(to) - r.stages.slotsUntil(from)
	return math.Round(precision*slots/to.Sub(from).Seconds()) / precision
}

// opsScheduledBefore returns the number of slots of an open loop that are due before t.
func (r *Runner) opsScheduledBefore(t time.Time) uint64 {
	slots := t.Sub(r.warmUpStart).Seconds() * r.config.Pace.Rate
	if r.stages != nil {
		slots = r.stages.slotsUntil(t)
	}
	n := uint64(max(0, slots-1)) // scheduledTime decides at the border
	for r.scheduledTime(n).Before(t) {
		n++
	}
	if r.config.Operations > 0 {
		n = min(n, r.config.Operations)
	}
	return n
}

// monitorUntilDone closes a second every second until the workers are done. It returns the CPU use of the measured
// part, and its end. The last second stays open for late events.
func (r *Runner) monitorUntilDone(
	ctx context.Context, done <-chan struct{}, output *secondWriter,
) (cpuUsage, time.Time) {
	if r.config.WarmUp > 0 {
		select {
		case <-done:
		case <-time.After(r.config.WarmUp):
		}
	}
	stop := func() {}
	if r.config.Processes != nil {
		r.processMeter = newProcessMeter(r.config.Processes, r.measureStart)
		stop = r.processMeter.startSampling(context.WithoutCancel(ctx))
	}
	before := readCPUUsage()
	defer stop()
	for {
		select {
		case <-time.After(time.Until(r.endOfSecond(time.Now()))):
			r.finishSecond(time.Now(), 0) // not the time of the timer, which is old if this goroutine was delayed
			output.wake()
		case <-done:
			stopped := time.Now()
			return readCPUUsage().since(before), stopped
		}
	}
}

// endOfSecond returns when to close the second that begins now. It avoids seconds that are so short that a few answers
// look like a peak: after a delay, and at the planned end, which the last answers follow.
func (r *Runner) endOfSecond(now time.Time) time.Time {
	const minLength = time.Second / 2
	end := r.measureStart.Add(max(0, now.Sub(r.measureStart)).Round(time.Second) + time.Second)
	if end.Sub(r.measureEnd).Abs() < minLength {
		return r.measureEnd.Add(minLength)
	}
	return end
}

func (r *Runner) finishSecond(now time.Time, scheduled uint64) {
	for _, label := range r.unanswered.pollEvents() {
		r.recorder.recordEvent(now, label)
	}
	r.recorder.finishSecond(now, int(r.inFlightOps.Load()), scheduled)
}
