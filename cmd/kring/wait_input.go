package main

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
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

// printing runs do, which writes to standard output. If its reader, such as less, has paused, writing blocks, and an
// interruption ends the command all the same.
func printing(ctx context.Context, do func() error) error {
	_, err := untilDone(ctx, func() (none struct{}, err error) { return none, do() })
	return err
}

// untilDone returns the result of do, or exit.ErrInterrupted if ctx ends first. Opening a named pipe, and writing to a program
// that does not read, may take forever. The end of the process then ends do.
func untilDone[T any](ctx context.Context, do func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := do()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var none T
		return none, exit.ErrInterrupted
	}
}
