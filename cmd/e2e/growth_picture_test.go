package e2e

import (
	"bytes"
	"fmt"
	"math"

	"github.com/kringdb/kring/bench"
)

const (
	pictureWidth, pictureLeft, pictureRight = 760.0, 56.0, 16.0
	panelHeight, panelApart                 = 110.0, 156.0
)

// picture draws the served requests and the p99 of each second as SVG. It has a background of its own, so it fits both themes of a page.
func (r *grown) picture() []byte {
	var b bytes.Buffer
	seconds := r.seconds[growthWarmUp:]
	x := func(second int) float64 { // 0: the change begins
		return pictureLeft + (pictureWidth-pictureLeft-pictureRight)*float64(second+r.begin-growthWarmUp)/float64(len(seconds)-1)
	}
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %.0f 336" font-family="sans-serif" font-size="13" fill="#333">`+"\n", pictureWidth)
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
		step := math.Pow(10, math.Floor(math.Log10(most)))
		most = math.Ceil(most/step) * step
		fmt.Fprintf(&b, `<rect x="%.1f" y="%.0f" width="%.1f" height="%.0f" fill="#eef3e6"/>`+"\n", x(0), top, x(r.end-r.begin)-x(0), panelHeight)
		fmt.Fprintf(&b, `<text x="%.0f" y="%.0f" font-weight="bold">%s</text>`+"\n", pictureLeft, top-12, panel.title)
		for _, part := range []float64{0, 0.5, 1} {
			y := top + panelHeight*(1-part)
			fmt.Fprintf(&b, `<path d="M%.0f %.0fH%.0f" stroke="#ccc"/><text x="%.0f" y="%.0f" text-anchor="end">%.0f</text>`+"\n",
				pictureLeft, y, pictureWidth-pictureRight, pictureLeft-6, y+4, part*most)
		}
		fmt.Fprintf(&b, `<polyline fill="none" stroke="%s" stroke-width="2" points="`, panel.colour)
		for j := range seconds {
			fmt.Fprintf(&b, "%.1f,%.1f ", x(j+growthWarmUp-r.begin), top+panelHeight*(1-panel.of(&seconds[j])/most))
		}
		b.WriteString(`"/>` + "\n")
	}
	fmt.Fprintf(&b, `<text x="%.1f" y="136" text-anchor="middle">three nodes join three</text>`+"\n", (x(0)+x(r.end-r.begin))/2)
	for second := -10; second < len(r.seconds)-r.begin-1; second += 10 {
		fmt.Fprintf(&b, `<text x="%.1f" y="322" text-anchor="middle">%d s</text>`+"\n", x(second), second)
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}
