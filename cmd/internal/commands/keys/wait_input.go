package keys

import (
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/kringdb/kring/cmd/internal/cli"
)

// quietFor is how long a command waits for standard input before it says that it reads from there.
const quietFor = time.Second

// waitingInput is standard input. Until something arrives, a message explains why the command does nothing.
type waitingInput struct {
	io.Reader
	stop func()
}

// sayWaiting returns stdin. If nothing arrives there, it says on stderr what the command reads: at once on a terminal,
// otherwise after quietFor.
func sayWaiting(stdin io.Reader, stderr io.Writer, what string) io.Reader {
	patience := quietFor
	if cli.IsTerminal(stdin) {
		patience = 0
	}
	told := make(chan struct{})
	explain := time.AfterFunc(patience, func() {
		defer close(told)
		fmt.Fprintf(stderr, "kring: reading %s from standard input, until its end (Ctrl-D)\n", what)
	})
	return &waitingInput{Reader: stdin, stop: sync.OnceFunc(func() {
		if !explain.Stop() {
			<-told
		}
	})}
}

// Read implements io.Reader.
func (w *waitingInput) Read(p []byte) (int, error) {
	n, err := w.Reader.Read(p)
	w.stop()
	return n, err
}
