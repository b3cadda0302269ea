package bench

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Thresholds are the limits that a run must meet. The zero value has none.
type Thresholds struct {
	MaxP99    time.Duration // of all successful operations, from the intended start; 0: no limit
	MaxFailed FailureLimit
	// MinRate is the lowest throughput, in operations a second. An open loop that holds this rate meets it, too.
	MinRate float64
}

// FailureLimit is a number or a percentage of failed operations. The zero value is no limit.
type FailureLimit struct {
	set, percent bool
	most         float64
}

// ParseFailureLimit reads a number, such as "0", or a percentage, such as "0.1%".
func ParseFailureLimit(text string) (FailureLimit, error) {
	number, percent := strings.CutSuffix(text, "%")
	most, err := strconv.ParseFloat(number, 64)
	if err != nil || !(most >= 0) || math.IsInf(most, 0) || percent && most > 100 || !percent && most != math.Trunc(most) {
		return FailureLimit{}, errors.New("write a whole number of operations, such as 0, or a percentage, such as 0.1%")
	}
	return FailureLimit{set: true, percent: percent, most: most}, nil
}

// Threshold is the outcome of one limit in a Result.
type Threshold struct {
	Name string `json:"name"` // max_p99, max_failed, min_rate, or complete for a run that was interrupted
	Met  bool   `json:"met"`
	Text string `json:"text"` // the measured figure and the limit
}

// judge compares a result with the limits.
func (t Thresholds) judge(r *Result) []Threshold {
	var all []Threshold
	if t.MaxP99 > 0 {
		p99 := time.Duration(r.Latency.P99 * 1e3).Round(time.Microsecond)
		text := fmt.Sprintf("p99 %v, at most %v allowed", p99, t.MaxP99)
		if r.Operations == 0 {
			text = "no p99, because no operation succeeded"
		}
		all = append(all, Threshold{Name: "max_p99", Met: r.Operations > 0 && p99 <= t.MaxP99, Text: text})
	}
	if t.MaxFailed.set {
		all = append(all, t.MaxFailed.judge(r))
	}
	if t.MinRate > 0 {
		all = append(all, t.judgeRate(r))
	}
	// A part of the planned run proves nothing. A run without a duration always ends by an interruption.
	if len(all) > 0 && r.Interrupted && r.Settings.Duration > 0 {
		text := fmt.Sprintf("interrupted after %.1f s of %g s", r.Elapsed, r.Settings.Duration)
		all = append(all, Threshold{Name: "complete", Text: text})
	}
	return all
}

func (t Thresholds) judgeRate(r *Result) Threshold {
	reached := fmt.Sprintf("%.1f/s reached", r.Throughput)
	held := r.Settings.Rate >= t.MinRate && r.Held()
	if held {
		reached = fmt.Sprintf("%g/s held", r.Settings.Rate)
	}
	text := fmt.Sprintf("%s, at least %g/s required", reached, t.MinRate)
	return Threshold{Name: "min_rate", Met: held || r.Throughput >= t.MinRate, Text: text}
}

func (l FailureLimit) judge(r *Result) Threshold {
	failed := float64(r.Failed)
	if !l.percent {
		return Threshold{Name: "max_failed", Met: failed <= l.most, Text: fmt.Sprintf("%d failed, at most %.0f allowed", r.Failed, l.most)}
	}
	all := max(1, failed+float64(r.Operations))
	text := fmt.Sprintf("%.3g%% failed, at most %g%% allowed", 100*failed/all, l.most)
	return Threshold{Name: "max_failed", Met: 100*failed <= l.most*all, Text: text}
}

// Missed returns an error that names the thresholds which the run has missed, or nil.
func (r *Result) Missed() error { return missedOf(r.Thresholds, r.Generator.Bottleneck) }

// Missed returns an error if the knee is below Thresholds.MinRate, which is the only threshold of a sweep.
func (r *SweepResult) Missed() error { return missedOf(r.Thresholds, false) }

func missedOf(all []Threshold, bottleneck bool) error {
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
