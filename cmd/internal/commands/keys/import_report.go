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
	mu        sync.Mutex
	out, errs io.Writer
}

// erase removes a line of progress from a terminal.
func (r *importReport) erase() { newTally(r.errs, 0).Erase() }

// notice writes a line to standard error.
func (r *importReport) notice(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.erase()
	fmt.Fprintln(r.errs, output.Escape(text))
}

// show writes a line, which has its end, to standard output.
func (r *importReport) show(line []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	text := string(line)
	if cli.IsTerminal(r.out) {
		r.erase()
		text = output.Escape(strings.TrimSuffix(text, "\n")) + "\n"
	}
	_, err := io.WriteString(r.out, text)
	return err
}

// importMeter implements importer.Meter.
type importMeter struct {
	*tally
	report *importReport
}

func (r *importReport) meter(name string, size int64) importMeter {
	t := newTally(r.errs, size)
	if name != "" {
		t.label, t.keysOnly = name+": ", true
	}
	return importMeter{t, r}
}

func (m importMeter) Add(keys uint64, bytes int64) {
	m.report.mu.Lock()
	defer m.report.mu.Unlock()
	m.add(keys, bytes)
}

func (m importMeter) End(err error) {
	m.report.mu.Lock()
	defer m.report.mu.Unlock()
	m.end(err)
}
