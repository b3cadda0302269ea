package keys

import (
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/kringdb/kring/cmd/internal/cli"
)

// stdinHintDelay is how long a command waits for standard input before it says that it reads from there.
const stdinHintDelay = time.Second

// hintingReader is standard input. Until something arrives, a message explains why the command does nothing.
type hintingReader struct {
	io.Reader
	cancelHint func()
}

// withStdinHint returns stdin. If nothing arrives there, it says on stderr what the command reads: at once on a terminal,
// otherwise after stdinHintDelay.
func withStdinHint(stdin io.Reader, stderr io.Writer, what string) io.Reader {
	delay := stdinHintDelay
	if cli.IsTerminal(stdin) {
		delay = 0
	}
	printed := make(chan struct{})
	explain := time.AfterFunc(delay, func() {
		defer close(printed)
		fmt.Fprintf(stderr, "kring: reading %s from standard input, until its end (Ctrl-D)\n", what)
	})
	return &hintingReader{Reader: stdin, cancelHint: sync.OnceFunc(func() {
		if !explain.Stop() {
			<-printed
		}
	})}
}

// Read implements io.Reader.
func (r *hintingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.cancelHint()
	return n, err
}
