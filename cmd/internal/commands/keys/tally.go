package keys

import (
	"fmt"
	"io"
	"time"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/internal/wording"
)

// tally shows on standard error how far work on many keys has come.
type tally struct {
	cli.Progress
	label    string // begins each line
	keysOnly bool   // the bytes are not known
	total    int64  // bytes; 0: not known
	skipped  int64  // of total, by an earlier run
	began    time.Time
	keys     uint64
	bytes    int64
}

func newTally(w io.Writer, total int64) *tally {
	return &tally{Progress: cli.NewProgress(w), total: total, began: time.Now()}
}

// add counts keys and bytes.
func (t *tally) add(keys uint64, bytes int64) {
	t.keys += keys
	t.bytes += bytes
	now := time.Now()
	t.Report(now, func() string { return t.text(now) })
}

func (t *tally) text(now time.Time) string {
	seconds := max(now.Sub(t.began).Seconds(), 0.001)
	keys := wording.Plural(t.keys, "key")
	if t.keysOnly {
		return t.label + fmt.Sprintf("%s, %.0f keys/s", keys, float64(t.keys)/seconds)
	}
	text := fmt.Sprintf("%s, %s, %.0f keys/s", keys, output.Size(uint64(t.bytes)), float64(t.keys)/seconds)
	if t.total > 0 && t.bytes > t.skipped {
		share := float64(t.bytes) / float64(t.total)
		left := time.Duration(float64(t.total-t.bytes) / float64(t.bytes-t.skipped) * seconds * float64(time.Second))
		text = fmt.Sprintf("%3.0f%%  %s, %s left", min(share, 1)*100, text, output.Span(max(left, 0)))
	}
	return t.label + text
}

// end shows the result, unless the work has failed.
func (t *tally) end(err error) {
	if err != nil {
		t.Erase()
		return
	}
	t.total = 0
	t.Println(t.text(time.Now()))
}
