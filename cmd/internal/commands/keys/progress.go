package keys

import (
	"fmt"
	"io"
	"time"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/internal/wording"
)

// keyProgress shows on standard error how far work on many keys has come.
type keyProgress struct {
	cli.Progress
	label        string // begins each line
	keysOnly     bool   // the bytes are not known
	totalBytes   int64  // 0: not known
	skippedBytes int64  // the part of totalBytes that an earlier run has done
	startTime    time.Time
	keys         uint64
	bytes        int64
}

func newKeyProgress(w io.Writer, total int64) *keyProgress {
	return &keyProgress{Progress: cli.NewProgress(w), totalBytes: total, startTime: time.Now()}
}

// add counts keys and bytes.
func (t *keyProgress) add(keys uint64, bytes int64) {
	t.keys += keys
	t.bytes += bytes
	now := time.Now()
	t.Report(now, func() string { return t.text(now) })
}

func (t *keyProgress) text(now time.Time) string {
	seconds := max(now.Sub(t.startTime).Seconds(), 0.001)
	keys := wording.Plural(t.keys, "key")
	if t.keysOnly {
		return t.label + fmt.Sprintf("%s, %.0f keys/s", keys, float64(t.keys)/seconds)
	}
	text := fmt.Sprintf("%s, %s, %.0f keys/s", keys, output.Size(uint64(t.bytes)), float64(t.keys)/seconds)
	if t.totalBytes > 0 && t.bytes > t.skippedBytes {
		share := float64(t.bytes) / float64(t.totalBytes)
		left := time.Duration(float64(t.totalBytes-t.bytes) / float64(t.bytes-t.skippedBytes) * seconds * float64(time.Second))
		text = fmt.Sprintf("%3.0f%%  %s, %s left", min(share, 1)*100, text, output.Duration(max(left, 0)))
	}
	return t.label + text
}

// finish shows the result, unless the work has failed.
func (t *keyProgress) finish(err error) {
	if err != nil {
		t.Erase()
		return
	}
	t.totalBytes = 0
	t.Println(t.text(time.Now()))
}
