package bench

import (
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/internal/table"
	"github.com/kringdb/kring/internal/wording"
)

// Printer prints a run for users: one line a second, then a summary. Err returns the first write error, so that a
// broken pipe does not end a run whose JSON is still needed. Printer is not safe for concurrent use.
type Printer struct {
	w           io.Writer
	wroteHeader bool
	err         error
}

// NewPrinter returns a Printer that writes to w.
func NewPrinter(w io.Writer) *Printer { return &Printer{w: w} }

// Err returns the first write error.
func (p *Printer) Err() error { return p.err }

func (p *Printer) printf(format string, args ...any) {
	if p.err != nil {
		return
	}
	if _, err := fmt.Fprintf(p.w, format, args...); err != nil {
		p.err = fmt.Errorf("print: %w", err)
	}
}

// minPrintedIntervalSeconds is the length in seconds below which the last Second gets no line, unless an operation
// failed in it.
const minPrintedIntervalSeconds = 0.1

// Second prints one line. It can serve as Config.OnSecond.
func (p *Printer) Second(s Second) {
	for _, e := range s.Events {
		p.printf("%7.1f  -- %s\n", e.At, e.Label)
	}
	if s.Length < minPrintedIntervalSeconds && len(s.Errors) == 0 {
		return
	}
	if !p.wroteHeader {
		p.wroteHeader = true
		p.printf("%7s %9s %9s %9s %9s %9s  %s\n", "seconds", "ops/s", "p50", "p99", "p99.9", "max", "errors")
	}
	remarks := formatErrors(s.Errors)
	if s.Skipped > 0 {
		remarks += fmt.Sprintf("; %s not sent", formatCount(float64(s.Skipped)))
	}
	if s.Operations == 0 && s.Outstanding > 0 {
		remarks += fmt.Sprintf("; %s waiting", formatCount(float64(s.Outstanding)))
	}
	if moves := s.movesText(); moves != "" {
		remarks += "   (" + moves + ")"
	}
	p.printf("%7.1f %9.0f %9s %9s %9s %9s  %s\n", s.At, s.PerSecond, formatMicros(s.P50), formatMicros(s.P99),
		formatMicros(s.P999), formatMicros(s.Max), remarks)
}

// Summary prints the result.
func (p *Printer) Summary(r *Result) {
	p.Figures(r)
	p.printf("\n%s\n", r.Verdict())
}

// Figures prints the result without the verdict.
func (p *Printer) Figures(r *Result) {
	p.printf("\n%s: workload %s, %s", r.Target.Name, r.Settings.Workload, loopText(r.Settings))
	if r.Settings.Keys > 0 {
		p.printf(", %d keys %s, %s, seed %d",
			r.Settings.Keys, r.Settings.Distribution, r.valuesText(), r.Settings.Seed)
	}
	p.printf("\n%s", r.totalsText())
	if r.CutOff > 0 {
		p.printf(", %d cut off at the end", r.CutOff)
	}
	if r.Interrupted {
		p.printf("; interrupted, these are the results so far")
	}
	if a := r.Account; a != nil {
		p.printf("\n%d were due: %d answered, %d failed, %d still waiting, %d never sent", a.Due, a.Answered, a.Failed, a.Waiting, a.Dropped)
		if last := a.Unsent - a.Dropped; last > 0 {
			p.printf(", %d due in the last moment", last)
		}
	}
	p.printf("\n")
	p.printTable(r.KindTable())
	p.printTable(r.StageTable())
	p.printTable(r.ChangeTable())
	p.printProcesses(r)
	g := r.Generator
	p.printf("\ngenerator: %.1f CPU seconds, %.0f%% of what it may use\n", g.CPUSeconds, 100*g.CPUShare)
	for _, n := range slices.Concat(g.Notes, r.Notes) {
		p.printf("note: %s\n", n)
	}
	p.printThresholds(r.Thresholds)
}

// totalsText returns the successful operations, their time, the quotient and the failures. Throughput leaves out the
// time in which a backlog was answered, so it follows with its own period if it differs.
func (r *Result) totalsText() string {
	seconds := r.Elapsed
	if !r.Interrupted {
		seconds = max(seconds, r.Settings.Duration) // the last answer may come before the end
	}
	rate := float64(r.Operations) / max(seconds, time.Nanosecond.Seconds())
	text := fmt.Sprintf("%d operations in %.1f s: %.0f/s, %d failed (%s)",
		r.Operations, seconds, rate, r.Failed, formatErrors(r.Errors))
	if planned := r.Settings.Duration; planned > 0 && !r.Interrupted && math.Round(rate) != math.Round(r.Throughput) {
		text += fmt.Sprintf(", %.0f/s in the planned %g s", r.Throughput, planned)
	}
	return text
}

func (p *Printer) printTable(header []string, rows [][]string) {
	if len(rows) > 0 {
		p.printf("\n%s", table.Table{Header: header, Rows: rows}.Text())
	}
}

// KindTable returns a row of text for each kind of operation, and one with the latency of all failures.
func (r *Result) KindTable() (header []string, rows [][]string) {
	latencies := func(s Summary) []string {
		return []string{
			formatMicros(s.P50), formatMicros(s.P90), formatMicros(s.P99), formatMicros(s.P999), formatMicros(s.Max),
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.Kinds)) {
		k, remarks := r.Kinds[name], []string{}
		if k.Misses > 0 {
			remarks = append(remarks, formatCount(float64(k.Misses))+" found a deleted key")
		}
		if k.Conflicts > 0 {
			remarks = append(remarks, formatCount(float64(k.Conflicts))+" met a conflict")
		}
		rows = append(rows, slices.Concat([]string{name, fmt.Sprintf("%.1f", r.RateOf(k))}, latencies(k.Latency),
			[]string{formatMicros(k.Service.P99), formatErrors(k.Errors), strings.Join(remarks, ", ")}))
	}
	if r.FailedAfter.Count > 0 {
		rows = append(rows, slices.Concat([]string{"failed after", "-"}, latencies(r.FailedAfter), []string{"-",
			"-", ""}))
	}
	return []string{"operation", "ops/s", "p50", "p90", "p99", "p99.9", "max", "service p99", "errors", ""}, rows
}

// valuesText describes the values of the run. Reads return what earlier runs have left, whatever size was asked for.
func (r *Result) valuesText() string {
	s := &r.Settings
	switch {
	case s.Workload == "incr":
		return "counters"
	case r.MeanReadBytes == 0 || r.MeanReadBytes == float64(s.ValueSize):
		return "values of " + s.ValueSizes + " bytes"
	}
	text := fmt.Sprintf("values of %s bytes asked for, %.0f read on average", s.ValueSizes, r.MeanReadBytes)
	if r.MinReadBytes < r.MaxReadBytes {
		text += fmt.Sprintf(" (%d to %d)", r.MinReadBytes, r.MaxReadBytes)
	}
	return text
}

func (p *Printer) printThresholds(all []Threshold) {
	for _, t := range all {
		outcome := "met"
		if !t.Met {
			outcome = "MISSED"
		}
		p.printf("threshold %s: %s\n", outcome, t.Text)
	}
}

// Verdict returns the result in one sentence: whether the target held the rate, or what it reached, and how fast it was.
func (r *Result) Verdict() string {
	text := "nothing was measured"
	if r.Operations+r.failedOrMissingOps() > 0 {
		text = r.rateVerdict()
	}
	if r.Interrupted && r.Settings.Duration > 0 {
		text += fmt.Sprintf("; interrupted after %.1f s of %g s", r.Elapsed, r.Settings.Duration)
	}
	return text
}

func (r *Result) rateVerdict() string {
	reached := formatCount(r.Throughput) + "/s reached,"
	switch {
	case r.Settings.Loop != "open":
	case len(r.Stages) > 0:
		reached = r.stagesVerdict()
	case r.Held():
		reached = formatCount(r.Settings.Rate) + "/s held,"
	default:
		reached = fmt.Sprintf("%s/s not held: %s", formatCount(r.Settings.Rate), reached)
	}
	text := fmt.Sprintf("%s p99 %s, %s failed", reached, formatMicros(r.Latency.P99), formatCount(float64(r.Failed)))
	if a := r.Account; a != nil && a.Hanging+a.Dropped > 0 {
		text += "; " + a.missingText()
	}
	if r.Generator.Bottleneck {
		text += "; the load generator was the bottleneck, so the target may hold more"
	}
	return text
}

// missingText names the operations that have neither an answer nor an error.
func (a *Account) missingText() string {
	var parts []string
	if a.Hanging > 0 {
		parts = append(parts, formatCount(float64(a.Hanging))+" hanging")
	}
	if a.Dropped > 0 {
		parts = append(parts, formatCount(float64(a.Dropped))+" never sent")
	}
	return strings.Join(parts, ", ")
}

// Held reports whether an open loop reached its rate: see Account.Held. It is true for a closed loop.
func (r *Result) Held() bool { return r.sustainedRate(r.Settings.Rate) }

func (r *Result) sustainedRate(rate float64) bool {
	switch {
	case rate == 0:
		return true
	case r.Account != nil:
		return r.Account.Held
	}
	// Earlier releases left the operations that were in progress at the end out of the throughput.
	due := float64(r.Generator.Scheduled)
	excused := math.Ceil(rate * min(r.Latency.P50/1e6, maxUnsentGracePeriod.Seconds()))
	inTime := r.Throughput * due / rate
	return r.Throughput >= minInTimeShare*rate ||
		r.Operations > 0 && due > excused && float64(r.Failed) <= (1-minInTimeShare)*due && inTime >= minInTimeShare*(due-excused)
}

// formatCount formats a whole number with separators.
func formatCount(n float64) string {
	digits := strconv.FormatInt(int64(math.Round(n)), 10)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

func (p *Printer) printProcesses(r *Result) {
	if len(r.Processes) == 0 {
		return
	}
	p.printf("\n%-16s %12s %16s %12s %12s\n", "process", "CPU seconds", "a million ops", "peak memory", "to disk")
	for _, u := range r.Processes {
		disk := "not known"
		if u.DiskWritten != nil {
			disk = wording.Size(*u.DiskWritten)
		}
		p.printf("%-16s %12.2f %16.2f %12s %12s", u.Name, u.CPUSeconds, u.PerMillion, wording.Size(u.PeakMemory), disk)
		if u.Starts > 0 {
			p.printf("  started %d×", u.Starts)
		}
		p.printf("\n")
	}
	if r.DiskPerUserByte > 0 {
		p.printf("%.2f bytes written to disk for each byte stored (%s of keys and values)\n", r.DiskPerUserByte, wording.Size(r.UserBytes))
	}
}

func loopText(s Settings) string {
	if s.Stages != "" {
		return fmt.Sprintf("open loop in the stages %s, at most %d under way", s.Stages, s.Workers)
	}
	if s.Loop == "open" {
		return fmt.Sprintf("open loop at %.0f/s, at most %d under way", s.Rate, s.Workers)
	}
	return "closed loop, " + wording.Plural(s.Workers, "worker")
}

// formatMicros formats microseconds with a unit that suits them.
func formatMicros(us float64) string {
	switch d := time.Duration(us * 1e3); {
	case d == 0:
		return "-"
	case d < time.Millisecond:
		return fmt.Sprintf("%.0f µs", us)
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.1f ms", us/1e3)
	case d < time.Second:
		return fmt.Sprintf("%.0f ms", us/1e3)
	}
	return fmt.Sprintf("%.1f s", us/1e6)
}

func formatErrors(errors map[string]uint64) string {
	if len(errors) == 0 {
		return "-"
	}
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(errors)) {
		parts = append(parts, fmt.Sprintf("%s=%d", name, errors[name]))
	}
	return strings.Join(parts, " ")
}
