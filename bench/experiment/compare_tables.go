package experiment

import (
	"fmt"
	"io"
	"strings"

	"github.com/kringdb/kring/internal/sheet"
	"github.com/kringdb/kring/internal/table"
)

// WriteMarkdown writes the systems, the figures and the ratios as tables for a page. command is the command that
// measured them.
func (r *Compare) WriteMarkdown(w io.Writer, command string) error {
	return writeMarkdown(w, r.heading(), command, r.tables(), r.notes()...)
}

// WriteText writes the figures and the ratios for a terminal, without the descriptions of the systems.
func (r *Compare) WriteText(w io.Writer) error {
	return writeText(w, r.tables()[1:], r.notes()...)
}

func (r *Compare) heading() string {
	return fmt.Sprintf("%s %d keys, values of %d bytes, %g s a step. %s, with the lowest and highest.",
		describeEnvironment(r.Started, r.Elapsed, r.Machine, r.Versions), r.Keys, r.ValueSize, r.Duration, roundsText(r.Rounds))
}

func (r *Compare) tables() []table.Table {
	systems := table.Table{Header: []string{"system", "what", "copies", "with the write, and synced, when it is acknowledged", "sync", "reads", "client"}}
	figures := table.Table{Header: []string{"system", "step", "operations/s", "p50 ms", "p99 ms", "servers' CPU s a million", "write amplification, all rounds"}}
	for _, m := range r.Systems {
		g := m.Guarantee
		systems.Rows = append(systems.Rows, []string{
			m.Name, strings.TrimSpace(m.Title+" "+m.Version) + ": " + m.Servers, fmt.Sprint(g.Copies), fmt.Sprintf("%d, %d", g.Acknowledged, g.Synced),
			g.Sync, string(g.Reads), m.Client,
		})
		for _, s := range m.Steps {
			step := s.Name
			if s.Rate > 0 {
				step += fmt.Sprintf(" (%.0f/s)", s.Rate)
			}
			if strings.HasPrefix(s.Name, Watch) {
				step += ", in events"
			}
			figures.Rows = append(figures.Rows, []string{
				m.Name, step, spreadBy(s.Figures, func(f *TurnFigures) float64 { return f.Throughput }).Text(0),
				spreadBy(s.Figures, func(f *TurnFigures) float64 { return f.P50 / 1e3 }).Text(2),
				spreadBy(s.Figures, func(f *TurnFigures) float64 { return f.P99 / 1e3 }).Text(2),
				spreadBy(s.Figures, func(f *TurnFigures) float64 { return f.CPU }).Text(0),
				writeAmplificationText(s.Figures),
			})
		}
	}
	ratios := table.Table{Header: []string{"", "of", "against", "figure", "ratio", "goal", "met"}}
	for _, c := range r.Comparisons {
		ratios.Rows = append(ratios.Rows, []string{c.Title, c.Of, c.Against, string(c.Figure), c.ratioText(r.notes()), c.Goal, c.metText()})
	}
	if progress := r.progressTable(); len(progress.Rows) > 0 {
		return []table.Table{systems, figures, ratios, progress}
	}
	return []table.Table{systems, figures, ratios}
}

// writeAmplificationText returns the disk bytes of all rounds for each of their user bytes, or "-" if none are known.
// Stores write in bursts that one round may or may not contain: three nodes of Kring fill their next log files with 48
// MiB of zeros at once. The ratio of a slow round would charge such a burst to its few operations, and a median would
// omit it.
func writeAmplificationText(rounds []TurnFigures) string {
	var disk, user float64
	for _, f := range rounds {
		if f.Disk > 0 { // the rounds are equally long, so their user bytes follow their throughput
			disk, user = disk+f.Disk*f.Throughput, user+f.Throughput
		}
	}
	if user == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f", disk/user)
}

// ratioText returns the ratio. If the guarantees differ, it adds the number of the note that lists the differences.
func (c *Comparison) ratioText(notes []string) string {
	if c.Ratio == nil {
		return "none: " + c.Refused
	}
	text := c.Ratio.Text(2)
	if note := c.guaranteeNote(); note != "" {
		for i := range notes {
			if notes[i] == note {
				return fmt.Sprintf("%s, unequal: note %d", text, i+1)
			}
		}
		return text + ", unequal: " + note
	}
	return text
}

func (c *Comparison) metText() string {
	if c.Ratio == nil || c.Goal == "-" {
		return "-"
	}
	return sheet.MetCell(c.Met)
}

// guaranteeNote describes the differences between the guarantees, or returns "" if there are none.
func (c *Comparison) guaranteeNote() string {
	if len(c.Unequal) == 0 {
		return ""
	}
	return "Unequal guarantees: " + strings.Join(c.Unequal, "; ") + "."
}

// notes returns the notes of all comparisons, each one once.
func (r *Compare) notes() (all []string) {
	seen := map[string]bool{}
	for i := range r.Comparisons {
		if note := r.Comparisons[i].guaranteeNote(); note != "" && !seen[note] {
			seen[note] = true
			all = append(all, note)
		}
	}
	return all
}

// ComparePlace is the place for the tables in a page.
const ComparePlace Place = "kring-measure compare"
