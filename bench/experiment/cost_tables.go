package experiment

import (
	"fmt"
	"io"

	"github.com/kringdb/kring/internal/table"
)

// CostPlace is the place for the cost tables in a page.
const CostPlace Place = "kring-measure cost"

// WriteMarkdown writes the tables for a page. command is the command that measured them.
func (c *Cost) WriteMarkdown(w io.Writer, command string) error {
	heading := fmt.Sprintf("%s Each row is a cluster of its own with a coordinator and a gateway, and three synced copies; the Go client, one for all "+
		"callers; %g s a step.", describeEnvironment(c.Started, c.Elapsed, c.Machine, c.Versions), c.Duration.Seconds())
	for _, warning := range c.warnings() {
		heading += " " + warning
	}
	return writeMarkdown(w, heading, command, c.tables())
}

// WriteText writes the same tables for a terminal.
func (c *Cost) WriteText(w io.Writer) error { return writeText(w, c.tables()) }

func (c *Cost) tables() (all []table.Table) {
	for _, axis := range costAxes() {
		t := table.Table{Title: "Cost against " + axis.description, Header: []string{
			"nodes", "value, bytes", "keys", "", "loop", "operations/s", "p99 ms", "nodes' CPU µs an operation", "all servers' CPU µs", "generator's CPU µs",
			"nodes' memory, MiB", "write amplification", "failed or not served",
		}}
		for _, p := range c.pointsOnAxis(axis.name) {
			for i := range p.Steps {
				t.Rows = append(t.Rows, p.row(&p.Steps[i]))
			}
		}
		if len(t.Rows) > 0 {
			all = append(all, t)
		}
	}
	return all
}

// row returns the table row of one step. CPU seconds for one million operations equal microseconds for one operation.
func (p *CostPoint) row(s *CostStep) []string {
	f := &s.Figures
	return []string{
		fmt.Sprint(p.Nodes), fmt.Sprint(p.ValueSize), fmt.Sprint(p.Keys), s.Workload, s.loopText(), formatOrDash(0, f.Throughput), formatOrDash(2, f.P99/1e3),
		formatOrDash(1, f.CPU[Node]), formatOrDash(1, f.serverCPU()), formatOrDash(1, f.CPU[Generator]), formatOrDash(0, float64(f.Memory[Node])/(1<<20)), formatOrDash(1, f.Disk),
		fmt.Sprint(f.Failed + f.Unserved),
	}
}

// formatOrDash formats a figure. A 0 was not measured, for example because no operation ended in time. It is shown as
// "-", so that it does not look like zero cost.
func formatOrDash(digits int, v float64) string {
	if v == 0 {
		return "-"
	}
	return fmt.Sprintf("%.*f", digits, v)
}
