package report

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/kringdb/kring/bench"
)

// colourCount is the number of colours in the style of the page, which has one for each kind of operation. Readers with
// most kinds of colour blindness can distinguish the first eight.
const colourCount = 14

func colourClass(i int) string { return fmt.Sprint("c", 1+i%colourCount) }

// minPlottedIntervalSeconds is the length in seconds below which a last Second is not drawn, because its rates mean
// nothing.
const minPlottedIntervalSeconds = 0.5

// timeline holds what all charts over time share.
type timeline struct {
	xScale       scale
	eventMarkers []eventMarker
	bands        []band
	seconds      []bench.Second
}

func newTimeline(r *bench.Result) timeline {
	t := timeline{seconds: slices.DeleteFunc(slices.Clone(r.Seconds), func(s bench.Second) bool { return s.Length < minPlottedIntervalSeconds })}
	end := r.Settings.Duration
	if r.Interrupted {
		end = r.Elapsed
	}
	for _, s := range r.Seconds {
		end = max(end, s.At)
	}
	t.xScale, t.bands = timeScale(end), bandsOf(r.Changes)
	for i, e := range eventsOf(r) {
		t.eventMarkers = append(t.eventMarkers, eventMarker{x: max(e.At, 0), eventNumber: i + 1, text: fmt.Sprintf("%d: %s, at %s", i+1, e.Label, formatSeconds(e.At))})
	}
	return t
}

func (t timeline) newChart(title, note string) chart {
	return chart{
		title: title, note: note, xScale: t.xScale, xFormat: formatSeconds,
		xName: "seconds since the measured part began", eventMarkers: t.eventMarkers, bands: t.bands,
	}
}

// bandsOf returns the periods of the changes, those during them first. The time between two changes is one band.
func bandsOf(changes []bench.Change) []band {
	var during, beside []band
	add := func(p *bench.Period, label string, c bench.Change) {
		if p == nil {
			return
		}
		d := band{p.From, p.To, "beside", label, fmt.Sprintf("%s the %v: %s/s, p99 %s, %d failed",
			label, c, formatCount(p.PerSecond), formatMicros(p.P99), p.Failed)}
		switch i := slices.IndexFunc(beside, func(o band) bool { return o.from == d.from && o.to == d.to }); {
		case p == c.During:
			d.cssClass, d.label = "during", c.Kind
			during = append(during, d)
		case i >= 0:
			beside[i].label, beside[i].tooltip = "between", beside[i].tooltip+"\n"+d.tooltip
		default:
			beside = append(beside, d)
		}
	}
	for _, c := range changes {
		add(c.Before, "before", c)
		add(c.During, "during", c)
		add(c.After, "after", c)
	}
	// The time beside one change may lie within another. Of nested changes, the shorter one needs its label more.
	beside = slices.DeleteFunc(beside, func(b band) bool {
		const overlap = 0.5 // seconds; the borders of neighbouring bands differ by rounding
		return slices.ContainsFunc(during, func(d band) bool { return min(b.to, d.to)-max(b.from, d.from) > overlap })
	})
	slices.SortStableFunc(during, func(a, b band) int { return cmp.Compare(a.to-a.from, b.to-b.from) })
	return append(during, beside...)
}

// maxPoints is the maximum number of points in a line. If there are more, downsample joins neighbouring points.
const maxPoints = 600

// downsample joins neighbouring points into their mean, or into the highest of them. The joined point is a gap only if
// all of them are gaps.
func downsample(points []point, highest bool) []point {
	n := (len(points) + maxPoints - 1) / maxPoints
	if n <= 1 {
		return points
	}
	var joined []point
	for group := range slices.Chunk(points, n) {
		p := point{x: group[len(group)-1].x, y: math.NaN()}
		sum, there := 0., 0.
		for _, q := range group {
			if math.IsNaN(q.y) {
				continue
			}
			sum, there = sum+q.y, there+1
			if math.IsNaN(p.y) || q.y > p.y {
				p.y = q.y
			}
		}
		if !highest && there > 0 {
			p.y = sum / there
		}
		joined = append(joined, p)
	}
	return joined
}

// newSeries returns a line with a point for each second. If seconds are joined, the line shows their mean, or the
// highest of them.
func (t timeline) newSeries(name, class string, highest bool, of func(bench.Second) float64) series {
	s := series{name: name, cssClass: class}
	for _, second := range t.seconds {
		s.points = append(s.points, point{x: second.At, y: of(second)})
	}
	s.points = downsample(s.points, highest)
	return s
}

func maxY(all []series) float64 {
	most := math.Inf(-1)
	for _, s := range all {
		for _, p := range s.points {
			if !math.IsNaN(p.y) {
				most = max(most, p.y)
			}
		}
	}
	return most
}

func minPositiveY(all []series) float64 {
	least := math.Inf(1)
	for _, s := range all {
		for _, p := range s.points {
			if p.y > 0 {
				least = min(least, p.y)
			}
		}
	}
	return least
}

// nanIf returns v, or a gap if none is true.
func nanIf(none bool, v float64) float64 {
	if none {
		return math.NaN()
	}
	return v
}

func (t timeline) throughputChart(s bench.Settings) chart {
	c := t.newChart("Throughput", "Operations that succeeded, and those that failed, by the second that they ended in.")
	c.yFormat = formatCount
	ok := t.newSeries("succeeded", "c1", false, func(s bench.Second) float64 { return s.PerSecond })
	ok.fillArea = true
	c.series = []series{ok}
	failed := t.newSeries("failed", "bad", false, func(s bench.Second) float64 {
		n := uint64(0)
		for _, e := range s.Errors {
			n += e
		}
		return float64(n) / s.Length
	})
	if maxY([]series{failed}) > 0 {
		c.series = append(c.series, failed)
	}
	if s.Stages != "" {
		asked := t.newSeries("asked for", "faint dashed", false, func(s bench.Second) float64 { return s.Rate })
		c.series = append(c.series, asked)
	}
	most := maxY(c.series)
	if s.Rate > 0 && s.Stages == "" {
		c.referenceLines = []tick{{s.Rate, "asked for: " + formatCount(s.Rate) + "/s"}}
		most = max(most, s.Rate)
	}
	c.yScale = linearScale(most * 1.05)
	return c
}

func (t timeline) latencyChart() chart {
	c := t.newChart("Latency", "Of the operations that succeeded, from when they were meant to start. A second in which none succeeded is a gap.")
	if joined := (len(t.seconds) + maxPoints - 1) / maxPoints; joined > 1 {
		c.note += fmt.Sprintf(" Each point is the worst of %d seconds.", joined)
	}
	c.yFormat = formatMicros
	for i, of := range []struct {
		name  string
		value func(bench.Second) float64
	}{
		{"p50", func(s bench.Second) float64 { return s.P50 }}, {"p99", func(s bench.Second) float64 { return s.P99 }},
		{"p99.9", func(s bench.Second) float64 { return s.P999 }}, {"max", func(s bench.Second) float64 { return s.Max }},
	} {
		c.series = append(c.series, t.newSeries(of.name, colourClass(i), true, func(s bench.Second) float64 { return nanIf(s.Operations == 0, of.value(s)) }))
	}
	c.series[3].cssClass = "faint"
	c.yScale = logScale(minPositiveY(c.series), maxY(c.series))
	return c
}

// percentileChart draws latency against percentile. p90, p99, p99.9 and so on have equal distances.
func percentileChart(r *bench.Result) (chart, error) {
	c := chart{
		title: "Latency by percentile", note: "Whole run. From the intended start; dashed: from the real start (service time), where the loop is open.",
		xName: "percentile", yFormat: formatMicros, xScale: scale{minValue: 1, maxValue: 10, isLog: true},
		xFormat: func(v float64) string { return "p" + formatFloat(100-100/v) },
	}
	draw := func(name, class string, s bench.Summary) error {
		points, err := s.Percentiles()
		if err != nil || len(points) == 0 {
			return err
		}
		line := series{name: name, cssClass: class}
		for _, p := range points {
			rest := 100 / (100 - p.Percent)
			line.points = append(line.points, point{x: rest, y: p.Micros, tooltip: fmt.Sprintf("%s p%s: %s", name, formatFloat(p.Percent), formatMicros(p.Micros))})
			c.xScale.maxValue = max(c.xScale.maxValue, rest)
		}
		c.series = append(c.series, line)
		return nil
	}
	for i, kind := range slices.Sorted(maps.Keys(r.Kinds)) {
		if err := draw(kind, colourClass(i), r.Kinds[kind].Latency); err != nil {
			return c, err
		}
		if r.Settings.Loop == "open" {
			if err := draw(kind+" service", colourClass(i)+" dashed", r.Kinds[kind].Service); err != nil {
				return c, err
			}
		}
	}
	c.xScale.maxValue = math.Pow(10, math.Ceil(math.Log10(c.xScale.maxValue)))
	c.xTicks = []tick{{1, "0"}, {2, "p50"}, {10, "p90"}}
	for nines := 100.; nines <= c.xScale.maxValue; nines *= 10 {
		c.xTicks = append(c.xTicks, tick{nines, "p" + formatFloat(100-100/nines)})
	}
	c.yScale = logScale(minPositiveY(c.series), maxY(c.series))
	return c, nil
}

func (t timeline) processChart(r *bench.Result, title, note string, format func(float64) string, of func(bench.ProcessSecond, string) (float64, bool)) chart {
	c := t.newChart(title, note)
	c.yFormat = format
	for i, u := range r.Processes {
		s := series{name: u.Name, cssClass: colourClass(i)}
		for _, second := range r.ProcessSeconds {
			v, there := of(second, u.Name)
			s.points = append(s.points, point{x: max(second.At, 0), y: nanIf(!there, v)})
		}
		s.points = downsample(s.points, false)
		c.series = append(c.series, s)
	}
	c.yScale = linearScale(maxY(c.series) * 1.05)
	return c
}

// withByteAxis changes the y axis to bytes.
func (c chart) withByteAxis() chart {
	c.yFormat, c.yScale = formatBytes, linearByteScale(maxY(c.series)*1.05)
	return c
}

// moveCharts draws the remaining work of a rebalance over time. It returns nil if there was none.
func (t timeline) moveCharts(all []Move) []chart {
	bytes := t.newChart("Moves of a rebalance: bytes left to copy", "As the cluster itself reports it; it grows when more is decided.")
	copies := t.newChart("Moves of a rebalance: copies on their way and still to go", "")
	rate := t.newChart("Moves of a rebalance: bytes copied a second", "")
	bytes.yFormat, copies.yFormat, rate.yFormat = formatBytes, formatCount, formatBytes
	one := func(name string, of func(Move) float64) []series {
		s := series{name: name, cssClass: "c1", fillArea: true}
		for _, m := range all {
			s.points = append(s.points, point{x: max(m.At, 0), y: of(m)})
		}
		return []series{s}
	}
	bytes.series = one("bytes left", func(m Move) float64 { return float64(m.BytesLeft) })
	copies.series = one("copies left", func(m Move) float64 { return float64(m.MovesLeft) })
	rate.series = one("bytes a second", func(m Move) float64 { return m.BytesPerSecond })
	if maxY(copies.series) == 0 {
		return nil // nothing moved
	}
	bytes.yScale, rate.yScale = linearByteScale(maxY(bytes.series)*1.05), linearByteScale(maxY(rate.series)*1.05)
	copies.yScale = linearScale(maxY(copies.series) * 1.05)
	return []chart{bytes, copies, rate}
}

// kneeChart draws p99 against throughput.
func kneeChart(r *bench.SweepResult) chart {
	c := chart{
		title: "p99 against throughput", note: r.Verdict, xName: "operations a second that succeeded", xFormat: formatCount, yFormat: formatMicros,
		referenceLines: []tick{{r.LimitP99, "p99 at most " + formatMicros(r.LimitP99)}},
	}
	held, missed := series{name: "held", cssClass: "c1"}, series{name: "not held", cssClass: "bad", pointsOnly: true}
	most := 0.
	steps := slices.Clone(r.Steps)
	slices.SortStableFunc(steps, func(a, b bench.SweepStep) int { return cmp.Compare(a.Throughput, b.Throughput) })
	for _, s := range steps {
		most = max(most, s.Throughput)
		p := point{x: s.Throughput, y: s.P99, tooltip: fmt.Sprintf("asked for %s/s: %s/s at p99 %s", formatCount(s.Rate), formatCount(s.Throughput), formatMicros(s.P99))}
		if s.Held {
			held.points = append(held.points, p)
		} else {
			p.tooltip += "; " + s.Why
			missed.points = append(missed.points, p)
		}
	}
	c.series = []series{held}
	if len(missed.points) > 0 {
		c.series = append(c.series, missed)
	}
	c.xScale = linearScale(most * 1.05)
	c.yScale = logScale(min(minPositiveY(c.series), r.LimitP99), max(maxY(c.series), r.LimitP99))
	return c
}

// goodputChart draws what succeeds against what is offered. Past the knee, it shows whether the target keeps its
// throughput.
func goodputChart(r *bench.SweepResult) chart {
	c := chart{
		title: "What succeeds against what is offered", note: "Past the knee, a level line means that overload costs no throughput.",
		xName: "operations a second that were offered", xFormat: formatCount, yFormat: formatCount,
	}
	succeeded, most := series{name: "succeeded a second", cssClass: "c1"}, 0.
	for _, s := range r.Steps {
		most = max(most, s.Rate)
		text := fmt.Sprintf("offered %s/s: %s/s succeeded, and %d failed", formatCount(s.Rate), formatCount(s.Throughput), s.Failed)
		if s.Unknown > 0 {
			text += fmt.Sprintf("; %d outcomes are unknown", s.Unknown)
		}
		succeeded.points = append(succeeded.points, point{x: s.Rate, y: s.Throughput, tooltip: text})
	}
	c.series = []series{succeeded}
	c.xScale, c.yScale = linearScale(most*1.05), linearScale(maxY(c.series)*1.05)
	return c
}

// cpuCostChart draws the CPU seconds that each process needs for one million operations.
func cpuCostChart(r *bench.Result) chartView {
	var all []bar
	sum := 0.
	for i, u := range r.Processes {
		all = append(all, bar{u.Name, colourClass(i), u.PerMillion})
		sum += u.PerMillion
	}
	title := "CPU seconds for a million operations"
	return chartView{
		Title: title, Note: formatThreeDigits(sum) + " in all, of operations that succeeded; the generator, which is not among them, used " +
			formatThreeDigits(r.Generator.CPUSeconds/float64(r.Operations)*1e6) + ".",
		Picture: barChartSVG(title, all, formatThreeDigits),
	}
}
