//go:build sim

package sim

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/internal/stats"
	"github.com/kringdb/kring/internal/testkit/golden"
)

const costsFile = "testdata/costs.txt"

// The columns of the table of costs. The head of costsFile explains them.
const (
	costRoundTrips = iota
	costSyncs
	costMillis
	costMessages
	costNetwork
	costSeeks
	costRead
	costWritten
	costAllocated
	costCopies
	costFiles
	costDecisions
	costColumns
)

var columns = [costColumns]struct {
	name      string
	tolerance float64 // a share of the recorded figure
}{
	{"trips", 0.04}, {"syncs", 0.04}, {"ms", 0.25}, {"messages", 0.25}, {"network", 0.15},
	{"seeks", 0.25}, {"read", 0.25}, {"written", 0.2}, {"allocated", 0.25}, {"copies", 0.02},
	{"files", 0.25}, {"decisions", 0.25},
}

// costs has a figure for each column.
type costs [costColumns]float64

const (
	notMeasured = -1  // placeholder in costs
	omitted     = "-" // placeholder in costsFile
)

// costRow is one measured line of the table.
type costRow struct {
	Name  string
	Costs costs
}

// TestCosts measures each section of the table in a process of its own. With -rewrite, it replaces the figures that are
// outside their tolerance, so that the diff shows only real changes.
func TestCosts(t *testing.T) {
	sections := costSections()
	table, texts := readCosts(t), make([]string, len(sections))
	var runs errgroup.Group
	runs.SetLimit(*workers)
	for i, section := range sections {
		texts[i] = table.sections[section.name]
		runs.Go(func() error {
			t.Run(section.name, func(t *testing.T) {
				updated := section.update(t, texts[i])
				if !golden.Rewriting() {
					assert.Equal(t, texts[i], updated, "if the new costs are intended, run make costs, and commit the file")
				}
				texts[i] = updated
			})
			return nil
		})
	}
	require.NoError(t, runs.Wait())
	if !t.Failed() {
		golden.Compare(t, costsFile, table.head+sectionMark+strings.Join(texts, sectionMark))
	}
}

// update measures a section, and returns its new text. The order of goroutines varies, so a figure changes only if the
// median of three runs confirms it.
func (s costSection) update(t *testing.T, recorded string) string {
	measure := func() []costRow {
		o, err := simulate(t, 1, s.run)
		require.NoError(t, err)
		require.Empty(t, o.Violations, o.dir)
		t.Logf("%.0f simulated s, %.1f s of CPU time", o.Simulated.Seconds(), o.cpu.Seconds())
		return o.Costs
	}
	rows := measure()
	text := func() string {
		return fmt.Sprintf("%s: %s\n\n%s", s.name, s.title, formatCosts(rows, parseCosts(recorded)))
	}
	if recorded == "" || text() == recorded {
		return text()
	}
	second, third := measure(), measure()
	for i := range rows {
		for column, first := range &rows[i].Costs {
			all := []float64{first, second[i].Costs[column], third[i].Costs[column]}
			old := parseCosts(recorded)[rows[i].Name]
			if len(old) > column && !costsAgree(old[column], formatCost(first), columns[column].tolerance) {
				t.Logf("%s, %s: %s is recorded, and three runs have %.4g", rows[i].Name, columns[column].name,
					old[column], all)
			}
			rows[i].Costs[column] = stats.Median(all)
		}
	}
	return text()
}

const sectionMark = "\n== "

// costTable is the text of costsFile.
type costTable struct {
	head     string
	sections map[string]string
}

func readCosts(t *testing.T) costTable {
	text, err := os.ReadFile(costsFile)
	require.NoError(t, err)
	parts := strings.Split(string(text), sectionMark)
	table := costTable{parts[0], map[string]string{}}
	for _, part := range parts[1:] {
		name, _, _ := strings.Cut(part, ":")
		table.sections[name] = part
	}
	return table
}

// parseCosts returns the cells of a section by the names of their rows.
func parseCosts(section string) map[string][]string {
	rows := map[string][]string{}
	for line := range strings.Lines(section) {
		if fields := strings.Fields(line); len(fields) > costColumns {
			first := len(fields) - costColumns
			rows[strings.Join(fields[:first], " ")] = fields[first:]
		}
	}
	return rows
}

// formatCosts returns the lines of a section. It keeps each recorded cell that agrees with the measurement.
func formatCosts(rows []costRow, recorded map[string][]string) string {
	var text strings.Builder
	line := func(name string, cell func(column int) string) {
		fmt.Fprintf(&text, "%-44s", name)
		for column, width := range [costColumns]int{5, 5, 6, 8, 9, 6, 9, 9, 10, 6, 5, 9} {
			fmt.Fprintf(&text, " %*s", width, cell(column))
		}
		text.WriteByte('\n')
	}
	line("", func(column int) string { return columns[column].name })
	for i := range rows {
		row := &rows[i]
		line(row.Name, func(column int) string {
			cell := formatCost(row.Costs[column])
			if old := recorded[row.Name]; len(old) > column && costsAgree(old[column], cell, columns[column].tolerance) {
				return old[column]
			}
			return cell
		})
	}
	return text.String()
}

// formatCost rounds to three digits, and to at most two decimals.
func formatCost(value float64) string {
	if value == notMeasured {
		return omitted
	}
	rounded := need(strconv.ParseFloat(strconv.FormatFloat(math.Round(100*value)/100, 'g', 3, 64), 64))
	return strconv.FormatFloat(rounded, 'f', -1, 64)
}

// costsAgree also refuses a cost that has fallen, because it could otherwise rise again unnoticed.
func costsAgree(recorded, measured string, tolerance float64) bool {
	figure, isBound := strings.CutPrefix(recorded, "<")
	want, err := strconv.ParseFloat(figure, 64)
	if err != nil {
		return recorded == omitted
	}
	got, err := strconv.ParseFloat(measured, 64)
	if isBound {
		return err == nil && got < want
	}
	return err == nil && math.Abs(got-want) <= tolerance*want
}

func TestToleranceOfCosts(t *testing.T) {
	recorded := map[string][]string{"a row": strings.Fields("2 1 100 100 100 - 0 ? 7 500 - -")}
	measured := []costRow{{"a row", costs{2.5, 1, 124, 126, 80, 5, 1, 123456, notMeasured, 512}}}
	assert.Equal(t, strings.Fields("2.5 1 100 126 80 - 1 123000 - 512 - -"),
		parseCosts(formatCosts(measured, recorded))["a row"])
	assert.True(t, costsAgree("<100", "40", 0.25))
	assert.False(t, costsAgree("<100", "101", 0.25))
}

// The manual's table has a row's name in its first cell, and then its round trips and syncs.
func TestManualHasTheRecordedCosts(t *testing.T) {
	page, err := os.ReadFile("../../../docs/benchmarks.md")
	require.NoError(t, err)
	_, table, found := strings.Cut(string(page), "| request | round trips | syncs |\n|---|---|---|\n")
	require.True(t, found)
	table, _, _ = strings.Cut(table, "\n\n")
	recorded := parseCosts(readCosts(t).sections["requests"])
	for line := range strings.Lines(strings.ReplaceAll(table, "`", "")) {
		cells := strings.Split(strings.Trim(line, "| \n"), " | ")
		for name := range strings.SplitSeq(cells[0], "; ") {
			require.Contains(t, recorded, name)
			assert.True(t, slices.Equal(recorded[name][:2], cells[1:]), "%s: %s has %v", name, costsFile, recorded[name][:2])
		}
	}
}
