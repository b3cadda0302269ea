package report

import (
	"fmt"
	"html"
	"html/template"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// point is one value of a line. If y is NaN, the line has a gap there.
type point struct {
	x, y    float64
	tooltip string // if empty, it is made from the values
}

// series is one line of a chart.
type series struct {
	name       string
	cssClass   string // CSS class of the colour: one of colourClass, bad or faint
	points     []point
	pointsOnly bool // no line between the points
	showPoints bool // a line with visible points
	fillArea   bool // filled down to the axis
}

// eventMarker is a vertical line for an event. eventNumber refers to the list of events.
type eventMarker struct {
	x           float64
	text        string
	eventNumber int
}

// band is a shaded interval of the x axis.
type band struct {
	from, to       float64
	cssClass       string // during, or beside for the periods before and after a change
	label, tooltip string
}

// chart is one plot.
type chart struct {
	title          string
	isHalfWidth    bool // half as wide: two such charts stand side by side if there is room
	note           string
	xScale, yScale scale
	xFormat        func(float64) string
	yFormat        func(float64) string
	xTicks         []tick // nil for the ticks of xScale
	xName          string
	series         []series
	eventMarkers   []eventMarker
	bands          []band
	referenceLines []tick // horizontal lines with a label
}

// Sizes of a chart, in SVG units.
const (
	pictureWidth, pictureHeight                      = 960, 270
	halfWidth                                        = 560 // width of a half chart
	marginLeft, marginRight, marginTop, marginBottom = 70, 30, 20, 40
	plotHeight                                       = pictureHeight - marginTop - marginBottom
)

func (c *chart) width() int {
	if c.isHalfWidth {
		return halfWidth
	}
	return pictureWidth
}

func (c *chart) plotWidth() int { return c.width() - marginLeft - marginRight }

// digitWidth is an upper bound for the average width of a character in a tick label, in SVG units.
const digitWidth = 7

// minTickSpacing is a distance between ticks of the x axis, in SVG units. Below it, narrow screens hide every other
// label.
const minTickSpacing = 80

func (c *chart) pixelX(v float64) (float64, bool) {
	p, ok := c.xScale.position(v)
	return marginLeft + p*float64(c.plotWidth()), ok
}

func (c *chart) pixelY(v float64) (float64, bool) {
	p, ok := c.yScale.position(v)
	return marginTop + (1-p)*plotHeight, ok
}

// svg draws the chart. It escapes all texts, so the page can include the result unchanged.
func (c *chart) svg() template.HTML {
	var b strings.Builder
	fmt.Fprintf(&b, `<svg viewBox="0 0 %d %d" role="img" aria-label="%s">`, c.width(), pictureHeight, html.EscapeString(c.title))
	c.drawBands(&b)
	c.drawGrid(&b)
	for _, s := range c.series {
		c.drawSeries(&b, s)
	}
	for _, h := range c.referenceLines {
		if y, ok := c.pixelY(h.value); ok {
			fmt.Fprintf(&b, `<line class="limit" x1="%d" x2="%d" y1="%.1f" y2="%.1f"/>`, marginLeft, marginLeft+c.plotWidth(), y, y)
			fmt.Fprintf(&b, `<text class="tick halo" text-anchor="end" x="%d" y="%.1f">%s</text>`, marginLeft+c.plotWidth()-4, y-4, html.EscapeString(h.text))
		}
	}
	c.drawEventMarkers(&b)
	c.drawBandLabels(&b)
	b.WriteString(`</svg>`)
	return template.HTML(b.String()) //nolint:gosec // every text above is escaped
}

// bandPixels returns the left edge and the width of a band.
func (c *chart) bandPixels(d band) (left, width float64) {
	left, _ = c.pixelX(d.from)
	right, _ := c.pixelX(min(d.to, c.xScale.maxValue))
	return left, max(right-left, 1)
}

func (c *chart) drawBands(b *strings.Builder) {
	for _, d := range c.bands {
		left, width := c.bandPixels(d)
		fmt.Fprintf(b, `<rect class="%s" x="%.1f" y="%d" width="%.1f" height="%d"><title>%s</title></rect>`,
			d.cssClass, left, marginTop, width, plotHeight, html.EscapeString(d.tooltip))
	}
}

// drawBandLabels names the bands at their lower edge. It leaves out a label that would overlap an earlier one.
func (c *chart) drawBandLabels(b *strings.Builder) {
	var taken [][2]float64
	for _, d := range c.bands {
		left, width := c.bandPixels(d)
		middle, half := left+width/2, float64(digitWidth*len(d.label))/2
		if slices.ContainsFunc(taken, func(t [2]float64) bool { return middle-half < t[1] && t[0] < middle+half }) {
			continue
		}
		taken = append(taken, [2]float64{middle - half, middle + half})
		fmt.Fprintf(b, `<text class="tick halo" text-anchor="middle" x="%.1f" y="%d">%s</text>`,
			middle, marginTop+plotHeight-6, html.EscapeString(d.label))
	}
}

func (c *chart) drawGrid(b *strings.Builder) {
	for _, t := range c.yScale.ticks(c.yFormat) {
		y, _ := c.pixelY(t.value)
		class := "grid"
		if t.text == "" {
			class = "minor"
		}
		fmt.Fprintf(b, `<line class="%s" x1="%d" x2="%d" y1="%.1f" y2="%.1f"/>`, class, marginLeft, marginLeft+c.plotWidth(), y, y)
		fmt.Fprintf(b, `<text class="tick" text-anchor="end" x="%d" y="%.1f">%s</text>`, marginLeft-8, y+4, html.EscapeString(t.text))
	}
	ticks := c.xTicks
	if ticks == nil {
		ticks = c.xScale.ticks(c.xFormat)
	}
	taken := math.Inf(-1)
	for i, t := range ticks {
		x, _ := c.pixelX(t.value)
		if t.text == "" {
			continue
		}
		fmt.Fprintf(b, `<line class="axis" x1="%.1f" x2="%.1f" y1="%d" y2="%d"/>`, x, x, marginTop+plotHeight, marginTop+plotHeight+5)
		half := float64(len(t.text)) * digitWidth / 2
		if x-half < taken {
			continue // its label would overlap the previous one
		}
		taken = x + half + digitWidth
		class := "tick"
		if i%2 == 1 && len(ticks)*minTickSpacing > c.plotWidth() {
			class = "tick odd"
		}
		fmt.Fprintf(b, `<text class="%s" text-anchor="middle" x="%.1f" y="%d">%s</text>`, class, x, marginTop+plotHeight+18, html.EscapeString(t.text))
	}
	fmt.Fprintf(b, `<line class="axis" x1="%d" x2="%d" y1="%d" y2="%d"/>`, marginLeft, marginLeft+c.plotWidth(), marginTop+plotHeight, marginTop+plotHeight)
	fmt.Fprintf(b, `<text class="tick" text-anchor="middle" x="%d" y="%d">%s</text>`, marginLeft+c.plotWidth()/2, pictureHeight-5, html.EscapeString(c.xName))
}

// drawSeries draws each unbroken part of a line, and a dot with a tooltip at each point. The dots are invisible until
// the reader points at them, except for isolated points and for series with pointsOnly or showPoints.
func (c *chart) drawSeries(b *strings.Builder, s series) {
	var piece []string
	var dots strings.Builder
	var first, last float64
	flush := func() {
		if len(piece) > 1 && s.fillArea {
			fmt.Fprintf(b, `<path class="area %s" d="M%.1f,%d L%s L%.1f,%d Z"/>`, s.cssClass, first, marginTop+plotHeight, strings.Join(piece, " "), last, marginTop+plotHeight)
		}
		if len(piece) > 1 && !s.pointsOnly {
			fmt.Fprintf(b, `<polyline class="line %s" points="%s"/>`, s.cssClass, strings.Join(piece, " "))
		}
		if len(piece) == 1 && !s.pointsOnly {
			fmt.Fprintf(b, `<circle class="dot %s" cx="%s" cy="%s" r="2.5"/>`, s.cssClass, piece[0][:strings.IndexByte(piece[0], ',')], piece[0][strings.IndexByte(piece[0], ',')+1:])
		}
		piece = nil
	}
	class := "point"
	if s.pointsOnly || s.showPoints {
		class = "dot"
	}
	for _, p := range s.points {
		x, okX := c.pixelX(p.x)
		y, okY := c.pixelY(p.y)
		if !okX || !okY {
			flush()
			continue
		}
		if len(piece) == 0 {
			first = x
		}
		last = x
		piece = append(piece, fmt.Sprintf("%.1f,%.1f", x, y))
		text := p.tooltip
		if text == "" {
			text = fmt.Sprintf("%s: %s at %s", s.name, c.yFormat(p.y), c.xFormat(p.x))
		}
		fmt.Fprintf(&dots, `<circle class="%s %s" cx="%.1f" cy="%.1f" r="4"><title>%s</title></circle>`, class, s.cssClass, x, y, html.EscapeString(text))
	}
	flush()
	b.WriteString(dots.String())
}

// Sizes of the label of a mark, in SVG units.
const markHeight, markPadding = 16, 9

// drawEventMarkers draws a line for each mark. Marks that are too close for a label each share one, such as "3–7".
func (c *chart) drawEventMarkers(b *strings.Builder) {
	type label struct {
		left, width float64
		first       int
		text, title string
	}
	var labels []label
	for _, m := range c.eventMarkers {
		x, ok := c.pixelX(m.x)
		if !ok {
			continue
		}
		fmt.Fprintf(b, `<line class="mark" x1="%.1f" x2="%.1f" y1="%d" y2="%d"/>`, x, x, marginTop, marginTop+plotHeight)
		l := label{left: x - markHeight/2, first: m.eventNumber, text: strconv.Itoa(m.eventNumber), title: m.text}
		if n := len(labels) - 1; n >= 0 && l.left < labels[n].left+labels[n].width {
			l, labels = labels[n], labels[:n]
			l.text, l.title = fmt.Sprintf("%d–%d", l.first, m.eventNumber), l.title+"\n"+m.text
		}
		l.width = float64(markPadding + digitWidth*utf8.RuneCountInString(l.text))
		labels = append(labels, l)
	}
	for _, l := range labels {
		x := min(l.left, float64(c.width())-l.width)
		fmt.Fprintf(b, `<g><title>%s</title><rect class="markdot" x="%.1f" y="%d" width="%.0f" height="%d" rx="8"/>`,
			html.EscapeString(l.title), x, marginTop-markHeight-2, l.width, markHeight)
		fmt.Fprintf(b, `<text class="marktext" text-anchor="middle" x="%.1f" y="%d">%s</text></g>`, x+l.width/2, marginTop-6, l.text)
	}
}

// bar is one bar of a bar chart.
type bar struct {
	name, class string
	value       float64
}

// Sizes of a bar chart, in SVG units.
const (
	barHeight, barGap = 18, 8
	barLeft           = 110
	barLabelWidth     = 80
)

// barChartSVG draws horizontal bars, each with its value.
func barChartSVG(title string, all []bar, format func(float64) string) template.HTML {
	most := 0.
	for _, x := range all {
		most = max(most, x.value)
	}
	var b strings.Builder
	fmt.Fprintf(&b, `<svg viewBox="0 0 %d %d" role="img" aria-label="%s">`, pictureWidth, len(all)*(barHeight+barGap), html.EscapeString(title))
	for i, x := range all {
		y, width := i*(barHeight+barGap), 0.
		if most > 0 {
			width = x.value / most * (pictureWidth - barLeft - barLabelWidth)
		}
		fmt.Fprintf(&b, `<text class="tick" text-anchor="end" x="%d" y="%d">%s</text>`, barLeft-8, y+barHeight-5, html.EscapeString(x.name))
		fmt.Fprintf(&b, `<rect class="bar %s" x="%d" y="%d" width="%.1f" height="%d" rx="2"/>`, x.class, barLeft, y, width, barHeight)
		fmt.Fprintf(&b, `<text class="tick" x="%.1f" y="%d">%s</text>`, barLeft+width+6, y+barHeight-5, html.EscapeString(format(x.value)))
	}
	b.WriteString(`</svg>`)
	return template.HTML(b.String()) //nolint:gosec // every text above is escaped
}
