package e2e

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"github.com/kringdb/kring/bench"
)

const (
	pictureWidth, pictureLeft, pictureRight = 760.0, 56.0, 16.0
	panelHeight, panelApart                 = 110.0, 168.0
)

// picture draws the served requests and the p99 of each second as SVG. It has a background of its own, so it fits both
// themes of a page.
func (r *grown) picture() []byte {
	var b bytes.Buffer
	from, to := r.Before.From, r.After.To
	seconds := slices.DeleteFunc(slices.Clone(r.seconds), func(s bench.Second) bool {
		return s.At <= from || s.At > to || s.Length < 0.5 // the rate of a short last second means nothing
	})
	x := func(at float64) float64 {
		return pictureLeft + (pictureWidth-pictureLeft-pictureRight)*(at-from)/(to-from)
	}
	begin, end := x(r.At), x(r.At+r.Duration)
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %.0f 348" `+
		`font-family="sans-serif" font-size="13" fill="#333">`+"\n", pictureWidth)
	b.WriteString(`<rect width="100%" height="100%" fill="#fff"/>` + "\n")
	for i, panel := range []struct {
		title, colour string
		of            func(*bench.Second) float64
	}{
		{"requests served a second", "#1b6ec2", func(s *bench.Second) float64 { return s.PerSecond }},
		{"p99 in ms", "#c2551b", func(s *bench.Second) float64 { return s.P99 / 1000 }},
	} {
		top, most := 36+float64(i)*panelApart, 1.0
		for j := range seconds {
			most = max(most, panel.of(&seconds[j]))
		}
		step := math.Pow(10, math.Floor(math.Log10(most))) / 5
		most = math.Ceil(most/step) * step
		fmt.Fprintf(&b, `<rect x="%.1f" y="%.0f" width="%.1f" height="%.0f" fill="#eef3e6"/>`+"\n",
			begin, top, end-begin, panelHeight)
		fmt.Fprintf(&b, `<text x="%.0f" y="%.0f" font-weight="bold">%s</text>`+"\n", pictureLeft, top-12, panel.title)
		for _, part := range []float64{0, 0.5, 1} {
			y := top + panelHeight*(1-part)
			fmt.Fprintf(&b, `<path d="M%.0f %.0fH%.0f" stroke="#ccc"/>`+
				`<text x="%.0f" y="%.0f" text-anchor="end">%.0f</text>`+"\n",
				pictureLeft, y, pictureWidth-pictureRight, pictureLeft-6, y+4, part*most)
		}
		fmt.Fprintf(&b, `<polyline fill="none" stroke="%s" stroke-width="2" points="`, panel.colour)
		for j := range seconds {
			fmt.Fprintf(&b, "%.1f,%.1f ",
				x(seconds[j].At-seconds[j].Length/2), top+panelHeight*(1-panel.of(&seconds[j])/most))
		}
		b.WriteString(`"/>` + "\n")
		if i == 0 {
			y := func(rate float64) float64 { return top + panelHeight*(1-rate/most) }
			drawLevel(&b, x(from), begin, y(r.Before.PerSecond))
			drawLevel(&b, x(to-growthLevel), x(to), y(r.level()))
		}
	}
	const label = `<text x="%.1f" y="162" text-anchor="%s" fill="#1b6ec2" font-weight="bold">%s</text>` + "\n"
	fmt.Fprintf(&b, label, x(from), "start", fmt.Sprintf("3 nodes: %.0f", r.Before.PerSecond))
	fmt.Fprintf(&b, label, x(to), "end", fmt.Sprintf("6 nodes: %.0f (%+.0f%%)", r.level(), 100*(r.gain()-1)))
	fmt.Fprintf(&b, `<text x="%.1f" y="136" text-anchor="middle">3 nodes join</text>`+"\n", (begin+end)/2)
	for second := -20; r.At+float64(second) < to-1; second += 20 {
		fmt.Fprintf(&b, `<text x="%.1f" y="334" text-anchor="middle">%d s</text>`+"\n",
			x(r.At+float64(second)), second)
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

// drawLevel draws a mean as a dashed line.
func drawLevel(b *bytes.Buffer, left, right, y float64) {
	fmt.Fprintf(b, `<path d="M%.1f %.1fH%.1f" stroke="#333" stroke-dasharray="5 3"/>`+"\n", left, y, right)
}
