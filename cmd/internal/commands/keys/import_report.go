package keys

import (
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
)

// importReport is the output of an import. The goroutines that read and that store share it.
type importReport struct {
	mu             sync.Mutex
	stdout, stderr io.Writer
}

// eraseProgress removes a line of progress from a terminal.
func (r *importReport) eraseProgress() { newKeyProgress(r.stderr, 0).Erase() }

// printNotice writes a line to standard error.
func (r *importReport) printNotice(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.eraseProgress()
	fmt.Fprintln(r.stderr, output.Escape(text))
}

// printLine writes a line, which has its end, to standard output.
func (r *importReport) printLine(line []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	text := string(line)
	if cli.IsTerminal(r.stdout) {
		r.eraseProgress()
		text = output.Escape(strings.TrimSuffix(text, "\n")) + "\n"
	}
	_, err := io.WriteString(r.stdout, text)
	return err
}

// importMeter implements importer.Meter.
type importMeter struct {
	*keyProgress
	report *importReport
}

func (r *importReport) newMeter(name string, size int64) importMeter {
	t := newKeyProgress(r.stderr, size)
	if name != "" {
		t.label, t.keysOnly = name+": ", true
	}
	return importMeter{t, r}
}

func (m importMeter) Add(keys uint64, bytes int64) {
	m.report.mu.Lock()
	defer m.report.mu.Unlock()
	m.add(int64(keys), bytes)
}

func (m importMeter) End(err error) {
	m.report.mu.Lock()
	defer m.report.mu.Unlock()
	m.finish(err)
}
