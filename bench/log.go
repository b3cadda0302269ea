package bench

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// HistogramLog writes latencies in HdrHistogram's log format, version 1.3. Each second has one line for each kind of
// operation, tagged with the kind. Values are nanoseconds from the intended start. Every HdrHistogram tool can merge
// the logs of several generators or runs. Err returns the first write error.
type HistogramLog struct {
	out io.Writer

	mu          sync.Mutex
	w           *hdr.HistogramLogWriter // writes to pending
	pending     bytes.Buffer            // lines that flush has not yet written to out
	wroteHeader bool
	err         error
}

// maxPendingLogBytes bounds the lines of a HistogramLog whose reader has stopped.
const maxPendingLogBytes = 64 << 20

// NewHistogramLog returns a HistogramLog that writes to w.
func NewHistogramLog(w io.Writer) *HistogramLog {
	l := &HistogramLog{out: w}
	l.w = hdr.NewHistogramLogWriter(&l.pending)
	return l
}

// Err returns the first write error.
func (l *HistogramLog) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// flush writes the pending lines. It may block, but does not delay writeInterval.
func (l *HistogramLog) flush() {
	l.mu.Lock()
	lines := bytes.Clone(l.pending.Bytes())
	l.pending.Reset()
	l.mu.Unlock()
	if len(lines) == 0 {
		return
	}
	_, err := l.out.Write(lines)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writeUnlessFailed(func() error { return err })
}

func (l *HistogramLog) writeUnlessFailed(write func() error) {
	if l.err != nil {
		return
	}
	if err := write(); err != nil {
		l.err = fmt.Errorf("histogram log: %w", err)
	}
}

func (l *HistogramLog) writeHeader(start time.Time) {
	l.wroteHeader = true
	// Times in the log count from its base time, which is in whole seconds.
	base := start.Truncate(time.Second).UnixMilli()
	l.w.SetBaseTime(base)
	l.writeUnlessFailed(func() error {
		return l.w.OutputComment("[Logged by kring bench; latency from the intended start, in nanoseconds]")
	})
	l.writeUnlessFailed(l.w.OutputLogFormatVersion)
	l.writeUnlessFailed(func() error { return l.w.OutputBaseTime(base) })
	l.writeUnlessFailed(func() error { return l.w.OutputStartTime(base) })
	l.writeUnlessFailed(l.w.OutputLegend)
}

// writeInterval writes the operations that ended between from and to. It sets the tag and the times of the histograms
// in c.
func (l *HistogramLog) writeInterval(from, to time.Time, c *opStats) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending.Len() > maxPendingLogBytes {
		l.writeUnlessFailed(func() error {
			return errors.New("its reader has stopped, so the later seconds are missing")
		})
	}
	if !l.wroteHeader {
		l.writeHeader(from)
	}
	for k := range kindCount {
		h := c.latency[k]
		if h.count() == 0 {
			continue
		}
		h.SetTag(k.String())
		h.SetStartTimeMs(from.UnixMilli())
		h.SetEndTimeMs(to.UnixMilli())
		l.writeUnlessFailed(func() error { return l.w.OutputIntervalHistogram(h.Histogram) })
	}
}

// CSV writes one line a second. Err returns the first write error. CSV is not safe for concurrent use.
type CSV struct {
	w           *csv.Writer
	wroteHeader bool
}

// NewCSV returns a CSV that writes to w.
func NewCSV(w io.Writer) *CSV { return &CSV{w: csv.NewWriter(w)} }

// Err returns the first write error.
func (c *CSV) Err() error {
	c.w.Flush()
	if err := c.w.Error(); err != nil {
		return fmt.Errorf("csv: %w", err)
	}
	return nil
}

// csvColumns are the first columns. After them, each kind of operation has a column with its number of successes.
var csvColumns = []string{
	"at_seconds", "length_seconds", "operations", "operations_per_second", "p50_us", "p99_us", "p999_us", "max_us",
	"failed", "errors", "outstanding", "late", "skipped", "events",
}

// csvLastColumns follow the columns of the kinds. Scripts may count columns, so new ones go here. A new
// kind moves them, and needs a step in the changelog.
var csvLastColumns = []string{"rate", "cut_off", "unsent"}

// Second writes one line. It can serve as Config.OnSecond.
func (c *CSV) Second(s Second) {
	if !c.wroteHeader {
		c.wroteHeader = true
		_ = c.w.Write(slices.Concat(csvColumns, kindNames[:], csvLastColumns)) // Err returns the error
	}
	number := func(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
	count := func(v uint64) string { return strconv.FormatUint(v, 10) }
	var failures uint64
	var errs, events []string
	for _, name := range slices.Sorted(maps.Keys(s.Errors)) {
		failures += s.Errors[name]
		errs = append(errs, name+"="+count(s.Errors[name]))
	}
	for _, e := range s.Events {
		events = append(events, e.Label)
	}
	line := []string{
		number(s.At), number(s.Length), count(s.Operations), number(s.PerSecond), number(s.P50), number(s.P99), number(s.P999), number(s.Max),
		count(failures), strings.Join(errs, " "), strconv.Itoa(s.Outstanding), count(s.Late), count(s.Skipped),
		textCell(strings.Join(events, "; ")),
	}
	for _, name := range kindNames {
		line = append(line, count(s.ByKind[name]))
	}
	_ = c.w.Write(append(line, number(s.Rate), count(s.CutOff), count(s.Unsent)))
	c.w.Flush() // keep the data that was measured before a crash
}

// formulaStart matches where a spreadsheet would begin a formula: at the start of a cell, or after a semicolon or a
// tab, at which spreadsheets in some languages split the line.
var formulaStart = regexp.MustCompile(`(^|[;\t\r\n])([\s"]*[=+\-@])`)

// textCell returns text that spreadsheets show as text. Events begin with the names of nodes, which users choose.
func textCell(text string) string { return formulaStart.ReplaceAllString(text, "$1'$2") }
