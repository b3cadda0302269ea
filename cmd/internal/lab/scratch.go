package lab

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/kringdb/kring/cmd/internal/exit"
)

// WithScratchDir creates a directory for servers' data in parent, which must be on a disk. It calls do with the
// directory and then removes it. If do fails and leaves files there, such as logs, the directory stays and the error
// names it.
func WithScratchDir(ctx context.Context, parent, name string, do func(dir string) error) error {
	dir, err := os.MkdirTemp(parent, name)
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	if err := checkOnDisk(dir); err != nil {
		return errors.Join(exit.With(exit.Usage, err), os.Remove(dir))
	}
	if err := do(dir); err != nil {
		return errors.Join(err, cleanScratchAfterFailure(ctx, dir))
	}
	return os.RemoveAll(dir)
}

// cleanScratchAfterFailure handles the directory after do has failed. If the reason was an interruption, it removes
// the directory.
func cleanScratchAfterFailure(ctx context.Context, dir string) error {
	if ctx.Err() != nil {
		return os.RemoveAll(dir)
	}
	left, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	if len(left) == 0 {
		return os.Remove(dir)
	}
	return fmt.Errorf("the servers' logs are in %s", dir)
}
