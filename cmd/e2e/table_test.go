package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/table"
)

// figures is a table with a line for each measure and a column for each step.
type figures struct {
	name, title string
	conditions  []string
	columns     []string
	rows        [][]string
	began       time.Time
}

func newFigures(name, title string) *figures {
	return &figures{
		name: name, title: title, began: time.Now(),
		conditions: []string{fmt.Sprintf("load average at the beginning: %s, on %d cores", loadAverage(), runtime.NumCPU())},
	}
}

// loadAverage returns the load average of the machine, or "unknown" if the system does not report it.
func loadAverage() string {
	text, err := os.ReadFile("/proc/loadavg")
	if fields := strings.Fields(string(text)); err == nil && len(fields) > 0 {
		return fields[0]
	}
	return "unknown"
}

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

func (f *figures) text() string {
	return f.title + "\n" + strings.Join(f.conditions, "; ") + "\n\n" + f.table().Text()
}

func (f *figures) table() table.Table {
	return table.Table{Header: append([]string{""}, f.columns...), Rows: f.rows}
}

func (f *figures) markdown() string {
	return "## " + f.began.UTC().Format(time.RFC3339) + "\n\n- " + strings.Join(append([]string{f.title}, f.conditions...), "\n- ") + "\n\n" + f.table().Markdown()
}

// show logs the figures and saves them as Markdown in the directory for reports. It also shows the measurements of a
// failed run.
func (f *figures) show(t *testing.T) {
	t.Helper()
	if len(f.columns) == 0 {
		return
	}
	t.Log("\n" + f.text())
	dir := os.Getenv("KRING_E2E_REPORTS")
	if dir == "" {
		return
	}
	require.NoError(t, os.MkdirAll(dir, 0o750))
	path := filepath.Join(dir, fmt.Sprintf("%s-%s.md", f.name, f.began.UTC().Format("20060102T150405")))
	require.NoError(t, os.WriteFile(path, []byte(f.markdown()), 0o600))
	t.Logf("kept as %s", path)
}

// result logs a row of a table in bench/results. bench/measure collects these rows.
func result(t *testing.T, cells ...string) {
	t.Helper()
	t.Log("result: | " + strings.Join(cells, " | ") + " |")
}

func mib(bytes float64) string { return fmt.Sprintf("%.1f MiB", bytes/(1<<20)) }

func rounded(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }
