package scenarios

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/bench/report"
	"github.com/kringdb/kring/internal/table"
)

// Report is the result of a scenario.
type Report struct {
	Format   int           `json:"format"` // bench.ResultFormat
	Scenario *Scenario     `json:"scenario"`
	Result   *bench.Result `json:"result"`
	Steps    []Step        `json:"scenario_steps"`
	Moves    []report.Move `json:"moves"`
	// Writes is the number of acknowledged writes, and Keys the number of keys that they wrote. Lost is the number of
	// these keys that are missing, older than acknowledged, wrong or unreadable.
	Writes       uint64           `json:"acknowledged_writes"`
	Keys         int              `json:"keys_written"`
	Lost         uint64           `json:"lost"`
	LostFindings []string         `json:"lost_findings,omitempty"`
	Verdicts     []faults.Verdict `json:"verdicts"` // results of the checks on the sampled keys
	WorstP99     float64          `json:"worst_p99_us"`
	WorstAt      float64          `json:"worst_p99_at_seconds"`
	// Missing says why the cluster was not healthy at the end. It is empty if the cluster was healthy.
	Missing string `json:"missing,omitempty"`
}

// Step is one event, or several at the same time. Its window ends when the next step begins. The window of the last
// step ends after all checks. Times are in seconds. A time is null if its event did not happen within the window.
type Step struct {
	At     float64  `json:"at_seconds"` // time since the load began
	Took   float64  `json:"took_seconds"`
	Do     string   `json:"do"`
	Errors []string `json:"errors,omitempty"`
	// Noticed is the time until the cluster reported that it was not healthy. It is also null if the cluster was not
	// healthy when the step began.
	Noticed *float64 `json:"noticed_after_seconds"`
	// Writable is the time until every sampled key had an acknowledged write that was sent after the step began. Gap is
	// the longest time until then during which a sampled key had no acknowledged write.
	Writable *float64 `json:"writable_after_seconds"`
	Gap      float64  `json:"longest_gap_seconds"`
	// Replicated is the time until every partition had all its copies in place.
	Replicated *float64 `json:"replicated_after_seconds"`
	// CopiesMoved is the number of in-sync copies on nodes that had no copy of that partition before. A stopped node
	// still counts as having its copies. A copy that fell behind and left the in-sync set counts once it is back.
	// CopiesLeast is the minimum that leads to the same number of copies on each node. Null means not known.
	CopiesMoved *int `json:"copies_moved"`
	CopiesLeast *int `json:"copies_least"`
	// BytesMoved is the number of bytes that nodes received to bring copies up to date, including copies on nodes that
	// had been stopped. BytesLeast is CopiesLeast times the mean size of a copy after the load phase.
	BytesMoved uint64  `json:"bytes_moved"`
	BytesLeast uint64  `json:"bytes_least"`
	WorstP99   float64 `json:"worst_p99_us"` // p99 of the worst second
	Failed     uint64  `json:"failed"`       // failed requests
}

func (r *scenarioRun) buildReport(result *bench.Result, after map[uint32][]string, missing string) *Report {
	p := &Report{
		Format: bench.ResultFormat, Scenario: r.Scenario, Result: result, Moves: r.monitor.moves, Writes: r.ackedWrites.writes.Load(),
		Keys: len(r.ackedWrites.versions), Verdicts: r.sampledKeyLoad.Verdicts(), Missing: missing,
	}
	end := r.clock.Now()
	for _, s := range result.Seconds {
		if s.Operations > 0 && s.P99 > p.WorstP99 {
			p.WorstP99, p.WorstAt = s.P99, s.At
		}
	}
	// raw holds the copies as the cluster reported them, without those of stopped nodes.
	raw := make([]map[uint32][]string, len(r.steps))
	for i, s := range r.steps {
		raw[i] = maps.Clone(s.copiesBefore)
	}
	away := map[string]int{} // stopped nodes, and the step that stopped them
	for i, s := range r.steps {
		r.addStoppedNodeCopies(s, away)
		until, copies := end, after
		if i+1 < len(r.steps) {
			until, copies = r.steps[i+1].startedAt, raw[i+1]
		}
		p.Steps = append(p.Steps, r.summarizeStep(s, until, copies, result))
		for _, e := range s.events {
			switch e.Verb {
			case Kill, Stop, Pause:
				away[e.Target] = i
			case Start, Resume:
				delete(away, e.Target)
			}
		}
	}
	for _, s := range p.Steps {
		for label, after := range map[string]*float64{"noticed: ": s.Noticed, "all in its place after: ": s.Replicated} {
			if after != nil && s.At+*after <= result.Elapsed {
				result.Events = append(result.Events, bench.Event{At: s.At + *after, Label: label + s.Do})
			}
		}
	}
	slices.SortStableFunc(result.Events, func(a, b bench.Event) int {
		return int(1e6*a.At) - int(1e6*b.At)
	})
	return p
}

// addStoppedNodeCopies adds the copies of stopped nodes to s.copiesBefore. The cluster continues without these nodes,
// but they have their copies when they return.
func (r *scenarioRun) addStoppedNodeCopies(s *step, away map[string]int) {
	if s.copiesBefore == nil {
		return
	}
	for node, ended := range away {
		for partition, nodes := range r.steps[ended].copiesBefore {
			if slices.Contains(nodes, node) && !slices.Contains(s.copiesBefore[partition], node) {
				s.copiesBefore[partition] = append(slices.Clone(s.copiesBefore[partition]), node)
			}
		}
	}
}

func (r *scenarioRun) summarizeStep(s *step, until time.Duration, after map[uint32][]string, result *bench.Result) Step {
	t := Step{
		At: s.startedAt.Seconds(), Took: (s.finishedAt - s.startedAt).Seconds(), Do: s.String(), Errors: s.errs, Gap: s.writeGaps.Longest.Seconds(),
		BytesMoved: r.monitor.bytesReceivedBefore(until) - r.monitor.bytesReceivedBefore(s.startedAt),
	}
	since := func(at time.Duration) *float64 {
		v := (at - s.startedAt).Seconds()
		return &v
	}
	if at, ok := r.monitor.FirstTurnedUnhealthy(s.startedAt, until); ok {
		t.Noticed = since(at)
	}
	if s.writeGaps.First > 0 {
		t.Writable = since(s.startedAt + s.writeGaps.First)
	}
	if at, ok := r.monitor.FirstSteadilyHealthy(s.finishedAt, until); ok {
		t.Replicated = since(at)
	}
	if s.copiesBefore != nil && after != nil {
		moved, least := countMovedCopies(s.copiesBefore, after)
		t.CopiesMoved, t.CopiesLeast = &moved, &least
		if n := len(s.copiesBefore); n > 0 {
			t.BytesLeast = uint64(least) * r.loadResult.Bytes / uint64(n)
		}
	}
	t.addSeconds(result.Seconds, until)
	return t
}

// addSeconds adds the seconds that end between the start of the step and that of the next one, so that no failure
// counts for two steps.
func (s *Step) addSeconds(seconds []bench.Second, until time.Duration) {
	const timerDelay = 0.05 // steps begin at whole seconds, just before or after the previous second is closed
	for _, second := range seconds {
		if end := second.At - timerDelay; end <= s.At || end > until.Seconds() {
			continue
		}
		if second.Operations > 0 {
			s.WorstP99 = max(s.WorstP99, second.P99)
		}
		for _, n := range second.Errors {
			s.Failed += n
		}
	}
}

// countMovedCopies compares the copies before and after. moved is the number of copies on nodes that had no copy of
// that partition before. least is the minimum number of moves that gives each node as many copies as it has after.
func countMovedCopies(before, after map[uint32][]string) (moved, least int) {
	counts := map[string]int{}
	for partition, nodes := range after {
		for _, n := range nodes {
			counts[n]++
			if !slices.Contains(before[partition], n) {
				moved++
			}
		}
	}
	for _, nodes := range before {
		for _, n := range nodes {
			counts[n]--
		}
	}
	for _, n := range counts {
		least += max(0, n)
	}
	return moved, least
}

// firstOf returns the first finding, if a saved report has any.
func firstOf(findings []string) string { return strings.Join(findings[:min(1, len(findings))], "") }

// Err returns an error if a write was lost, a check found a violation, or an event failed. It also returns an error if
// no history was checked, if the cluster was not healthy at the end, or if Result has one.
func (r *Report) Err() error {
	var wrong []string
	if r.Lost > 0 {
		wrong = append(wrong, fmt.Sprintf("%d acknowledged writes are lost, the first: %s", r.Lost,
			firstOf(r.LostFindings)))
	}
	for _, v := range r.Verdicts {
		if v.Violations > 0 {
			wrong = append(wrong, fmt.Sprintf("%s: %d violations, the first: %s", v.Check, v.Violations,
				firstOf(v.Findings)))
		}
	}
	if text, bad := r.linearizabilityText(); bad && len(wrong) == 0 {
		wrong = append(wrong, "sampled keys: "+text)
	}
	for _, s := range r.Steps {
		wrong = append(wrong, s.Errors...)
	}
	if r.Missing != "" {
		wrong = append(wrong, "not everything is in its place in the end: "+r.Missing)
	}
	if err := r.Result.Err(); err != nil {
		wrong = append(wrong, err.Error())
	}
	if len(wrong) == 0 {
		return nil
	}
	return fmt.Errorf("scenario %s: %s", r.Scenario.Name, strings.Join(wrong, "; "))
}

// linearizabilityText returns the verdict on the sampled keys in a few words, and whether it is bad.
func (r *Report) linearizabilityText() (text string, bad bool) {
	var checked, violations uint64
	for _, v := range r.Verdicts {
		violations += v.Violations
		if strings.Contains(v.Check, "linearizable") {
			checked += v.Checked
		}
	}
	switch {
	case violations > 0:
		return fmt.Sprintf("VIOLATED %d times", violations), true
	case checked == 0:
		return "nothing was checked", true
	}
	return fmt.Sprintf("yes, %d histories", checked), false
}

var stepHeader = []string{
	"what", "at", "noticed", "writable again", "longest gap", "all in place", "copies moved (least)", "bytes moved (least)", "worst p99", "failed",
}

// formatLatency formats microseconds.
func formatLatency(us float64) string {
	if us < 1e6 {
		return fmt.Sprintf("%.1f ms", us/1e3)
	}
	return fmt.Sprintf("%.2f s", us/1e6)
}

func formatOptionalSeconds(v *float64) string {
	if v == nil {
		return "-"
	}
	return fmt.Sprintf("%.1f s", *v)
}

func (s Step) row() []string {
	copies := "not known"
	if s.CopiesMoved != nil {
		copies = fmt.Sprintf("%d (%d)", *s.CopiesMoved, *s.CopiesLeast)
	}
	const mib = 1 << 20
	return []string{
		s.Do, fmt.Sprintf("%.1f s", s.At), formatOptionalSeconds(s.Noticed), formatOptionalSeconds(s.Writable), fmt.Sprintf("%.2f s", s.Gap), formatOptionalSeconds(s.Replicated), copies,
		fmt.Sprintf("%.1f MiB (%.1f)", float64(s.BytesMoved)/mib, float64(s.BytesLeast)/mib), formatLatency(s.WorstP99), fmt.Sprint(s.Failed),
	}
}

// Text prints the steps and the checks of the scenario. It does not print the details of Result.
func (r *Report) Text(w io.Writer) error {
	t := table.Table{Header: stepHeader}
	for _, s := range r.Steps {
		t.Rows = append(t.Rows, s.row())
	}
	if _, err := io.WriteString(w, "\n"+t.Text()); err != nil {
		return fmt.Errorf("print: %w", err)
	}
	verdict, _ := r.linearizabilityText()
	fmt.Fprintf(w, "\nworst one-second p99 %s, at %.0f s; failed requests %d\nacknowledged writes %d, to %d keys; lost %d\nsampled keys linearizable: %s\n",
		formatLatency(r.WorstP99), r.WorstAt, r.Result.Failed, r.Writes, r.Keys, r.Lost, verdict)
	for _, v := range r.Verdicts {
		fmt.Fprintf(w, "  %s: %d %s, %d violations\n", v.Check, v.Checked, v.Unit, v.Violations)
	}
	return nil
}

// WriteJSON writes the report as indented JSON.
func (r *Report) WriteJSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	if err := e.Encode(r); err != nil {
		return fmt.Errorf("write the result: %w", err)
	}
	return nil
}

// Page returns the report as a page with plots.
func (r *Report) Page() report.Document {
	verdict, bad := r.linearizabilityText()
	d := report.Document{
		Title: "Scenario " + r.Scenario.Name, Result: r.Result, Moves: r.Moves, Failure: r.Err(),
		Facts: []report.Fact{
			{Name: "Acknowledged writes lost", Value: fmt.Sprint(r.Lost), Note: fmt.Sprintf("of %d, to %d keys", r.Writes, r.Keys), Bad: r.Lost > 0},
			{Name: "Sampled keys linearizable", Value: verdict, Bad: bad},
			{Name: "Worst one-second p99", Value: formatLatency(r.WorstP99), Note: fmt.Sprintf("at %.0f s", r.WorstAt)},
		},
		Tables: []report.Table{
			{Title: "What was done", Note: r.Scenario.About + " A step's window ends when the next begins. “-”: not within the window.", Header: stepHeader},
			{Title: "Checks of the sampled keys", Header: []string{"check", "checked", "violations"}},
		},
	}
	if r.Missing != "" {
		d.Facts = append(d.Facts, report.Fact{Name: "Not in its place in the end", Value: r.Missing, Bad: true})
	}
	for _, s := range r.Steps {
		d.Tables[0].Rows = append(d.Tables[0].Rows, s.row())
	}
	for _, v := range r.Verdicts {
		d.Tables[1].Rows = append(d.Tables[1].Rows, []string{v.Check, fmt.Sprintf("%d %s", v.Checked, v.Unit), fmt.Sprint(v.Violations)})
	}
	return d
}
