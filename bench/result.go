package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"runtime"
	"slices"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// ResultFormat increases when a field of Result changes its meaning. New fields do not increase it.
const ResultFormat = 1

// Result is the result of a run: the output of `--json`. Times are in microseconds if the JSON name ends in _us,
// otherwise in seconds.
type Result struct {
	Format      int               `json:"format"`
	Started     time.Time         `json:"started"`
	Elapsed     float64           `json:"elapsed_seconds"` // of the measured part, to the end of its last operation
	Interrupted bool              `json:"interrupted"`     // the context ended the run early
	Target      Description       `json:"target"`
	Settings    Settings          `json:"settings"`
	Machine     Machine           `json:"machine"`
	Versions    Versions          `json:"versions"`
	Operations  uint64            `json:"operations"` // successful operations
	Throughput  float64           `json:"operations_per_second"`
	Failed      uint64            `json:"failed"`
	Errors      map[string]uint64 `json:"errors"` // by kverr name
	CutOff      uint64            `json:"cut_off"`
	Latency     Summary           `json:"latency"` // all kinds, from the intended start
	FailedAfter Summary           `json:"failed_after"`
	Kinds       map[string]ByKind `json:"kinds"`
	Generator   Generator         `json:"generator"`
	Events      []Event           `json:"events"`
	Seconds     []Second          `json:"seconds"`
	// Processes is the resource use of the measured processes. UserBytes is the number of bytes of keys and values in
	// successful writes. DiskPerUserByte is the number of bytes that all processes wrote to disk for each of them,
	// including all copies. It is 0 if the disk writes of a process are not known.
	Processes       []ProcessUse    `json:"processes,omitempty"`
	ProcessSeconds  []ProcessSecond `json:"process_seconds,omitempty"`
	UserBytes       uint64          `json:"user_bytes_written"`
	DiskPerUserByte float64         `json:"disk_bytes_per_user_byte,omitempty"`
	// FewestOfAWorker is the smallest number of operations that a worker of a closed loop has completed in the measured
	// part. If it is 0, a worker has made no progress.
	FewestOfAWorker uint64 `json:"fewest_of_a_worker,omitempty"`
	// Notes name circumstances that a reader needs to judge the result, such as the state of the keys.
	Notes []string `json:"notes,omitempty"`
	// Thresholds has the outcome of each limit in Config.Thresholds.
	Thresholds []Threshold `json:"thresholds,omitempty"`
}

// ByKind holds the figures of one kind of operation in a Result.
type ByKind struct {
	Latency Summary           `json:"latency"` // from the intended start
	Service Summary           `json:"service"` // from the real start
	Errors  map[string]uint64 `json:"errors,omitempty"`
}

// Settings are the settings of a run.
type Settings struct {
	Workload     string       `json:"workload"`
	Distribution Distribution `json:"distribution,omitempty"`
	Keys         uint64       `json:"keys,omitempty"`
	KeyPrefix    string       `json:"key_prefix,omitempty"`
	Hot          *Hot         `json:"hot,omitempty"`              // of Hotspot
	ValueSize    int          `json:"value_size_bytes,omitempty"` // if all values have one size
	ValueSizes   string       `json:"value_sizes,omitempty"`      // as ParseSizes reads it
	Seed         uint64       `json:"seed,omitempty"`
	Loop         string       `json:"loop"` // open or closed
	Rate         float64      `json:"rate,omitempty"`
	Workers      int          `json:"workers"`
	Duration     float64      `json:"duration_seconds"`
	WarmUp       float64      `json:"warm_up_seconds"`
	MaxLag       float64      `json:"max_lag_seconds,omitempty"`
	Verified     bool         `json:"verified"`
}

// Generator describes how well the load generator itself kept up.
type Generator struct {
	// Scheduled is the number of slots of an open loop. Late counts slots that started more than LateAfter after their
	// time. LateBlocked counts the late slots for which all workers were waiting for the target. Skipped counts slots
	// that were later than MaxLag. Unsent counts slots that were left at the end.
	Scheduled   uint64   `json:"scheduled,omitempty"`
	Late        uint64   `json:"late"`
	LateBlocked uint64   `json:"late_blocked"`
	Skipped     uint64   `json:"skipped"`
	Unsent      uint64   `json:"unsent"`
	WakeLag     Summary  `json:"wake_lag"` // how late the generator woke up for slots that it waited for
	CPUSeconds  float64  `json:"cpu_seconds"`
	CPUShare    float64  `json:"cpu_share"`    // used share of the CPU time available to the generator
	MachineBusy float64  `json:"machine_busy"` // busy share of the machine's CPU time; 0 if not known
	Bottleneck  bool     `json:"bottleneck"`   // the generator, not the target, limited the figures
	Notes       []string `json:"notes,omitempty"`
}

// Limits for judging the generator. At bottleneckCPUShare it is the bottleneck. It is also the bottleneck if WakeLag at
// p99 is above both other bottleneck limits and operations were not sent. At machineBusyNote there is only a note.
const (
	bottleneckCPUShare  = 0.9
	bottleneckWakeLag   = 2 * time.Millisecond
	bottleneckWakeShare = 0.25 // of the latency at p99
	machineBusyNote     = 0.95
)

// result computes the result of the run. stopped is the time when the last worker ended.
func (r *Runner) result(ctx context.Context, stopped time.Time, u usage) (*Result, error) {
	c, rec := r.config, r.recorder
	rec.mu.Lock()
	defer rec.mu.Unlock()
	total := &rec.total
	res := &Result{
		Format: ResultFormat, Started: r.start.UTC(), Elapsed: max(0, stopped.Sub(r.start).Seconds()), Interrupted: ctx.Err() != nil,
		Target: c.Target.Describe(), Settings: r.settings(), Machine: readMachine(), Versions: readVersions(),
		Errors: byName(total.errors), CutOff: total.interrupted, Notes: slices.Clone(c.Notes),
		Kinds: map[string]ByKind{}, Events: append([]Event{}, rec.events...), Seconds: append([]Second{}, rec.seconds...),
	}
	for _, n := range total.errors {
		res.Failed += n
	}
	if !c.Pace.Open() {
		res.FewestOfAWorker = slices.Min(r.succeeded)
	}
	window := r.window(ctx, stopped)
	if s := window.Sub(r.start).Seconds(); s > 0 {
		res.Throughput = float64(total.inWindow) / s
	}
	var err error
	if res.Latency, err = total.all().summarizeWithHDR(); err != nil {
		return nil, err
	}
	res.Operations, res.UserBytes = res.Latency.Count, total.userBytes
	if res.FailedAfter, err = total.failed.summarizeWithHDR(); err != nil {
		return nil, err
	}
	for k := range kindCount {
		var b ByKind
		if b.Latency, err = total.latency[k].summarizeWithHDR(); err != nil {
			return nil, err
		}
		if b.Service, err = total.service[k].summarizeWithHDR(); err != nil {
			return nil, err
		}
		b.Errors = byName(total.errorsByKind[k])
		if b.Latency.Count > 0 || len(b.Errors) > 0 {
			res.Kinds[k.String()] = b
		}
	}
	res.Generator = r.generator(total, window, u)
	members := 0.0
	if r.meter != nil {
		r.meter.fill(res)
		for i := range res.Processes {
			members += res.Processes[i].CPUSeconds
		}
	}
	res.Generator.blame(members, u.elapsed.Seconds())
	res.Notes = append(res.Notes, r.silences.notes()...)
	if r.events != nil {
		res.Notes = append(res.Notes, r.events.notes()...)
	}
	res.Thresholds = c.Thresholds.judge(res)
	return res, nil
}

// window returns the end of the period over which throughput is computed and in which slots are due. This is the
// planned end, unless ctx or the limit of operations ended the run before. An open loop that keeps its schedule
// finishes slightly before the planned end, and still gets the whole period.
func (r *Runner) window(ctx context.Context, stopped time.Time) time.Time {
	limited := r.config.Operations > 0 && r.claimed.Load() >= r.config.Operations
	switch {
	case r.end.IsZero(), stopped.Before(r.end) && (ctx.Err() != nil || limited):
		return stopped
	}
	return r.end
}

func (r *Runner) settings() Settings {
	c := r.config
	s := Settings{
		Workload: c.Workload.Name(), Loop: "closed", Workers: c.Pace.Workers, Duration: c.Duration.Seconds(),
		WarmUp: c.WarmUp.Seconds(), Verified: !c.Unverified,
	}
	if c.Pace.Open() {
		s.Loop, s.Rate, s.MaxLag = "open", c.Pace.Rate, c.Pace.MaxLag.Seconds()
	}
	if m, ok := c.Workload.(*Mix); ok {
		s.Distribution, s.Keys, s.KeyPrefix = m.Distribution, m.Keys.Count, m.Keys.Prefix
		s.ValueSizes, s.Seed, s.Verified = m.Sizes.String(), m.Seed, s.Verified && m.Verifies()
		if size, ok := m.Sizes.Fixed(); ok {
			s.ValueSize = size
		}
		if m.Distribution == Hotspot {
			s.Hot = &m.Hot
		}
	}
	return s
}

// generator returns the figures of the generator itself. window is the end of the period in which slots were due.
func (r *Runner) generator(t *counts, window time.Time, u usage) Generator {
	g := Generator{
		Late: t.late, LateBlocked: t.lateBlocked, Skipped: t.skipped,
		WakeLag: t.wakeLag.summarize(), CPUSeconds: u.process.Seconds(),
	}
	if u.elapsed > 0 {
		g.CPUShare = u.process.Seconds() / u.elapsed.Seconds() / float64(runtime.GOMAXPROCS(0))
	}
	if all := u.machineBusy + u.machineIdle; all > 0 {
		g.MachineBusy = float64(u.machineBusy) / float64(all)
	}
	if r.config.Pace.Open() {
		// Slot numbers begin in the warm-up: subtract the slots that were due before the measured part.
		g.Scheduled = r.slotsBefore(window) - min(r.slotsBefore(r.start), r.slotsBefore(window))
		sent := t.skipped + t.interrupted + uint64(t.all().count()+t.failed.count())
		g.Unsent = g.Scheduled - min(g.Scheduled, sent)
	}
	latencies := t.all().summarize()
	g.judge(r.config.Pace, latencies.P99)
	return g
}

// slotsBefore returns the number of slots of an open loop that are due before t.
func (r *Runner) slotsBefore(t time.Time) uint64 {
	const rounding = 1e-6 // of a slot: a rounding error must not turn three slots into four
	n := uint64(max(0, math.Ceil(t.Sub(r.begin).Seconds()*r.config.Pace.Rate-rounding)))
	if r.config.Operations > 0 {
		n = min(n, r.config.Operations)
	}
	return n
}

// judge decides whether the generator was the bottleneck. p99 is the measured latency in microseconds. A late start
// adds to the latency, so it matters only as a share of it.
func (g *Generator) judge(p Pace, p99 float64) {
	note := func(format string, args ...any) { g.Notes = append(g.Notes, fmt.Sprintf(format, args...)) }
	if g.CPUShare >= bottleneckCPUShare {
		g.Bottleneck = true
		note("the generator used %.0f%% of the CPU time it may use: give it more cores or lower the load", 100*g.CPUShare)
	}
	if g.WakeLag.P99 > max(micros(int64(bottleneckWakeLag)), bottleneckWakeShare*p99) {
		g.Bottleneck = g.Bottleneck || g.Skipped+g.Unsent > 0
		note("%s of the latency at p99 is this machine's: the generator started operations late, because it had to wait for a CPU",
			formatMicros(g.WakeLag.P99))
	}
	if g.LateBlocked > 0 {
		note("%s operations waited because %d were under way: the target did not hold the rate, or --outstanding is too low",
			formatCount(float64(g.LateBlocked)), p.Workers)
	}
	// The end of a run, and above all an interruption, leaves the slots of the last moment unsent with any target.
	if g.Skipped > 0 || float64(g.Unsent) > p.Rate*lastMoment.Seconds() {
		note("%s operations were never sent: the target did not hold the rate, and the latencies are a lower bound",
			formatCount(float64(g.Skipped+g.Unsent)))
	}
}

// blame adds a note if the machine was busy, with the part of each user. members is the CPU time of the measured processes.
func (g *Generator) blame(members, elapsed float64) {
	if g.MachineBusy < machineBusyNote || elapsed <= 0 {
		return
	}
	all := elapsed * float64(runtime.NumCPU())
	text := fmt.Sprintf("this machine was %.0f%% busy: %.0f%% with the generator", 100*g.MachineBusy, 100*g.CPUSeconds/all)
	if members > 0 {
		text += fmt.Sprintf(", %.0f%% with the measured members, %.0f%% with other programs", 100*members/all,
			max(0, 100*(g.MachineBusy-(g.CPUSeconds+members)/all)))
	}
	g.Notes = append(g.Notes, text)
}

func (h histogram) count() int64 {
	if h.Histogram == nil {
		return 0
	}
	return h.TotalCount()
}

// WriteJSON writes the result as indented JSON.
func (r *Result) WriteJSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	if err := e.Encode(r); err != nil {
		return fmt.Errorf("write the result: %w", err)
	}
	return nil
}

// Err returns an error if values were read back with wrong bytes, or if every operation failed.
func (r *Result) Err() error {
	switch n := r.Errors[kverr.Name(kverr.Corrupt)]; {
	case n > 0:
		return fmt.Errorf("%d values were read back wrong", n)
	case r.Operations == 0 && r.Failed > 0:
		return fmt.Errorf("all of %d operations failed: %s", r.Failed, formatErrors(r.Errors))
	}
	return nil
}
