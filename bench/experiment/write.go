package experiment

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/table"
	"github.com/kringdb/kring/internal/wording"
)

// describeEnvironment returns a sentence that says when, on which machine and with which versions the figures were
// measured.
func describeEnvironment(started time.Time, seconds float64, m bench.Machine, v bench.Versions) string {
	revision := v.Revision
	if len(revision) > 12 {
		revision = revision[:12]
	}
	if revision != "" {
		revision = ", revision " + revision
	}
	if v.Modified {
		revision += " with changes"
	}
	minutes := wording.Plural(max(int(math.Round(seconds/60)), 1), "minute")
	return fmt.Sprintf("Taken on %s in %s: %d cores (%s), %.1f GiB of memory, Linux %s, %s%s.",
		started.Format("2006-01-02"), minutes,
		m.Cores, strings.TrimSpace(m.CPU), float64(m.MemoryBytes)/(1<<30), m.Kernel, v.Go, revision)
}

// Place is a part of a page that a command writes. Two lines with the name of the place enclose it.
type Place string

// Begin returns the line before the place.
func (p Place) Begin() string { return "<!-- " + string(p) + ": begin -->" }

// End returns the line after the place.
func (p Place) End() string { return "<!-- " + string(p) + ": end -->" }

// Update replaces the content of the place with text. The page must contain each of the two lines exactly once.
func (p Place) Update(page, text string) (string, error) {
	if !utf8.ValidString(page) || strings.Count(page, p.Begin()) != 1 || strings.Count(page, p.End()) != 1 {
		return "", errors.New("the page must have each of the lines once: " + p.Begin() + " and " + p.End())
	}
	before, rest, _ := strings.Cut(page, p.Begin())
	_, after, found := strings.Cut(rest, p.End())
	if !found {
		return "", errors.New(p.End() + " comes before " + p.Begin())
	}
	return before + p.Begin() + "\n\n" + strings.TrimSpace(text) + "\n\n" + p.End() + after, nil
}

func writeJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	if err := e.Encode(v); err != nil {
		return fmt.Errorf("write the figures: %w", err)
	}
	return nil
}

// writeText writes tables and numbered notes for a terminal.
func writeText(w io.Writer, all []table.Table, notes ...string) error {
	var b strings.Builder
	for _, t := range all {
		b.WriteString("\n" + t.Text())
	}
	_, err := io.WriteString(w, b.String()+numberedList(notes))
	return err
}

// writeMarkdown writes a heading, the command that measured the figures, tables and numbered notes.
func writeMarkdown(w io.Writer, heading, command string, all []table.Table, notes ...string) error {
	parts := []string{heading + "\n", "```\n" + command + "\n```\n"}
	for _, t := range all {
		parts = append(parts, t.Markdown())
	}
	if len(notes) > 0 {
		parts = append(parts, numberedList(notes))
	}
	_, err := io.WriteString(w, strings.Join(parts, "\n"))
	return err
}

func numberedList(notes []string) (text string) {
	for i, note := range notes {
		text += fmt.Sprintf("%d. %s\n", i+1, note)
	}
	return text
}
