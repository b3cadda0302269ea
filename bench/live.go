package bench

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// Live draws a run on a terminal, and redraws it every second. It shows throughput and p99 of the last minute, the
// latencies of the last second, errors and events. A Printer prints the summary. Err returns the first write error.
// Live is not safe for concurrent use.
type Live struct {
	w             io.Writer
	title         string
	width         int
	drawnLines    int // lines on the screen that the next drawing replaces
	recentSeconds []Second
	errorCounts   map[string]uint64
	failedOps     uint64
	err           error
}

// maxSparklineSeconds is the maximum number of seconds in the small plots.
const maxSparklineSeconds = 60

// NewLive returns a Live that draws on w under title. The terminal is width characters wide.
func NewLive(w io.Writer, title string, width int) *Live {
	return &Live{w: w, title: title, width: max(width, 40), errorCounts: make(map[string]uint64)}
}

// Reset prepares l for another run, which it draws below the present text.
func (l *Live) Reset() {
	*l = Live{w: l.w, title: l.title, width: l.width, errorCounts: make(map[string]uint64), err: l.err}
}

// Err returns the first write error.
func (l *Live) Err() error { return l.err }

// Second draws the state after s. It can serve as Config.OnSecond.
func (l *Live) Second(s Second) {
	for name, n := range s.Errors {
		l.errorCounts[name] += n
		l.failedOps += n
	}
	if s.Length >= minPrintedIntervalSeconds {
		l.recentSeconds = append(l.recentSeconds, s)
		l.recentSeconds = l.recentSeconds[max(0, len(l.recentSeconds)-maxSparklineSeconds):]
	}
	var above strings.Builder
	for _, e := range s.Events { // events stay on the screen
		fmt.Fprintf(&above, "%s\n", l.truncateLine(fmt.Sprintf("%7.1f s  %s", e.At, e.Label)))
	}
	l.draw(above.String(), l.statusLines(s))
}

func (l *Live) statusLines(s Second) []string {
	var throughput, p99 []float64
	for _, past := range l.recentSeconds {
		throughput, p99 = append(throughput, past.PerSecond), append(p99, past.P99)
	}
	var kinds []string
	for _, kind := range slices.Sorted(maps.Keys(s.ByKind)) {
		kinds = append(kinds, fmt.Sprintf("%s %d", kind, s.ByKind[kind]))
	}
	room := l.width - len("throughput  ") - len(" 1234567/s, at most 1234567/s") - 1
	lines := []string{
		fmt.Sprintf("%s, %.0f s", l.title, s.At),
		fmt.Sprintf("throughput  %s %.0f/s, at most %.0f/s", sparkline(throughput, room), s.PerSecond, maxOrZero(throughput)),
		fmt.Sprintf("p99         %s %s, at most %s", sparkline(p99, room), formatMicros(s.P99), formatMicros(maxOrZero(p99))),
		fmt.Sprintf("this second p50 %s, p99 %s, p99.9 %s, max %s; %s", formatMicros(s.P50), formatMicros(s.P99), formatMicros(s.P999),
			formatMicros(s.Max), strings.Join(kinds, ", ")),
		fmt.Sprintf("under way %d, late %d, skipped %d", s.Outstanding, s.Late, s.Skipped),
		fmt.Sprintf("failed so far %d: %s", l.failedOps, formatErrors(l.errorCounts)),
	}
	if moves := s.movesText(); moves != "" {
		lines[0] += "; " + moves
	}
	for i := range lines {
		lines[i] = l.truncateLine(lines[i])
	}
	return lines
}

// draw replaces the previous drawing with text, followed by lines. The next drawing replaces only lines.
func (l *Live) draw(text string, lines []string) {
	if l.err != nil {
		return
	}
	back := ""
	if l.drawnLines > 0 {
		back = fmt.Sprintf("\x1b[%dA\x1b[J", l.drawnLines) // move up, and clear to the end of the screen
	}
	l.drawnLines = len(lines)
	if _, err := fmt.Fprint(l.w, back, text, strings.Join(lines, "\n"), "\n"); err != nil {
		l.err = fmt.Errorf("draw: %w", err)
	}
}

// truncateLine shortens a line to the width of the terminal: a line that wraps could not be replaced.
func (l *Live) truncateLine(line string) string {
	if r := []rune(line); len(r) >= l.width {
		return string(r[:l.width-2]) + "…"
	}
	return line
}

func maxOrZero(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	return slices.Max(values)
}

// sparkline draws the last values as bars. The highest value is a full bar.
func sparkline(values []float64, width int) string {
	const bars = "▁▂▃▄▅▆▇█"
	all := []rune(bars)
	values = values[max(0, len(values)-max(width, 1)):]
	highest := maxOrZero(values)
	var b strings.Builder
	for _, v := range values {
		at := 0
		if highest > 0 {
			at = int(v / highest * float64(len(all)-1))
		}
		b.WriteRune(all[at])
	}
	return b.String()
}
