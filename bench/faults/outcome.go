package faults

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// Outcome is the result of an operation, as far as its client knows.
type Outcome string

// The outcomes.
const (
	OK      Outcome = "ok"
	Failed  Outcome = "failed"  // the operation had no effect and will have none
	Unknown Outcome = "unknown" // the operation may have had an effect, or may still have one
)

// outcomeOf returns the outcome of a mutation that returned err. PreconditionFailed gives Failed. A caller that set the
// condition can treat it as an answer.
func outcomeOf(err error) Outcome {
	switch kverr.OutcomeOf(kverr.CodeOf(err)) {
	case kverr.OutcomeApplied:
		return OK
	case kverr.OutcomeNone:
		return Failed
	default:
		return Unknown
	}
}

// Clock is the monotonic clock for all times in a report. It counts from its creation.
type Clock struct{ start time.Time }

// NewClock returns a clock that starts at 0.
func NewClock() Clock { return Clock{start: time.Now()} }

// Now returns the time since the start.
func (c Clock) Now() time.Duration { return time.Since(c.start) }

// At returns the time of day at d, for reports.
func (c Clock) At(d time.Duration) time.Time { return c.start.Add(d) }

// maxFindings bounds the stored findings of one check. The first ones show what is wrong.
const maxFindings = 50

// Verdict is the result of one check. The check failed if Violations > 0.
type Verdict struct {
	Check      string   `json:"check"`
	Checked    uint64   `json:"checked"` // number of items checked; Unit names them
	Unit       string   `json:"unit"`
	Violations uint64   `json:"violations"`
	Findings   []string `json:"findings,omitempty"` // the first ones
	Note       string   `json:"note,omitempty"`
	// MayBeEmpty: the run is not void if this check had nothing to check.
	MayBeEmpty bool `json:"may_be_empty,omitempty"`
}

// checkRecorder collects a Verdict from many goroutines.
type checkRecorder struct {
	mu      sync.Mutex
	verdict Verdict
}

func newCheckRecorder(check, unit string) *checkRecorder {
	return &checkRecorder{verdict: Verdict{Check: check, Unit: unit}}
}

func (r *checkRecorder) addChecked(n uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verdict.Checked += n
}

func (r *checkRecorder) addViolation(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verdict.Violations++
	if len(r.verdict.Findings) < maxFindings {
		r.verdict.Findings = append(r.verdict.Findings, fmt.Sprintf(format, args...))
	}
}

func (r *checkRecorder) result() Verdict {
	r.mu.Lock()
	defer r.mu.Unlock()
	v := r.verdict
	v.Findings = append([]string(nil), v.Findings...)
	return v
}

// Counts holds the operations by kind and outcome, and the errors by their kverr name.
type Counts struct {
	Operations map[string]map[Outcome]uint64 `json:"operations"`
	Errors     map[string]uint64             `json:"errors,omitempty"`
	Samples    map[string]string             `json:"samples,omitempty"` // text of the first error of each name
}

// Acknowledged returns the number of acknowledged mutations.
func (c Counts) Acknowledged() uint64 {
	var n uint64
	for kind, by := range c.Operations {
		if kind != kindGet {
			n += by[OK]
		}
	}
	return n
}

// Unknown returns the number of mutations of unknown outcome.
func (c Counts) Unknown() uint64 {
	var n uint64
	for kind, by := range c.Operations {
		if kind != kindGet {
			n += by[Unknown]
		}
	}
	return n
}

// The names of the operations in Counts.
const (
	kindGet       = "get"
	kindPut       = "put"
	kindCAS       = "cas"
	kindDelete    = "delete"
	kindInsert    = "insert"
	kindAppend    = "append"
	kindIncrement = "increment"
	kindExpiring  = "put-expiring"
	kindTransfer  = "transfer"

	kindTransaction  = "transaction"
	kindGetAndDelete = "get-and-delete"
	kindGetAndTouch  = "get-and-touch"
)

func newCounts() Counts {
	return Counts{
		Operations: make(map[string]map[Outcome]uint64), Errors: make(map[string]uint64), Samples: make(map[string]string),
	}
}

type opCounter struct {
	mu          sync.Mutex
	counts      Counts
	windowStart time.Duration // operations sent earlier do not count in window
	window      failureWindow
}

// failureWindow counts the failures among operations sent since a given time.
type failureWindow struct {
	failedRequests  uint64 // requests that failed with an error other than NotFound and PreconditionFailed
	unknownOutcomes uint64 // mutations among them of unknown outcome
	firstError      string // text of the first error
}

func (o *opCounter) startWindow(now time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.windowStart, o.window = now, failureWindow{}
}

func (o *opCounter) currentWindow() failureWindow {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.window
}

func newOpCounter() *opCounter {
	return &opCounter{counts: newCounts()}
}

// record records one operation that was sent at call. NotFound and PreconditionFailed are answers: they count as ok for
// reads, as failed for mutations, and never as errors.
func (o *opCounter) record(kind string, err error, call time.Duration) {
	code := kverr.CodeOf(err)
	answered := code == kverr.NotFound || code == kverr.PreconditionFailed
	outcome := outcomeOf(err)
	switch {
	case kind == kindGet && (answered || err == nil):
		outcome = OK
	case kind == kindGet:
		outcome = Failed
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	by := o.counts.Operations[kind]
	if by == nil {
		by = make(map[Outcome]uint64)
		o.counts.Operations[kind] = by
	}
	by[outcome]++
	if err != nil && !answered {
		name := kverr.Name(code)
		if o.counts.Errors[name] == 0 {
			o.counts.Samples[name] = kind + ": " + err.Error()
		}
		o.counts.Errors[name]++
		if call >= o.windowStart {
			o.window.add(kind, err)
		}
	}
}

func (w *failureWindow) add(kind string, err error) {
	w.failedRequests++
	if w.failedRequests == 1 {
		w.firstError = kind + ": " + err.Error()
	}
	if kind != kindGet && outcomeOf(err) == Unknown {
		w.unknownOutcomes++
	}
}

// snapshot returns a copy of the counts.
func (o *opCounter) snapshot() Counts {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := newCounts()
	for kind, by := range o.counts.Operations {
		c.Operations[kind] = maps.Clone(by)
	}
	maps.Copy(c.Errors, o.counts.Errors)
	maps.Copy(c.Samples, o.counts.Samples)
	return c
}
