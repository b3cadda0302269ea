package bench

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/internal/parse"
)

// Thresholds are the limits that a run must meet. The zero value has none.
type Thresholds struct {
	MaxP99    time.Duration // limit of Account.P99; 0: no limit
	MaxFailed FailureLimit
	// MinRate is the lowest throughput, in operations a second. An open loop that holds this rate meets it, too.
	MinRate float64
}

// FailureLimit is a number or a percentage of operations that fail, hang or are never sent. The zero value is no limit.
type FailureLimit struct {
	isSet, isPercent bool
	maxFailures      float64
}

// ParseFailureLimit reads a number, such as "0", or a percentage, such as "0.1%".
func ParseFailureLimit(text string) (FailureLimit, error) {
	most, percent, err := parse.FloatOrPercent(text)
	if err != nil || most < 0 || percent && most > 100 || !percent && most != math.Trunc(most) {
		return FailureLimit{}, errors.New("write a whole number of operations, such as 0, or a percentage, such as 0.1%")
	}
	return FailureLimit{isSet: true, isPercent: percent, maxFailures: most}, nil
}

// Threshold is the outcome of one limit in a Result.
type Threshold struct {
	Name string `json:"name"` // max_p99, max_failed, min_rate, or complete for a run that was interrupted
	Met  bool   `json:"met"`
	Text string `json:"text"` // the measured figure and the limit
}

// evaluate compares a result with the limits.
func (t Thresholds) evaluate(r *Result) []Threshold {
	var all []Threshold
	if t.MaxP99 > 0 {
		all = append(all, t.evaluateP99(r))
	}
	if t.MaxFailed.isSet {
		all = append(all, t.MaxFailed.evaluate(r))
	}
	if t.MinRate > 0 {
		all = append(all, t.evaluateRate(r))
	}
	// A part of the planned run proves nothing. A run without a duration always ends by an interruption, and must not end in an outage.
	switch {
	case len(all) == 0:
	case r.Interrupted && r.Settings.Duration > 0:
		all = append(all, Threshold{Name: "complete", Text: fmt.Sprintf("interrupted after %.1f s of %g s", r.Elapsed, r.Settings.Duration)})
	case r.Account.Outage > 0:
		all = append(all, Threshold{Name: "complete", Text: fmt.Sprintf("interrupted after %.1f s without an answer", r.Account.Outage)})
	}
	return all
}

func (t Thresholds) evaluateP99(r *Result) Threshold {
	us, known := r.p99()
	p99 := time.Duration(us * 1e3).Round(time.Microsecond)
	text := fmt.Sprintf("p99 %v, at most %v allowed", p99, t.MaxP99)
	switch {
	case r.Operations == 0:
		text = "no p99, because no operation succeeded"
	case !known:
		text = fmt.Sprintf("no p99, because %d of %d operations got no answer", r.Account.Unanswered, r.Account.Due)
	case us > r.Latency.P99:
		text = fmt.Sprintf("p99 %v with the operations that did not succeed, at most %v allowed", p99, t.MaxP99)
	}
	return Threshold{Name: "max_p99", Met: known && p99 <= t.MaxP99, Text: text}
}

func (t Thresholds) evaluateRate(r *Result) Threshold {
	reached := fmt.Sprintf("%.1f/s reached", r.Throughput)
	scheduled := r.Settings.Rate
	if r.Interrupted && len(r.Stages) > 0 { // the mean includes stages that have not run
		scheduled = r.Throughput
	}
	held := scheduled >= t.MinRate && r.Held()
	if held {
		reached = fmt.Sprintf("%g/s held", math.Round(scheduled*1000)/1000) // the mean of stages has many digits
	}
	text := fmt.Sprintf("%s, at least %g/s required", reached, t.MinRate)
	return Threshold{Name: "min_rate", Met: held || r.Throughput >= t.MinRate, Text: text}
}

func (l FailureLimit) evaluate(r *Result) Threshold {
	lost, what := float64(r.failedOrMissingOps()), "failed"
	if r.failedOrMissingOps() > r.Failed {
		what = fmt.Sprintf("failed or missing (%s)", r.Account.missingText())
	}
	all := lost + float64(r.Operations)
	switch {
	case all == 0:
		return Threshold{Name: "max_failed", Text: "no operation has ended"}
	case l.isPercent:
		return Threshold{Name: "max_failed", Met: 100*lost <= l.maxFailures*all, Text: fmt.Sprintf("%.3g%% %s, at most %g%% allowed", 100*lost/all, what, l.maxFailures)}
	}
	return Threshold{Name: "max_failed", Met: lost <= l.maxFailures, Text: fmt.Sprintf("%.0f %s, at most %.0f allowed", lost, what, l.maxFailures)}
}

// Missed returns an error that names the thresholds which the run has missed, or nil.
func (r *Result) Missed() error { return missedThresholdsError(r.Thresholds, r.Generator.Bottleneck) }

// Missed returns an error if the knee is below Thresholds.MinRate, which is the only threshold of a sweep.
func (r *SweepResult) Missed() error {
	first := slices.IndexFunc(r.Steps, func(s SweepStep) bool { return !s.Held })
	return missedThresholdsError(r.Thresholds, first >= 0 && r.Steps[first].Bottleneck)
}

func missedThresholdsError(all []Threshold, bottleneck bool) error {
	var missed []string
	for _, t := range all {
		if !t.Met {
			missed = append(missed, t.Text)
		}
	}
	if len(missed) == 0 {
		return nil
	}
	if bottleneck {
		missed = append(missed, "the load generator was the bottleneck, so the target may be faster")
	}
	return fmt.Errorf("thresholds missed: %s", strings.Join(missed, "; "))
}
