package experiment

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/kringdb/kring/bench/report"
	"github.com/kringdb/kring/internal/table"
)

// costAxis describes an axis in tables and plots.
type costAxis struct {
	name, description string
	rangeFormat       string // format of a range of values
	xAxis             report.Axis
	xValue            func(Point) float64
}

func costAxes() []costAxis {
	return []costAxis{
		{ByNodes, "the number of nodes", "%s to %s nodes", report.Axis{Name: "nodes"}, func(p Point) float64 { return float64(p.Nodes) }},
		{
			ByValueSize, "the size of values", "values of %s to %s", report.Axis{Name: "size of a value", Unit: report.Bytes, Log: true},
			func(p Point) float64 { return float64(p.ValueSize) },
		},
		{ByKeys, "the number of keys", "%s to %s keys", report.Axis{Name: "keys", Log: true}, func(p Point) float64 { return float64(p.Keys) }},
	}
}

// Page returns the figures as a page with plots, and with tables below them.
func (c *Cost) Page() report.Document {
	study := &report.Study{
		Subtitle: "Each point is a cluster of its own with a coordinator and a gateway, and three synced copies, all on one machine; the Go client, one for " +
			"all callers.",
		Warnings: c.warnings(), Started: c.Started, Machine: c.Machine, Versions: c.Versions,
		Settings: []report.Fact{
			{Name: "Keys", Value: report.Count.Text(float64(c.Keys)) + ", unless they are what changes"},
			{Name: "Values", Value: fmt.Sprintf("%d bytes, unless they are what changes", c.ValueSize)},
			{Name: "A step", Value: fmt.Sprintf("%g s, after %g s to warm up", c.Duration.Seconds(), c.WarmUp.Seconds())},
			{Name: "Seed", Value: fmt.Sprint(c.Seed)},
		},
	}
	d := report.Document{Title: "What a request costs", Study: study}
	for _, a := range costAxes() {
		if points := c.pointsOnAxis(a.name); len(points) > 0 {
			study.Plots = append(study.Plots, a.cpuPlot(points), a.throughputPlot(points))
			d.Facts = append(d.Facts, a.facts(points)...)
		}
	}
	for _, t := range c.tables() {
		study.Tables = append(study.Tables, withoutConstantColumns(t))
	}
	return d
}

// pointColumns is the number of table columns that describe a point.
const pointColumns = 3

// withoutConstantColumns makes a table narrower. If a column that describes the points has the same value in all rows,
// the value moves to a note.
func withoutConstantColumns(t table.Table) report.Table {
	var constant []string
	shown := report.Table{Title: t.Title, Rows: make([][]string, len(t.Rows))}
	for i, name := range t.Header {
		if i < pointColumns && !slices.ContainsFunc(t.Rows, func(row []string) bool { return row[i] != t.Rows[0][i] }) {
			constant = append(constant, name+": "+t.Rows[0][i])
			continue
		}
		shown.Header = append(shown.Header, name)
		for j, row := range t.Rows {
			shown.Rows[j] = append(shown.Rows[j], row[i])
		}
	}
	shown.Note = strings.Join(constant, "; ")
	return shown
}

func (c *Cost) pointsOnAxis(axis string) (all []CostPoint) {
	for _, p := range c.Points {
		if p.Axis == axis {
			all = append(all, p)
		}
	}
	return all
}

func (a *costAxis) cpuPlot(points []CostPoint) report.Plot {
	p := report.Plot{
		Title: "CPU a request, against " + a.description,
		Note:  "CPU microseconds of all servers, without the generator's.",
		X:     a.xAxis, Y: report.Axis{Unit: report.Micros}, Lines: a.plotLines(points, true, (*Figures).serverCPU),
	}
	return a.maybeLogScale(p)
}

// throughputPlot plots closed loops only: the rate of an open loop is given.
func (a *costAxis) throughputPlot(points []CostPoint) report.Plot {
	p := report.Plot{
		Title: "Throughput, against " + a.description, Note: "Operations a second that succeeded, in closed loops.",
		X: a.xAxis, Y: report.Axis{Unit: report.PerSecond}, Lines: a.plotLines(points, false, func(f *Figures) float64 { return f.Throughput }),
	}
	return a.maybeLogScale(p)
}

// maybeLogScale makes the y axis logarithmic too along ByValueSize, where figures span decades.
func (a *costAxis) maybeLogScale(p report.Plot) report.Plot {
	if a.name == ByValueSize {
		p.Y.Log = true
		p.Note += " Both axes are logarithmic."
	}
	return p
}

// plotLines returns a line for each kind of step, in the order of measurement. Lines of the same workload have the same
// colour.
func (a *costAxis) plotLines(points []CostPoint, open bool, of func(*Figures) float64) (all []report.Line) {
	at, colours := map[string]int{}, map[string]int{}
	for _, p := range points {
		for i := range p.Steps {
			s := &p.Steps[i]
			if s.Rate > 0 && !open {
				continue
			}
			if _, there := colours[s.Workload]; !there {
				colours[s.Workload] = len(colours)
			}
			name := s.name()
			if _, there := at[name]; !there {
				at[name] = len(all)
				all = append(all, report.Line{Name: name, Colour: colours[s.Workload], Dashed: s.Rate > 0})
			}
			line := &all[at[name]]
			line.Values = append(line.Values, report.Value{X: a.xValue(p.Point), Y: nanIfZero(of(&s.Figures))})
		}
	}
	return all
}

// nanIfZero returns v, or NaN if v is 0: that figure was not measured.
func nanIfZero(v float64) float64 {
	if v == 0 {
		return math.NaN()
	}
	return v
}

func (s *CostStep) name() string { return strings.ToUpper(s.Workload) + ", " + s.loopText() }

func (s *CostStep) loopText() string {
	if s.Rate > 0 {
		return fmt.Sprintf("open, %.0f/s", s.Rate)
	}
	return fmt.Sprintf("%d callers", costWorkers)
}

// facts returns the cost of a request at both ends of an axis.
func (a *costAxis) facts(points []CostPoint) (all []report.Fact) {
	for _, l := range a.plotLines(points, true, (*Figures).serverCPU) {
		first, last := l.Values[0], l.Values[len(l.Values)-1]
		if l.Dashed || first.X == last.X || math.IsNaN(first.Y) || math.IsNaN(last.Y) {
			continue
		}
		workload, _, _ := strings.Cut(l.Name, ",")
		all = append(all, report.Fact{
			Name:  "CPU of a " + workload + ", " + fmt.Sprintf(a.rangeFormat, a.xAxis.Unit.Text(first.X), a.xAxis.Unit.Text(last.X)),
			Value: report.Count.Text(last.Y/first.Y) + " ×", Note: report.Micros.Text(first.Y) + " to " + report.Micros.Text(last.Y),
		})
	}
	return all
}

// axisValueText returns the value of the point on its axis, in words.
func (p Point) axisValueText() string {
	switch p.Axis {
	case ByNodes:
		return fmt.Sprintf("%d nodes", p.Nodes)
	case ByValueSize:
		return "values of " + report.Bytes.Text(float64(p.ValueSize))
	}
	return report.Count.Text(float64(p.Keys)) + " keys"
}

// warnings returns what a reader must know before reading the figures.
func (c *Cost) warnings() (all []string) {
	if c.Incomplete != "" {
		all = append(all, "The measurement ended before its end: "+c.Incomplete+".")
	}
	var limited, failed []string
	for i := range c.Points {
		p := &c.Points[i]
		for j := range p.Steps {
			s := &p.Steps[j]
			where := s.name() + " with " + p.axisValueText()
			if s.Figures.Bottleneck {
				limited = append(limited, where)
			}
			if s.Figures.Failed+s.Figures.Unserved > 0 {
				failed = append(failed, where)
			}
		}
	}
	if len(limited) > 0 {
		all = append(all, "The generator was the bottleneck of "+strings.Join(limited, "; ")+".")
	}
	if len(failed) > 0 {
		all = append(all, "Operations failed, or were not served in time, of "+strings.Join(failed, "; ")+".")
	}
	return all
}
