package main

import (
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/kringdb/kring/cmd/internal/cli"
)

// newManual returns a hidden command, with which distribution packages are built.
func newManual() *cobra.Command {
	return &cobra.Command{
		Use:     "manual DIRECTORY",
		Short:   "Write the manual pages of all commands",
		Example: "  kring manual /usr/local/share/man/man1",
		Hidden:  true,
		Args:    cli.RangeArgs(1, 1, "a directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil { //nolint:gosec // everyone reads manual pages
				return err
			}
			header := &doc.GenManHeader{Title: "KRING", Section: "1", Source: "Kring " + versionName(), Manual: "Kring"}
			return doc.GenManTree(cmd.Root(), header, args[0])
		},
	}
}
