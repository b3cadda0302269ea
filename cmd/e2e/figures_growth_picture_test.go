package e2e

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
)

const (
	pictureWidth, pictureHeight                          = 760.0, 310.0
	pictureLeft, pictureRight, pictureTop, pictureBottom = 60.0, 744.0, 36.0, 280.0
	smoothedSeconds                                      = 9
)

// picture draws the rates of the growing cluster and of its twin as an SVG. It has a background of its own, so it fits
// both themes of a page.
func (r *grown) picture() []byte {
	from, to := r.Before.From, r.After.To
	smoothed := func(of []bench.Second) (rates []float64) {
		for at := from; at <= to; at++ {
			rates = append(rates, meanRate(of, max(at-smoothedSeconds/2., from), min(at+smoothedSeconds/2., to)))
		}
		return rates
	}
	own, twin := smoothed(r.seconds), smoothed(r.twin)
	step, steps := roundAxis(max(slices.Max(own), slices.Max(twin), 1))
	x := func(at float64) float64 { return pictureLeft + (pictureRight-pictureLeft)*(at-from)/(to-from) }
	y := func(rate float64) float64 {
		return pictureBottom - (pictureBottom-pictureTop)*rate/(step*float64(steps))
	}

	p := new(bytes.Buffer)
	text := func(x, y float64, anchor, colour, text string) {
		fmt.Fprintf(p, `<text x="%.1f" y="%.1f" text-anchor="%s" fill="%s">%s</text>`+"\n", x, y, anchor, colour, text)
	}
	fmt.Fprintf(p, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %.0f %.0f" `+
		`font-family="sans-serif" font-size="13">`+"\n", pictureWidth, pictureHeight)
	fmt.Fprintf(p, `<rect width="100%%" height="100%%" fill="#fff"/>`+"\n"+
		`<rect x="%.1f" y="%.0f" width="%.1f" height="%.0f" fill="#eef3e6"/>`+"\n",
		x(r.At), pictureTop, x(r.At+r.Duration)-x(r.At), pictureBottom-pictureTop)
	text(pictureLeft, pictureTop-12, "start", "#333", fmt.Sprintf("requests a second, mean of %d s", smoothedSeconds))
	text(x(r.At+r.Duration/2), pictureBottom-8, "middle", "#333", "3 nodes join")
	for i := range steps + 1 {
		rate := step * float64(i)
		fmt.Fprintf(p, `<path d="M%.0f %.1fH%.0f" stroke="#ddd"/>`, pictureLeft, y(rate), pictureRight)
		text(pictureLeft-6, y(rate)+4, "end", "#333", fmt.Sprint(rate))
	}
	for second := 0.0; r.At+second < to-2; second += 20 {
		text(x(r.At+second), pictureHeight-10, "middle", "#333", fmt.Sprint(second, " s"))
	}
	curve := func(rates []float64, colour, name string, legendX float64) {
		text(legendX, pictureTop-12, "end", colour, "━ "+name)
		fmt.Fprintf(p, `<polyline fill="none" stroke="%s" stroke-width="2" points="`, colour)
		for i, rate := range rates {
			fmt.Fprintf(p, "%.1f,%.1f ", x(from+float64(i)), y(rate))
		}
		p.WriteString(`"/>` + "\n")
	}
	curve(twin, "#777", "6 nodes from the start", pictureRight)
	curve(own, "#1b6ec2", "grows from 3 nodes to 6", pictureRight-190)
	p.WriteString("</svg>\n")
	return p.Bytes()
}

// roundAxis returns at most four steps that reach most. A step is 1, 2 or 5 times a power of ten.
func roundAxis(most float64) (step float64, steps int) {
	for power := 1.0; ; power *= 10 {
		for _, factor := range []float64{1, 2, 5} {
			if steps = int(math.Ceil(most / (factor * power))); steps <= 4 {
				return factor * power, steps
			}
		}
	}
}

func TestRoundAxis(t *testing.T) {
	for most, want := range map[float64][2]float64{1: {1, 1}, 350: {100, 4}, 401: {200, 3}, 14_600: {5000, 3}} {
		step, steps := roundAxis(most)
		require.Equal(t, want, [2]float64{step, float64(steps)}, most)
	}
}
