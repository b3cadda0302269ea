package report

import (
	"fmt"

	"github.com/kringdb/kring/bench"
)

// verdictView is the answer at the top of a page.
type verdictView struct {
	Text        string
	Bad         bool
	Interrupted string // empty if the run was complete
	Thresholds  []bench.Threshold
}

func verdictOf(r *bench.Result) *verdictView {
	v := &verdictView{Text: r.Verdict(), Thresholds: r.Thresholds, Bad: r.Err() != nil || r.Missed() != nil}
	if len(r.Thresholds) == 0 { // otherwise the user has said what is bad
		v.Bad = v.Bad || r.Failed > 0 || !r.Held()
	}
	if r.Interrupted {
		planned := ""
		if r.Settings.Duration > 0 {
			planned = " of " + formatSeconds(r.Settings.Duration)
		}
		v.Interrupted = fmt.Sprintf("The run was interrupted after %.1f s%s. These are the results up to then.", r.Elapsed, planned)
	}
	return v
}

func verdictOfSweep(r *bench.SweepResult) *verdictView {
	v := &verdictView{Text: r.Verdict, Thresholds: r.Thresholds, Bad: r.Knee == 0 || r.Missed() != nil}
	v.Bad = v.Bad || r.Err() != nil && !r.Interrupted
	if r.Interrupted {
		v.Interrupted = "The sweep was interrupted. These are the results up to then."
	}
	return v
}

// eventsOf returns the events of a run. An interruption is the last of them.
func eventsOf(r *bench.Result) []bench.Event {
	events := append([]bench.Event{}, r.Events...)
	if r.Interrupted {
		events = append(events, bench.Event{At: r.Elapsed, Label: "the run was interrupted"})
	}
	return events
}

func (v *pageView) addEvents(events []bench.Event) {
	for i, e := range events {
		v.Events = append(v.Events, eventView{i + 1, formatSeconds(e.At), e.Label})
	}
}
