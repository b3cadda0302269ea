package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/output"
)

// Times between two reports of progress.
const (
	RedrawInterval = 500 * time.Millisecond // used on a terminal
	LineInterval   = 5 * time.Second        // used elsewhere
)

// Progress shows how far work has come: as one line that changes on a terminal, otherwise as lines from time to time.
type Progress struct {
	w          io.Writer
	isTerminal bool
	lastReport time.Time
}

// NewProgress returns a progress that writes to w.
func NewProgress(w io.Writer) Progress {
	return Progress{w: w, isTerminal: IsTerminal(w), lastReport: time.Now()}
}

// Report calls text and shows its result, if a report is due.
func (p *Progress) Report(now time.Time, text func() string) {
	switch waited := now.Sub(p.lastReport); {
	case p.isTerminal && waited >= RedrawInterval:
		fmt.Fprint(p.w, "\r\x1b[K"+text())
	case waited >= LineInterval:
		fmt.Fprintln(p.w, text())
	default:
		return
	}
	p.lastReport = now
}

// Erase removes the line from a terminal.
func (p *Progress) Erase() {
	if p.isTerminal {
		fmt.Fprint(p.w, "\r\x1b[K")
	}
}

// Println replaces the line with one that stays.
func (p *Progress) Println(text string) {
	p.Erase()
	fmt.Fprintln(p.w, text)
}

// WaitCondition checks once whether the awaited state is reached. If not, missing says what is missing.
type WaitCondition = func(ctx context.Context) (ok bool, missing string, err error)

// waitMessageInterval is the shortest time between two lines, so that numbers that change at every check do not fill the screen.
const waitMessageInterval = time.Second

// WithWaitMessages returns a check that calls condition and prints what is missing when that changes.
func WithWaitMessages(w io.Writer, condition WaitCondition) WaitCondition {
	var lastText string
	var at time.Time
	return func(ctx context.Context) (bool, string, error) {
		ok, missing, err := condition(ctx)
		text := missing
		if err != nil {
			text = strings.ReplaceAll(err.Error(), "\n", "; ") // joined errors have a line each
		}
		if !ok && text != lastText && ctx.Err() == nil && (lastText == "" || time.Since(at) >= waitMessageInterval) {
			lastText, at = text, time.Now()
			fmt.Fprintf(w, "waiting: %s\n", output.Printable(text))
		}
		return ok, missing, err
	}
}
