package experiment

import (
	"fmt"
	"math"
	"strings"

	"github.com/kringdb/kring/bench/report"
	"github.com/kringdb/kring/internal/table"
)

// SummaryPlace is the place for the summary of a comparison in a page.
const SummaryPlace Place = "kring-measure compare --summary"

// summaryRows are the steps of the summary.
var summaryRows = []struct{ title, step string }{
	{"writes", Put64},
	{"reads", Get64},
	{"listings of a prefix with ten keys", prefix64},
	{"transfers between two keys", Transfer64},
	{"writes of 16 KiB", Put16K},
}

// summaryColumns are the systems of the summary. Those with the same kind of client stand together.
var summaryColumns = []struct{ title, system string }{
	{"Kring, REST", KringREST}, {"etcd, REST", EtcdREST}, {"Consul, REST", Consul},
	{"Kring, Go client", Kring}, {"etcd, Go client", Etcd},
}

// Summary returns a Markdown table with the main throughputs, and the conditions of the run. A step that was not
// measured, or in which an operation failed, has no figure.
func (r *Compare) Summary() string {
	t := table.Table{Header: []string{"64 callers"}}
	for _, c := range summaryColumns {
		t.Header = append(t.Header, c.title)
	}
	for _, s := range summaryRows {
		row := []string{s.title}
		for _, c := range summaryColumns {
			row = append(row, r.medianThroughputText(c.system, s.step))
		}
		t.Rows = append(t.Rows, row)
	}
	return fmt.Sprintf("%s\n%s of %g s on %s, with %d cores (%s) for all servers and clients. "+
		"Values have %d bytes, except in the last row.\n",
		t.Markdown(), roundsText(r.Rounds), r.Duration, r.Started.Format("2006-01-02"),
		r.Machine.Cores, strings.TrimSpace(r.Machine.CPU), r.ValueSize)
}

// medianThroughputText returns a median throughput with two significant digits. Runs differ by more than a third digit
// could show.
func (r *Compare) medianThroughputText(system, step string) string {
	m := r.findSystem(system)
	if m == nil || m.findStep(step) == nil {
		return "-"
	}
	rounds := m.findStep(step).Figures
	median := spreadBy(rounds, func(f *TurnFigures) float64 { return f.Throughput }).Median
	if failed := spreadBy(rounds, func(f *TurnFigures) float64 { return float64(f.Failed) }); failed.Highest > 0 || median <= 0 {
		return "-"
	}
	unit := math.Pow(10, math.Floor(math.Log10(median))-1)
	return report.PerSecond.Text(math.Round(median/unit) * unit)
}
