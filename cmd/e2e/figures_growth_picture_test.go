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
	pictureWidth, pictureHeight, pictureLeft, pictureRight = 760.0, 410.0, 60.0, 16.0
	smoothedSeconds                                        = 5
)

// picture is an SVG with a time axis.
type picture struct {
	bytes.Buffer
	run     *grown
	seconds []bench.Second
}

// picture draws the served requests and the p99, with the rate of a fresh cluster as a line. It has a background of
// its own, so it fits both themes of a page.
func (r *grown) picture(fresh float64) []byte {
	p := &picture{run: r, seconds: slices.DeleteFunc(slices.Clone(r.seconds), func(s bench.Second) bool {
		return s.At <= r.Before.From || s.At > r.After.To || s.Length < 0.5 // a short last second has no useful rate
	})}
	fmt.Fprintf(p, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %.0f %.0f" `+
		`font-family="sans-serif" font-size="13" fill="#333">`+"\n", pictureWidth, pictureHeight)
	p.WriteString(`<rect width="100%" height="100%" fill="#fff"/>` + "\n")
	from, to := r.Before.From, r.After.To

	y := p.panel("requests served a second", "#1b6ec2", 36, 200, fresh, func(s *bench.Second) float64 {
		return s.PerSecond
	})
	p.level(from, to, y(fresh), "#888")
	p.text(p.x(from)+4, y(fresh)-6, "start", fmt.Sprintf("6 nodes from the start: %.0f", fresh))
	p.level(from, r.At, y(r.Before.PerSecond), "#333")
	p.text(p.x(from)+4, y(0)-26, "start", fmt.Sprintf("3 nodes: %.0f", r.Before.PerSecond))
	p.text(p.x(from)+4, y(0)-8, "start", p.span(from, r.At))
	middle := p.x(r.At + r.Duration/2)
	p.text(middle, y(0)-26, "middle", fmt.Sprintf("3 nodes join: %.0f", r.During.PerSecond))
	p.text(middle, y(0)-8, "middle", p.span(r.At, r.At+r.Duration))
	p.level(to-growthLevel, to, y(r.level()), "#333")
	p.text(p.x(to)-4, y(0)-26, "end", fmt.Sprintf("6 nodes: %.0f (%+.0f%%)", r.level(), 100*(r.gain()-1)))
	p.text(p.x(to)-4, y(0)-8, "end", p.span(to-growthLevel, to))

	p.panel("p99 in ms", "#c2551b", 284, 96, 0, func(s *bench.Second) float64 { return s.P99 / 1000 })
	for second := -20; r.At+float64(second) < to-2; second += 20 {
		p.text(p.x(r.At+float64(second)), pictureHeight-10, "middle", fmt.Sprint(second, " s"))
	}
	p.WriteString("</svg>\n")
	return p.Bytes()
}

func (p *picture) x(at float64) float64 {
	from, to := p.run.Before.From, p.run.After.To
	return pictureLeft + (pictureWidth-pictureLeft-pictureRight)*(at-from)/(to-from)
}

// span names a period in the seconds of the axis.
func (p *picture) span(from, to float64) string {
	return fmt.Sprintf("%.0f to %.0f s", from-p.run.At, to-p.run.At)
}

func (p *picture) text(x, y float64, anchor, text string) {
	fmt.Fprintf(p, `<text x="%.1f" y="%.1f" text-anchor="%s">%s</text>`+"\n", x, y, anchor, text)
}

// level draws a mean as a dashed line.
func (p *picture) level(from, to, y float64, colour string) {
	fmt.Fprintf(p, `<path d="M%.1f %.1fH%.1f" stroke="%s" stroke-dasharray="5 3"/>`+"\n", p.x(from), y, p.x(to), colour)
}

// panel draws the moving mean of a figure, on an axis that reaches at least to least. It returns that axis.
func (p *picture) panel(
	title, colour string, top, height, least float64, of func(*bench.Second) float64,
) (y func(float64) float64) {
	means := make([]float64, len(p.seconds))
	for i := range means {
		near := p.seconds[max(i-smoothedSeconds/2, 0):min(i+smoothedSeconds/2+1, len(means))]
		for j := range near {
			means[i] += of(&near[j]) / float64(len(near))
		}
	}
	step, steps := roundAxis(max(slices.Max(means), 1.1*least, 1))
	y = func(value float64) float64 { return top + height*(1-value/(step*float64(steps))) }
	fmt.Fprintf(p, `<rect x="%.1f" y="%.0f" width="%.1f" height="%.0f" fill="#eef3e6"/>`+"\n",
		p.x(p.run.At), top, p.x(p.run.At+p.run.Duration)-p.x(p.run.At), height)
	fmt.Fprintf(p, `<text x="%.0f" y="%.0f"><tspan font-weight="bold">%s</tspan>, mean of %d s</text>`+"\n",
		pictureLeft, top-12, title, smoothedSeconds)
	for i := range steps + 1 {
		value := step * float64(i)
		fmt.Fprintf(p, `<path d="M%.0f %.1fH%.0f" stroke="#ddd"/>`, pictureLeft, y(value), pictureWidth-pictureRight)
		p.text(pictureLeft-6, y(value)+4, "end", fmt.Sprint(value))
	}
	fmt.Fprintf(p, `<polyline fill="none" stroke="%s" stroke-width="2" points="`, colour)
	for i, mean := range means {
		fmt.Fprintf(p, "%.1f,%.1f ", p.x(p.seconds[i].At-p.seconds[i].Length/2), y(mean))
	}
	p.WriteString(`"/>` + "\n")
	return y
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
