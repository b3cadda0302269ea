package main

import (
	"fmt"
	"io"
	"time"

	"github.com/kringdb/kring/cmd/internal/output"
)

// tally shows on standard error how far work on many keys has come: as one line that changes on a terminal, otherwise
// as lines from time to time.
type tally struct {
	w        io.Writer
	terminal bool
	label    string // begins each line
	keysOnly bool   // the bytes are not known
	total    int64  // bytes; 0: not known
	skipped  int64  // of total, by an earlier run
	began    time.Time
	told     time.Time
	keys     uint64
	bytes    int64
}

func newTally(w io.Writer, total int64) *tally {
	now := time.Now()
	return &tally{w: w, terminal: isTerminal(w), total: total, began: now, told: now}
}

// add counts keys and bytes.
func (t *tally) add(keys uint64, bytes int64) {
	t.keys += keys
	t.bytes += bytes
	every := tellBarEach
	if t.terminal {
		every = waitEvery
	}
	now := time.Now()
	if now.Sub(t.told) < every {
		return
	}
	t.told = now
	if t.terminal {
		fmt.Fprint(t.w, "\r\x1b[K"+t.text(now))
		return
	}
	fmt.Fprintln(t.w, t.text(now))
}

func (t *tally) text(now time.Time) string {
	seconds := max(now.Sub(t.began).Seconds(), 0.001)
	if t.keysOnly {
		return t.label + fmt.Sprintf("%d keys, %.0f keys/s", t.keys, float64(t.keys)/seconds)
	}
	text := fmt.Sprintf("%d keys, %s, %.0f keys/s", t.keys, output.Size(uint64(t.bytes)), float64(t.keys)/seconds)
	if t.total > 0 && t.bytes > t.skipped {
		share := float64(t.bytes) / float64(t.total)
		left := time.Duration(float64(t.total-t.bytes) / float64(t.bytes-t.skipped) * seconds * float64(time.Second))
		text = fmt.Sprintf("%3.0f%%  %s, %s left", min(share, 1)*100, text, output.Span(max(left, 0)))
	}
	return t.label + text
}

// erase removes the line from a terminal.
func (t *tally) erase() {
	if t.terminal {
		fmt.Fprint(t.w, "\r\x1b[K")
	}
}

// end shows the result, unless the work has failed.
func (t *tally) end(err error) {
	t.erase()
	if err == nil {
		t.total = 0
		fmt.Fprintln(t.w, t.text(time.Now()))
	}
}
