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
	label      string // begins each line
	keysOnly   bool   // the bytes are not known
	totalBytes int64  // 0: not known
	startTime  time.Time
	keys       int64
	bytes      int64
}

func newKeyProgress(w io.Writer, total int64) *keyProgress {
	return &keyProgress{Progress: cli.NewProgress(w), totalBytes: total, startTime: time.Now()}
}

// add counts keys and bytes.
func (p *keyProgress) add(keys, bytes int64) {
	p.keys += keys
	p.bytes += bytes
	now := time.Now()
	p.Report(now, func() string { return p.text(now) })
}

func (p *keyProgress) text(now time.Time) string {
	seconds := max(now.Sub(p.startTime).Seconds(), 0.001)
	keys := wording.Plural(p.keys, "key")
	if p.keysOnly {
		return p.label + fmt.Sprintf("%s, %.0f keys/s", keys, float64(p.keys)/seconds)
	}
	text := fmt.Sprintf("%s, %s, %.0f keys/s", keys, output.Size(uint64(p.bytes)), float64(p.keys)/seconds)
	if p.totalBytes > 0 && p.bytes > 0 {
		share := float64(p.bytes) / float64(p.totalBytes)
		left := time.Duration(float64(p.totalBytes-p.bytes) / float64(p.bytes) * seconds * float64(time.Second))
		text = fmt.Sprintf("%3.0f%%  %s, %s left", min(share, 1)*100, text, output.Duration(max(left, 0)))
	}
	return p.label + text
}

// finish shows the result, unless the work has failed.
func (p *keyProgress) finish(err error) {
	if err != nil {
		p.Erase()
		return
	}
	p.totalBytes = 0
	p.Println(p.text(time.Now()))
}
