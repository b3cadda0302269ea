package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/internal/sheet"
	"github.com/kringdb/kring/internal/table"
	"github.com/kringdb/kring/proto/kverr"
)

type overloadReport struct {
	Started time.Time `json:"started"`
	Cores   int       `json:"cores"`
	experiment.Data
	Systems []overloadSystem `json:"systems"`
}

type overloadSystem struct {
	Title    string         `json:"title"`
	Version  string         `json:"version"`
	Capacity float64        `json:"capacity"` // writes a second
	Steps    []overloadStep `json:"steps"`
}

// overloadStep has the figures of one offered rate. Rates are for one second.
type overloadStep struct {
	Times     float64 `json:"times_the_capacity"`
	Sent      float64 `json:"sent"`
	Succeeded float64 `json:"succeeded"`
	P99       float64 `json:"p99_ms"`  // latency of the successful writes, from their real start
	Refused   float64 `json:"refused"` // share of the sent writes that failed and had no effect
	Unknown   float64 `json:"unknown"` // share with an unknown outcome
}

func overloadStepOf(times float64, r *bench.Result) overloadStep {
	sent, unknown := float64(max(r.Operations+r.Failed, 1)), float64(r.Errors[kverr.Name(kverr.OutcomeUnknown)])
	return overloadStep{
		Times: times, Sent: sent / r.Settings.Duration, Succeeded: r.Throughput, P99: r.Kinds[bench.OpPut.String()].Service.P99 / 1000,
		Refused: (float64(r.Failed) - unknown) / sent, Unknown: unknown / sent,
	}
}

// summaryText states the worst figures of the overloads.
func (s *overloadSystem) summaryText() string {
	least, p99, unknown := s.Steps[0].Succeeded, 0.0, 0.0
	for _, step := range s.Steps {
		if step.Times > 1 {
			least, p99, unknown = min(least, step.Succeeded), max(p99, step.P99), max(unknown, step.Unknown)
		}
	}
	return fmt.Sprintf("**%s**: in each overload, at least %.0f%% of the rate of 64 callers succeeds, with a p99 of at most %.0f ms. "+
		"At most %.1f%% of the writes have an unknown outcome.", s.Title, 100*least/s.Capacity, p99, 100*unknown)
}

// goalMetText returns the cell that says whether Kring meets its goal in an overload.
func (s *overloadSystem) goalMetText(step overloadStep) string {
	if step.Times <= 1 || !strings.HasPrefix(s.Title, "Kring") {
		return "-"
	}
	return sheet.SingleRunCell(step.Succeeded >= 0.7*s.Capacity && step.Unknown < 0.01 && step.P99 < 500)
}

func (r *overloadReport) WriteText(w io.Writer) error { return r.WriteMarkdown(w, "") }

func (r *overloadReport) WriteMarkdown(w io.Writer, _ string) error {
	var sentences strings.Builder
	t := table.Table{Header: []string{"system", "offered", "sent a second", "succeed a second", "of 64 callers", "p99 ms", "refused", "outcome unknown", "goal met"}}
	whole := func(v float64) string { return fmt.Sprintf("%.0f", v) }
	for _, s := range r.Systems {
		fmt.Fprintf(&sentences, "- %s\n", s.summaryText())
		t.Rows = append(t.Rows, []string{s.Title + " (" + s.Version + ")", fmt.Sprint(overloadCallers, " callers"), "", whole(s.Capacity), "100%", "", "", "", ""})
		for _, step := range s.Steps {
			t.Rows = append(t.Rows, []string{
				"", fmt.Sprintf("%g ×", step.Times), whole(step.Sent), whole(step.Succeeded), whole(100*step.Succeeded/s.Capacity) + "%", whole(step.P99),
				fmt.Sprintf("%.1f%%", 100*step.Refused), fmt.Sprintf("%.1f%%", 100*step.Unknown), s.goalMetText(step),
			})
		}
	}
	_, err := fmt.Fprintf(w, "%s\nTaken on %s: %d cores, values of %d bytes, %s a step.\n\n%s", &sentences, r.Started.Format(time.DateOnly), r.Cores,
		r.ValueSize, r.Duration, t.Markdown())
	return err
}

func (r *overloadReport) WriteJSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(r)
}
