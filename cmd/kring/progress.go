package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
)

// Times between two reports of progress.
const (
	redrawEvery = 500 * time.Millisecond // on a terminal
	lineEvery   = 5 * time.Second        // elsewhere
)

// progress shows how far work has come: as one line that changes on a terminal, otherwise as lines from time to time.
type progress struct {
	w        io.Writer
	terminal bool
	told     time.Time
}

func newProgress(w io.Writer) progress {
	return progress{w: w, terminal: cli.IsTerminal(w), told: time.Now()}
}

// report calls text and shows its result, if a report is due.
func (p *progress) report(now time.Time, text func() string) {
	switch waited := now.Sub(p.told); {
	case p.terminal && waited >= redrawEvery:
		fmt.Fprint(p.w, "\r\x1b[K"+text())
	case waited >= lineEvery:
		fmt.Fprintln(p.w, text())
	default:
		return
	}
	p.told = now
}

// erase removes the line from a terminal.
func (p *progress) erase() {
	if p.terminal {
		fmt.Fprint(p.w, "\r\x1b[K")
	}
}

// println replaces the line with one that stays.
func (p *progress) println(text string) {
	p.erase()
	fmt.Fprintln(p.w, text)
}

// lookup checks once whether the awaited state is reached. If not, missing says what is missing.
type lookup = func(ctx context.Context) (ok bool, missing string, err error)

// tellEvery is the shortest time between two lines, so that numbers that change at every check do not fill the screen.
const tellEvery = time.Second

// telling returns a lookup that calls look and prints what is missing when that changes.
func telling(w io.Writer, look lookup) lookup {
	var told string
	var at time.Time
	return func(ctx context.Context) (bool, string, error) {
		ok, missing, err := look(ctx)
		text := missing
		if err != nil {
			text = err.Error()
		}
		if !ok && text != told && ctx.Err() == nil && (told == "" || time.Since(at) >= tellEvery) {
			told, at = text, time.Now()
			fmt.Fprintf(w, "waiting: %s\n", output.Printable(text))
		}
		return ok, missing, err
	}
}
