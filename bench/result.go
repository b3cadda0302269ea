package bench

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// ResultFormat increases when a field of Result changes its meaning. New fields do not increase it.
const ResultFormat = 1

// Result is the result of a run: the output of `--json`. Times are in microseconds if the JSON name ends in _us,
// otherwise in seconds.
type Result struct {
	Format  int       `json:"format"`
	Started time.Time `json:"started"`
	// Elapsed is the length of the measured part, to the end of its last operation.
	Elapsed     float64           `json:"elapsed_seconds"`
	Interrupted bool              `json:"interrupted"` // the context ended the run early
	Target      Description       `json:"target"`
	Settings    Settings          `json:"settings"`
	Machine     Machine           `json:"machine"`
	Versions    Versions          `json:"versions"`
	Operations  uint64            `json:"operations"` // successful operations
	Throughput  float64           `json:"operations_per_second"`
	Failed      uint64            `json:"failed"`
	Errors      map[string]uint64 `json:"errors"` // counts by kverr name
	CutOff      uint64            `json:"cut_off"`
	Latency     Summary           `json:"latency"` // all kinds, from the intended start
	FailedAfter Summary           `json:"failed_after"`
	Kinds       map[string]ByKind `json:"kinds"`
	Generator   Generator         `json:"generator"`
	Events      []Event           `json:"events"`
	Seconds     []Second          `json:"seconds"`
	// Stages has the figures of each of Config.Stages that the run has reached.
	Stages []StageResult `json:"stages,omitempty"`
	// Changes has the joins, removals, other operations and failovers that the run has seen through Config.Events.
	Changes []Change `json:"changes,omitempty"`
	// Account is nil in the results of earlier releases.
	Account *Account `json:"account,omitempty"`
	// Processes is the resource use of the measured processes. UserBytes is the number of bytes of keys and values in
	// successful writes. DiskPerUserByte is the number of bytes that all processes wrote to disk for each of them,
	// including all copies. It is 0 if the disk writes of a process are not known.
	Processes       []ProcessUse    `json:"processes,omitempty"`
	ProcessSeconds  []ProcessSecond `json:"process_seconds,omitempty"`
	UserBytes       uint64          `json:"user_bytes_written"`
	DiskPerUserByte float64         `json:"disk_bytes_per_user_byte,omitempty"`
	// MeanReadBytes, MinReadBytes and MaxReadBytes are the sizes of the values that the target returned. Earlier runs
	// may have left other sizes than Settings.ValueSizes.
	MeanReadBytes float64 `json:"mean_read_value_bytes,omitempty"`
	MinReadBytes  uint64  `json:"min_read_value_bytes,omitempty"`
	MaxReadBytes  uint64  `json:"max_read_value_bytes,omitempty"`
	// FewestOfAWorker is the smallest number of operations that a worker of a closed loop has completed in the measured
	// part. If it is 0, a worker has made no progress.
	FewestOfAWorker uint64 `json:"fewest_of_a_worker,omitempty"`
	// Notes name circumstances that a reader needs to interpret the result, such as the state of the keys.
	Notes []string `json:"notes,omitempty"`
	// Thresholds has the outcome of each limit in Config.Thresholds.
	Thresholds []Threshold `json:"thresholds,omitempty"`
}

// ByKind holds the figures of one kind of operation in a Result.
type ByKind struct {
	Latency   Summary           `json:"latency"` // measured from the intended start
	Service   Summary           `json:"service"` // measured from the real start
	Errors    map[string]uint64 `json:"errors,omitempty"`
	PerSecond float64           `json:"operations_per_second"`
	// Misses counts the successful operations that found a key absent, in a workload that deletes. Conflicts counts
	// those of OpCAS whose condition failed.
	Misses    uint64 `json:"misses,omitempty"`
	Conflicts uint64 `json:"conflicts,omitempty"`
}

// Settings are the settings of a run.
type Settings struct {
	Workload     string       `json:"workload"`
	Distribution Distribution `json:"distribution,omitempty"`
	Keys         uint64       `json:"keys,omitempty"`
	KeyPrefix    string       `json:"key_prefix,omitempty"`
	Hot          *Hot         `json:"hot,omitempty"`              // set for the distribution Hotspot
	ValueSize    int          `json:"value_size_bytes,omitempty"` // set if all values have one size
	ValueSizes   string       `json:"value_sizes,omitempty"`      // the form that ParseSizes reads
	Compressible float64      `json:"compressible,omitempty"`
	Seed         uint64       `json:"seed,omitempty"`
	Loop         string       `json:"loop"`             // open or closed
	Rate         float64      `json:"rate,omitempty"`   // with Stages, their mean
	Stages       string       `json:"stages,omitempty"` // the form that ParseStages reads
	Workers      int          `json:"workers"`
	// Connections is the total for all addresses, at most Workers; 0 if not known.
	Connections int     `json:"connections,omitempty"`
	Duration    float64 `json:"duration_seconds"`
	WarmUp      float64 `json:"warm_up_seconds"`
	MaxLag      float64 `json:"max_lag_seconds,omitempty"`
	Verified    bool    `json:"verified"`
}

const closedLoopNote = "a closed loop sends nothing during a stall, so its p99 hides stalls: look at the slowest operation, or measure with --rate"

// buildResult computes the result of the run. stopped is the time when the last worker ended.
func (r *Runner) buildResult(b *runTotals, stopped time.Time, u cpuUsage) (*Result, error) {
	c, rec := r.config, r.recorder
	rec.mu.Lock()
	defer rec.mu.Unlock()
	total := &rec.total
	res := &Result{
		Format: ResultFormat, Started: r.measureStart.UTC(), Elapsed: max(0, stopped.Sub(r.measureStart).Seconds()), Interrupted: !b.interruptedAt.IsZero(),
		Target: c.Target.Describe(), Settings: r.settings(), Machine: readMachine(), Versions: readVersions(),
		Errors: errorCountsByName(total.errors), CutOff: total.interruptedOps, Notes: slices.Clone(c.Notes),
		Kinds: map[string]ByKind{}, Events: append([]Event{}, rec.events...), Seconds: append([]Second{}, rec.seconds...),
	}
	res.Account, res.Throughput = b.computeAccount()
	res.Failed, res.Stages = res.Account.Failed, r.stageResults(b, res.Account)
	if res.firstMissedStage() >= 0 { // a later stage may have worked off its backlog
		res.Account.Held, res.Throughput = false, b.answerRate()
	}
	if !c.Pace.Open() {
		res.FewestOfAWorker = slices.MinFunc(r.statsByWorker, func(a, b workerStats) int { return cmp.Compare(a.measuredAnswers, b.measuredAnswers) }).measuredAnswers
		res.Notes = append(res.Notes, closedLoopNote)
	}
	var err error
	if res.Latency, err = total.mergedLatency().summarizeWithHDR(); err != nil {
		return nil, err
	}
	res.Operations, res.UserBytes = res.Latency.Count, total.userBytes
	r.describeAnswers(res, total.read)
	if res.FailedAfter, err = total.failedLatency.summarizeWithHDR(); err != nil {
		return nil, err
	}
	for k := range kindCount {
		var of ByKind
		if of.Latency, err = total.latency[k].summarizeWithHDR(); err != nil {
			return nil, err
		}
		if of.Service, err = total.serviceTime[k].summarizeWithHDR(); err != nil {
			return nil, err
		}
		of.Errors = errorCountsByName(total.errorsByKind[k])
		of.Misses, of.Conflicts = total.misses[k], total.conflicts[k]
		of.PerSecond = res.RateOf(of)
		if of.Latency.Count > 0 || len(of.Errors) > 0 {
			res.Kinds[k.String()] = of
		}
	}
	res.Generator = newGeneratorStats(res, total, u)
	members := 0.0
	if r.processMeter != nil {
		r.processMeter.fillResult(res)
		for i := range res.Processes {
			members += res.Processes[i].CPUSeconds
		}
	}
	res.Generator.explainBusyMachine(members, u.elapsed.Seconds())
	res.Notes = append(res.Notes, r.unanswered.notes()...)
	if r.eventPoller != nil {
		res.Notes = append(res.Notes, r.eventPoller.notes()...)
		if res.Changes, err = rec.measureChanges(r.eventPoller.changes.all(), res.Stages, stopped); err != nil {
			return nil, err
		}
	}
	res.Thresholds = c.Thresholds.evaluate(res)
	return res, nil
}

// RateOf returns the part of the throughput that belongs to one kind of operation.
func (r *Result) RateOf(k ByKind) float64 {
	return r.Throughput * float64(k.Latency.Count) / float64(max(1, r.Operations))
}

// describeAnswers adds the sizes of the values that were read, and notes on answers that the user does not expect.
func (r *Runner) describeAnswers(res *Result, read valueSizes) {
	res.MeanReadBytes = float64(read.sum) / float64(max(1, read.count))
	res.MinReadBytes, res.MaxReadBytes = read.smallest, read.largest
	if m, ok := r.config.Workload.(*Mix); ok && !m.Sizes.explains(read, m.Keys.Count) {
		res.Notes = append(res.Notes, fmt.Sprintf(
			"earlier runs left values with another size than --value-size %s: --load writes all keys again", m.Sizes))
	}
	if wrong := r.firstWrongAnswer.Load(); wrong != nil {
		res.Notes = append(res.Notes, wrongAnswerNote+wrong.Message)
	}
}

// wrongAnswerNote begins the note on the first wrong answer. In a saved result, it is the only sign of one in the
// warm-up or in a sweep.
const wrongAnswerNote = "the first wrong answer: "

func hasWrongAnswer(notes []string) bool {
	return slices.ContainsFunc(notes, func(note string) bool { return strings.HasPrefix(note, wrongAnswerNote) })
}

func (r *Runner) settings() Settings {
	c := r.config
	s := Settings{
		Workload: c.Workload.Name(), Loop: "closed", Workers: c.Pace.Workers, Duration: c.Duration.Seconds(),
		WarmUp: c.WarmUp.Seconds(), Verified: !c.Unverified, Stages: c.Stages.String(),
	}
	if c.Pace.Open() {
		s.Loop, s.Rate, s.MaxLag = "open", c.Pace.Rate, c.Pace.MaxLag.Seconds()
	}
	for _, h := range r.unanswered.pools {
		s.Connections = min(s.Connections+h.config.Connections, s.Workers)
	}
	if m, ok := c.Workload.(*Mix); ok {
		s.Distribution, s.Keys, s.KeyPrefix = m.Distribution, m.Keys.Count, m.keys.Prefix
		s.ValueSizes, s.Compressible, s.Seed = m.Sizes.String(), m.Sizes.Compressible, m.runSeed()
		if size, ok := m.Sizes.Fixed(); ok {
			s.ValueSize = size
		}
		if m.Distribution == Hotspot {
			s.Hot = &m.Hot
		}
	}
	return s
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

// Err returns an error if values were read back with wrong bytes, or if no operation succeeded.
func (r *Result) Err() error {
	switch n := r.Errors[kverr.Name(kverr.Corrupt)]; {
	case n > 0:
		return fmt.Errorf("%d values were read back wrong", n)
	case hasWrongAnswer(r.Notes):
		return errors.New("an answer in the warm-up was wrong")
	case r.Operations == 0 && r.Failed > 0:
		return fmt.Errorf("all of %d operations failed: %s", r.Failed, formatErrors(r.Errors))
	case r.Operations == 0 && r.failedOrMissingOps() > 0:
		return fmt.Errorf("none of %d operations was answered", r.failedOrMissingOps())
	case r.Operations == 0:
		return errors.New("nothing was measured, because no operation ended in the measured part")
	}
	return nil
}
