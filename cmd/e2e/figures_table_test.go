package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kringdb/kring/internal/sheet"
)

// figures is a table with a line for each measure and a column for each step.
type figures struct {
	name, title string
	conditions  []string
	columns     []string
	rows        [][]string
}

func newFigures(name, title string) *figures { return &figures{name: name, title: title} }

// column adds the figures of one step. Every step has the same measures in the same order.
func (f *figures) column(name string, measures ...measure) {
	f.columns = append(f.columns, name)
	for i, m := range measures {
		if i == len(f.rows) {
			f.rows = append(f.rows, []string{m.what})
		}
		f.rows[i] = append(f.rows[i], m.value)
	}
}

// measure is the name of a line and the value of one step.
type measure struct{ what, value string }

func measured(what, format string, args ...any) measure {
	return measure{what, fmt.Sprintf(format, args...)}
}

// show logs the figures, and adds them to their sheet. It also shows the measurements of a failed run.
func (f *figures) show(t *testing.T) {
	t.Helper()
	if len(f.columns) == 0 {
		return
	}
	out := sheet.New(f.name, append([]string{""}, f.columns...)...)
	for _, note := range append([]string{f.title}, f.conditions...) {
		out.Note(t, "- "+note)
	}
	t.Log(strings.Join(out.Header, " | "))
	for _, row := range f.rows {
		out.Row(t, row...)
	}
}

// atMost records a goal that is an upper bound.
func atMost(t *testing.T, name, figure string, result, goal float64) {
	t.Helper()
	sheet.Goal(t, name, figure, fmt.Sprintf("%.3f", result), fmt.Sprintf("≤ %g", goal), result <= goal)
}

func mib(bytes float64) string { return fmt.Sprintf("%.1f MiB", bytes/(1<<20)) }

func rounded(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }
