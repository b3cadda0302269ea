package experiment

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/table"
)

// StandardPlace is the place for the tables of the standard set in a page.
const StandardPlace Place = "kring-measure standard"

// WriteMarkdown writes the tables for a page. command is the command that measured them.
func (r *Standard) WriteMarkdown(w io.Writer, command string) error {
	heading := fmt.Sprintf("%s Three nodes, a coordinator, a gateway and the load generator, all on this machine; three synced copies. %d keys, values of "+
		"%d bytes, %g s a step. %s, with the lowest and highest.",
		describeEnvironment(r.Started, r.Elapsed, r.Machine, r.Versions), r.Keys, r.ValueSize, r.Duration.Seconds(), roundsText(r.Rounds))
	var limited []string
	for _, s := range r.Steps {
		if slices.ContainsFunc(s.Figures, func(f Figures) bool { return f.Bottleneck }) {
			limited = append(limited, s.Name)
		}
	}
	if len(limited) > 0 {
		heading += " The generator was the bottleneck, in a round or more, of: " + strings.Join(limited, ", ") + "."
	}
	return writeMarkdown(w, heading, command, r.tables())
}

// WriteText writes the same tables for a terminal.
func (r *Standard) WriteText(w io.Writer) error { return writeText(w, r.tables()) }

func (r *Standard) tables() []table.Table {
	speed := table.Table{Title: "Speed", Header: []string{
		"", "client", "callers", "operations/s", "p50 ms", "p99 ms", "p99.9 ms", "failed", "not served in time",
	}}
	cost := table.Table{Title: "CPU seconds for a million operations, and bytes written to disk for each byte of keys and values", Header: []string{
		"", "client", "callers", "nodes", "coordinator", "gateway", "all servers", "generator", "disk",
	}}
	memory := table.Table{Title: "Peak memory, MiB: all nodes, coordinator, gateway", Header: []string{
		"", "client", "callers", "nodes", "coordinator", "gateway",
	}}
	for _, s := range r.Steps {
		what := s.labelCells()
		speed.Rows = append(speed.Rows, append(what,
			s.spreadText(0, func(f *Figures) float64 { return f.Throughput }), s.spreadText(2, func(f *Figures) float64 { return f.P50 / 1e3 }),
			s.spreadText(2, func(f *Figures) float64 { return f.P99 / 1e3 }), s.spreadText(2, func(f *Figures) float64 { return f.P999 / 1e3 }),
			s.sumText(func(f *Figures) uint64 { return f.Failed }), s.sumText(func(f *Figures) uint64 { return f.Unserved }),
		))
		role := func(role string) string {
			return s.spreadText(1, func(f *Figures) float64 { return f.CPU[role] })
		}
		cost.Rows = append(cost.Rows, append(s.labelCells(), role(Node), role(Coordinator), role(Gateway), s.spreadText(1, (*Figures).serverCPU), role(Generator),
			s.spreadText(1, func(f *Figures) float64 { return f.Disk })))
		resident := func(role string) string {
			return s.spreadText(0, func(f *Figures) float64 { return float64(f.Memory[role]) / (1 << 20) })
		}
		memory.Rows = append(memory.Rows, append(s.labelCells(), resident(Node), resident(Coordinator), resident(Gateway)))
	}
	return []table.Table{speed, r.ratioTable(), cost, memory}
}

// ratioTable returns the table that compares the gateway with the bare handler.
func (r *Standard) ratioTable() table.Table {
	spread := func(digits int, of func(*bench.Round) float64) string {
		return spreadBy(r.REST.Rounds, of).Text(digits)
	}
	return table.Table{
		Title:  "REST GET beside a bare net/http and chi handler, 64 connections each, in turns",
		Header: []string{"gateway, operations/s", "bare handler, operations/s", "ratio"},
		Rows: [][]string{{
			spread(0, func(n *bench.Round) float64 { return n.A }), spread(0, func(n *bench.Round) float64 { return n.B }),
			spread(2, func(n *bench.Round) float64 { return n.Ratio }),
		}},
	}
}

// labelCells returns the first cells of a step's row.
func (s *StandardFigures) labelCells() []string {
	client, loop := "Go", fmt.Sprint(s.Workers)
	if s.REST {
		client = "REST"
	}
	if s.Rate > 0 {
		loop = fmt.Sprintf("open loop, %.0f/s", s.Rate)
	}
	return []string{s.Title, client, loop}
}

func (s *StandardFigures) spreadText(digits int, of func(*Figures) float64) string {
	return spreadBy(s.Figures, of).Text(digits)
}

// sumText adds up a count over all rounds, so that a failure in any round counts.
func (s *StandardFigures) sumText(of func(*Figures) uint64) string {
	n := uint64(0)
	for i := range s.Figures {
		n += of(&s.Figures[i])
	}
	return fmt.Sprint(n)
}
