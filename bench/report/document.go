package report

import (
	"cmp"
	_ "embed" // the page
	"errors"
	"fmt"
	"html/template"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/redact"
	"github.com/kringdb/kring/internal/wording"
)

// Document is the content of a page. One of Result, Sweep and Study is required.
type Document struct {
	Title  string
	Result *bench.Result
	Sweep  *bench.SweepResult
	Study  *Study
	Facts  []Fact  // shown first
	Tables []Table // shown before the plots
	Moves  []Move
	// Failure says why a scenario has failed. Result.Err covers only its load.
	Failure error
}

// Fact is an important figure with a short note.
type Fact struct {
	Name, Value, Note string
	Bad               bool
}

// Table is a table of text cells.
type Table struct {
	Title, Note string
	Header      []string
	Rows        [][]string
}

// Move is the remaining work of a rebalance at one moment of the run.
type Move struct {
	At             float64 `json:"at_seconds"`
	MovesLeft      uint64  `json:"moves_left"`
	BytesLeft      uint64  `json:"bytes_left"`
	BytesPerSecond float64 `json:"bytes_per_second"`
}

//go:embed page.html
var pageText string

var pageTemplate = template.Must(template.New("page").Parse(pageText))

// pageView is the data for the page template.
type pageView struct {
	Title, Subtitle string
	Verdict         *verdictView
	Facts           []Fact
	Warnings        []string
	Events          []eventView
	Charts          []chartView // listed in the order of the page
	Before, Tables  []Table
	Settings        []Fact
}

type eventView struct {
	Number int
	At     string
	Label  string
}

type chartView struct {
	Title, Note string
	Half        bool
	Legend      []legendView
	Picture     template.HTML
	Narrow      template.HTML // replaces Picture on a phone; may be empty
}

type legendView struct{ Name, Class string }

// Write writes the page.
func (d Document) Write(w io.Writer) error { return WriteAll(w, []Document{d}) }

// WriteAll writes one page with all documents. If there are several, a table of their verdicts comes first.
func WriteAll(w io.Writer, documents []Document) error {
	var all struct {
		Title    string
		Overview *Table
		Views    []pageView
	}
	overview := Table{Title: fmt.Sprint(len(documents), " results"), Header: []string{"result", "verdict"}}
	for i, d := range documents {
		v, err := d.view()
		if err != nil {
			return err
		}
		all.Title = cmp.Or(all.Title, v.Title)
		if len(documents) > 1 {
			v.Title = fmt.Sprintf("%d of %d: %s", i+1, len(documents), v.Title)
			all.Overview, overview.Rows = &overview, append(overview.Rows, []string{v.Title, cmp.Or(v.Verdict, &verdictView{}).Text})
		}
		all.Views = append(all.Views, v)
	}
	if err := pageTemplate.Execute(w, all); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return nil
}

func (d Document) view() (v pageView, err error) {
	v = pageView{Title: d.Title, Facts: slices.Clone(d.Facts), Before: d.Tables}
	switch {
	case d.Result != nil:
		err = v.addResult(d)
	case d.Sweep != nil:
		v.addSweep(d.Sweep)
	case d.Study != nil:
		err = v.addStudy(d.Study)
	default:
		err = errors.New("a report needs the result of a run or of a sweep, or a study")
	}
	return v, err
}

func (v *pageView) addChart(c chart) {
	shown := chartView{Title: c.title, Note: c.note, Half: c.isHalfWidth, Picture: c.svg()}
	if len(c.eventMarkers) > 0 { // a phone must show all marks without scrolling
		c.isHalfWidth = true
		shown.Narrow = c.svg()
	}
	for _, s := range c.series {
		shown.Legend = append(shown.Legend, legendView{s.name, s.cssClass})
	}
	v.Charts = append(v.Charts, shown)
}

func (v *pageView) addResult(d Document) error {
	r := d.Result
	v.Subtitle = fmt.Sprintf("%s, workload %s, %s", r.Target.Name, r.Settings.Workload, loopText(r.Settings))
	v.Facts = append(v.Facts,
		Fact{Name: "Throughput", Value: formatCount(r.Throughput) + "/s", Note: formatCount(float64(r.Operations)) + " operations succeeded"},
		Fact{Name: "p50", Value: formatMicros(r.Latency.P50)}, Fact{Name: "p99", Value: formatMicros(r.Latency.P99)},
		Fact{Name: "p99.9", Value: formatMicros(r.Latency.P999)}, Fact{Name: "Slowest", Value: formatMicros(r.Latency.Max)},
		Fact{Name: "Failed", Value: formatCount(float64(r.Failed)), Note: errorsText(r.Errors), Bad: r.Failed > 0},
	)
	if size := r.MeanReadBytes; size > 0 && size != float64(r.Settings.ValueSize) {
		v.Facts = append(v.Facts, Fact{Name: "Values read", Value: formatCount(size) + " bytes", Note: "on average"})
	}
	if r.Generator.Bottleneck {
		v.Warnings = append(v.Warnings, "The generator was the bottleneck: these figures say more of it than of the target.")
	}
	v.Warnings = slices.Concat(v.Warnings, r.Generator.Notes, r.Notes)
	if len(d.Facts) == 0 || r.Interrupted { // a scenario brings its own answer, in its facts
		v.Verdict = verdictOf(r)
	}
	v.addEvents(eventsOf(r))
	if header, rows := r.KindTable(); len(rows) > 0 {
		v.Before = append(slices.Clip(v.Before), Table{Title: "Operations", Header: header, Rows: rows})
	}
	if header, rows := r.StageTable(); len(rows) > 0 {
		v.Before = append(slices.Clip(v.Before), Table{Title: "Stages", Header: header, Rows: rows})
	}
	if header, rows := r.ChangeTable(); len(rows) > 0 {
		note := "The charts shade these periods."
		v.Before = append(slices.Clip(v.Before), Table{Title: "Changes", Note: note, Header: header, Rows: rows})
	}
	t := newTimeline(r)
	v.addChart(t.throughputChart(r.Settings))
	v.addChart(t.latencyChart())
	if len(d.Moves) > 0 {
		for _, c := range t.moveCharts(d.Moves) {
			v.addChart(c)
		}
	}
	if len(r.ProcessSeconds) > 0 {
		v.addChart(t.processChart(r, "CPU", "Cores that each process was busy with; a gap where it did not run.", formatThreeDigits,
			func(s bench.ProcessSecond, name string) (float64, bool) { cores, ok := s.CPU[name]; return cores, ok }))
		v.addChart(t.processChart(r, "Memory", "Resident memory of each process.", formatBytes,
			func(s bench.ProcessSecond, name string) (float64, bool) {
				n, ok := s.Memory[name]
				return float64(n), ok
			}).withByteAxis())
	}
	byPercentile, err := percentileChart(r)
	if err != nil {
		return err
	}
	v.addChart(byPercentile)
	if len(r.Processes) > 0 && r.Operations > 0 {
		v.Charts = append(v.Charts, cpuCostChart(r))
	}
	v.Tables = append(v.Tables, latencyTable(r))
	if len(r.Processes) > 0 {
		v.Tables = append(v.Tables, processTable(r))
	}
	v.Settings = settingsFacts(r.Started, r.Settings, r.Machine, r.Versions, r.Target)
	return nil
}

func (v *pageView) addSweep(r *bench.SweepResult) {
	v.Subtitle = fmt.Sprintf("%s, workload %s, open loops at rising rates", r.Target.Name, r.Settings.Workload)
	v.Facts = append(v.Facts, Fact{Name: "Knee", Value: formatCount(r.Knee) + "/s", Note: r.Verdict, Bad: r.LowerBound})
	if r.Closed != nil {
		v.Facts = append(v.Facts, Fact{Name: "Closed loop", Value: formatCount(r.Closed.Throughput) + "/s"})
	}
	v.Verdict, v.Warnings = verdictOfSweep(r), r.Notes
	v.addEvents(r.Events)
	v.addChart(kneeChart(r))
	v.addChart(goodputChart(r))
	t := Table{Title: "Steps", Header: []string{"rate", "throughput", "p50", "p99", "p99.9", "failed", "unsent", "generator's CPU", "held"}}
	for _, s := range r.Steps {
		held := "yes"
		if !s.Held {
			held = "no: " + s.Why
		}
		t.Rows = append(t.Rows, []string{
			formatCount(s.Rate) + "/s", formatCount(s.Throughput) + "/s", formatMicros(s.P50), formatMicros(s.P99), formatMicros(s.P999), formatCount(float64(s.Failed)),
			formatCount(float64(s.Unsent)), fmt.Sprintf("%.0f%%", 100*s.CPUShare), held,
		})
	}
	v.Tables = append(v.Tables, t)
	v.Settings = settingsFacts(r.Started, r.Settings, r.Machine, r.Versions, r.Target)
}

func latencyTable(r *bench.Result) Table {
	t := Table{Title: "Latency", Header: []string{"operation", "count", "mean", "p50", "p90", "p99", "p99.9", "p99.99", "max"}}
	row := func(name string, s bench.Summary) {
		if s.Count > 0 {
			t.Rows = append(t.Rows, []string{name, formatCount(float64(s.Count)), formatMicros(s.Mean), formatMicros(s.P50), formatMicros(s.P90), formatMicros(s.P99),
				formatMicros(s.P999), formatMicros(s.P9999), formatMicros(s.Max)})
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(r.Kinds)) {
		row(kind, r.Kinds[kind].Latency)
		if r.Settings.Loop == "open" {
			row(kind+", service time", r.Kinds[kind].Service)
		}
	}
	row("failed, after", r.FailedAfter)
	return t
}

func processTable(r *bench.Result) Table {
	t := Table{
		Title: "Processes", Header: []string{"process", "CPU seconds", "CPU seconds a million operations", "peak memory", "written to disk", "started"},
		Note: "During the measured part.",
	}
	if r.DiskPerUserByte > 0 {
		t.Note = fmt.Sprintf("During the measured part. %s bytes went to disk, all copies together, for each byte of keys and values (%s).",
			formatThreeDigits(r.DiskPerUserByte), formatBytes(float64(r.UserBytes)))
	}
	var cpu, million float64
	for _, u := range r.Processes {
		disk, starts := "not known", ""
		if u.DiskWritten != nil {
			disk = formatBytes(float64(*u.DiskWritten))
		}
		if u.Starts > 0 {
			starts = fmt.Sprintf("%d×", u.Starts)
		}
		cpu, million = cpu+u.CPUSeconds, million+u.PerMillion
		t.Rows = append(t.Rows, []string{u.Name, formatThreeDigits(u.CPUSeconds), formatThreeDigits(u.PerMillion), formatBytes(float64(u.PeakMemory)), disk, starts})
	}
	t.Rows = append(t.Rows, []string{"all", formatThreeDigits(cpu), formatThreeDigits(million), "", "", ""})
	return t
}

func settingsFacts(started time.Time, s bench.Settings, m bench.Machine, versions bench.Versions, target bench.Description) []Fact {
	facts := []Fact{
		startTimeFact(started),
		{Name: "Target", Value: strings.TrimSpace(target.Name + " " +
			strings.Join(redact.Addresses(target.Endpoints), " "))},
		{Name: "Keys", Value: fmt.Sprintf("%s, %s", formatCount(float64(s.Keys)), s.Distribution)},
		{Name: "Values", Value: s.ValueSizes + " bytes"}, {Name: "Seed", Value: fmt.Sprint(s.Seed)},
	}
	facts = append(facts, machineFacts(m, versions)...)
	if target.Guarantee != "" {
		facts = append(facts, Fact{Name: "Guarantee", Value: target.Guarantee})
	}
	return facts
}

func startTimeFact(at time.Time) Fact {
	return Fact{Name: "Begun", Value: at.UTC().Format("2006-01-02 15:04:05 UTC")}
}

func machineFacts(m bench.Machine, versions bench.Versions) []Fact {
	return []Fact{
		{Name: "Machine", Value: fmt.Sprintf("%s, %d cores, %s of memory, %s %s", m.CPU, m.Cores, formatBytes(float64(m.MemoryBytes)), m.OS, m.Kernel)},
		{Name: "Versions", Value: strings.TrimSpace(versions.Go + " " + versions.Revision)},
	}
}

func loopText(s bench.Settings) string {
	if s.Stages != "" {
		return "open loop in the stages " + s.Stages
	}
	if s.Loop == "open" {
		return fmt.Sprintf("open loop at %s/s", formatCount(s.Rate))
	}
	return "closed loop, " + wording.Plural(s.Workers, "worker")
}

func errorsText(errors map[string]uint64) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(errors)) {
		parts = append(parts, fmt.Sprintf("%s %s", formatCount(float64(errors[name])), name))
	}
	return strings.Join(parts, ", ")
}
