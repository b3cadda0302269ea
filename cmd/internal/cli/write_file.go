package cli

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"regexp"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/durable"
)

// openFilePattern matches the paths of files that the process has open. The shell may have opened them to append.
var openFilePattern = regexp.MustCompile(`^/(dev|proc/[^/]+)/fd/|^/dev/std(out|err)$`)

// WriteFile writes to stdout if path is "" or "-", replaces a regular file once the new one is complete, and writes into
// anything else, such as a pipe or a device. Only its owner can read a new file.
func WriteFile(ctx context.Context, path string, stdout io.Writer, write func(io.Writer) error) error {
	if path != "" && path != "-" && path != "/dev/stdout" {
		info, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) {
			return durable.ReplaceFile(path, 0o600, write)
		}
		if err != nil {
			return err
		}
		if info.Mode().IsRegular() && !openFilePattern.MatchString(path) {
			return durable.ReplaceFile(path, 0o600, write)
		}
	}
	return PrintInterruptibly(ctx, func() error {
		if path == "" || path == "-" || path == "/dev/stdout" {
			return write(stdout)
		}
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0) // a named pipe may never open
		if err != nil {
			return err
		}
		return errors.Join(write(f), f.Close())
	})
}

// PrintInterruptibly runs do, which writes to standard output. If its reader, such as less, has paused, writing blocks, and an
// interruption ends the command all the same.
func PrintInterruptibly(ctx context.Context, do func() error) error {
	_, err := RunInterruptibly(ctx, func() (none struct{}, err error) { return none, do() })
	return err
}

// RunInterruptibly returns the result of do, or exit.ErrInterrupted if ctx ends first. Opening a named pipe, and writing to a program
// that does not read, may take forever. The end of the process then ends do.
func RunInterruptibly[T any](ctx context.Context, do func() (T, error)) (T, error) {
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
