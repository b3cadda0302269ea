package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kringdb/kring/cmd/internal/exit"
)

// withScratchDir creates a directory for servers' data in parent, which must be on a disk. It calls do with the
// directory and then removes it. If do fails and leaves files there, such as logs, the directory stays and the error
// names it.
func withScratchDir(ctx context.Context, parent, name string, do func(dir string) error) error {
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

// outputFlagNames are the flags that select where figures go. They do not affect the figures, and their paths are
// valid on one machine only.
var outputFlagNames = []string{"dir", "html", "json", "markdown", "quiet"}

// reproducibleCommandLine returns the command with the given flags that affect the figures. A page shows it, so that
// readers can repeat the measurement.
func reproducibleCommandLine(cmd *cobra.Command) string {
	var b strings.Builder
	b.WriteString(cmd.CommandPath())
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if slices.Contains(outputFlagNames, flag.Name) {
			return
		}
		fmt.Fprintf(&b, " --%s", flag.Name)
		if flag.Value.Type() != "bool" {
			fmt.Fprintf(&b, " %s", strings.Trim(flag.Value.String(), "[]"))
		}
	})
	return b.String()
}
