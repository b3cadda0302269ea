package main

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"regexp"

	"github.com/kringdb/kring/cmd/internal/output"
)

// openFile matches the paths of files that the process has open. The shell may have opened them to append.
var openFile = regexp.MustCompile(`^/(dev|proc/[^/]+)/fd/|^/dev/std(out|err)$`)

// writeFile writes to stdout if path is "" or "-", replaces a regular file once the new one is complete, and writes into
// anything else, such as a pipe or a device.
func writeFile(ctx context.Context, path string, stdout io.Writer, write func(io.Writer) error) error {
	if path != "" && path != "-" && path != "/dev/stdout" {
		info, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) {
			return output.ReplaceFile(path, 0o644, write)
		}
		if err != nil {
			return err
		}
		if info.Mode().IsRegular() && !openFile.MatchString(path) {
			return output.ReplaceFile(path, info.Mode().Perm(), write)
		}
	}
	return printing(ctx, func() error {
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
