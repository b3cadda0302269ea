package report

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/kringdb/kring/bench"
)

// Study is a set of figures that were each measured at a different point, such as cost against size.
type Study struct {
	Subtitle string
	Warnings []string
	Plots    []Plot
	Tables   []Table // shown after the plots
	Started  time.Time
	Settings []Fact
	Machine  bench.Machine
	Versions bench.Versions
}

// Plot is a set of lines over one axis. Two plots stand side by side if there is room.
type Plot struct {
	Title, Note string
	X, Y        Axis
	Lines       []Line
}

// Axis is an axis of a plot. X extends from the lowest to the highest value, and each value is a tick. Y begins at 0
// unless it is logarithmic.
type Axis struct {
	Name string // used only for X; written below the axis
	Unit Unit
	Log  bool // all values must be above 0
}

// Line joins its values in the order of X.
type Line struct {
	Name   string
	Colour int // lines with the same number have the same colour
	Dashed bool
	Values []Value
}

// Value is one figure. If Y is NaN, the figure is not known and the line has a gap.
type Value struct{ X, Y float64 }

// Unit is the unit of a number, and determines its format.
type Unit int

// The units.
const (
	Count     Unit = iota
	PerSecond      // operations a second
	Bytes
	Micros // microseconds
)

// Text formats v in the unit, in a short form.
func (u Unit) Text(v float64) string {
	switch u {
	case PerSecond:
		if v == 0 {
			return "0"
		}
		if v >= 1e6 {
			return trimTrailingZeros(fmt.Sprintf("%.1f", v/1e6)) + " M/s" // 1,000,000/s would be too wide beside an axis
		}
		return formatCount(v) + "/s"
	case Bytes:
		return formatBytes(v)
	case Micros:
		return formatMicros(v)
	}
	return formatCount(v)
}

func (v *pageView) addStudy(s *Study) error {
	v.Subtitle, v.Warnings, v.Tables = s.Subtitle, s.Warnings, s.Tables
	if len(s.Plots) == 0 {
		return errors.New("there is nothing to draw: no point was measured")
	}
	for i := range s.Plots {
		c, err := s.Plots[i].chart()
		if err != nil {
			return fmt.Errorf("the plot %q: %w", s.Plots[i].Title, err)
		}
		v.addChart(c)
	}
	v.Settings = slices.Concat([]Fact{startTimeFact(s.Started)}, s.Settings, machineFacts(s.Machine, s.Versions))
	return nil
}

func (p *Plot) chart() (chart, error) {
	c := chart{title: p.Title, note: p.Note, isHalfWidth: true, xName: p.X.Name, xFormat: p.X.Unit.Text, yFormat: p.Y.Unit.Text}
	var places []float64
	for _, l := range p.Lines {
		s := series{name: l.Name, cssClass: colourClass(l.Colour), showPoints: true}
		if l.Dashed {
			s.cssClass += " dashed"
		}
		for _, v := range l.Values {
			if err := p.checkPlottable(v); err != nil {
				return c, fmt.Errorf("%s: %w", l.Name, err)
			}
			places = append(places, v.X)
			s.points = append(s.points, point{x: v.X, y: v.Y, tooltip: fmt.Sprintf("%s: %s; %s: %s", l.Name, p.Y.Unit.Text(v.Y), p.X.Name, p.X.Unit.Text(v.X))})
		}
		slices.SortStableFunc(s.points, func(a, b point) int { return cmp.Compare(a.x, b.x) })
		c.series = append(c.series, s)
	}
	if len(places) == 0 {
		return c, errors.New("it has no values")
	}
	slices.Sort(places)
	places = slices.Compact(places)
	for _, x := range places {
		c.xTicks = append(c.xTicks, tick{x, p.X.Unit.Text(x)})
	}
	c.xScale = paddedScale(places[0], places[len(places)-1], p.X.Log)
	c.yScale = linearScale(maxY(c.series) * 1.05)
	if p.Y.Log {
		c.yScale = logScale(minPositiveY(c.series), maxY(c.series))
	}
	return c, nil
}

// checkPlottable returns an error if an axis cannot show v. Otherwise the plot would show v at its edge, as a
// different value.
func (p *Plot) checkPlottable(v Value) error {
	wrong := func(x float64, log bool) bool { return math.IsInf(x, 0) || x < 0 || log && x <= 0 }
	switch {
	case math.IsNaN(v.X) || wrong(v.X, p.X.Log):
		return fmt.Errorf("%s: %g has no place on the axis", p.X.Name, v.X)
	case wrong(v.Y, p.Y.Log):
		return fmt.Errorf("%g, at %s: %s, has no place on the axis", v.Y, p.X.Name, p.X.Unit.Text(v.X))
	}
	return nil
}
