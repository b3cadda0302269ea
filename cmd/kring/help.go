package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/output"
)

// wrapHelp folds the help of cmd and its subcommands to output.Width.
func wrapHelp(cmd *cobra.Command) {
	cmd.Long = output.Wrap(cmd.Long, output.Width)
	for _, sub := range cmd.Commands() {
		wrapHelp(sub)
	}
}

// wrappedUsage returns cobra's usage template with the flags wrapped at output.Width.
func wrappedUsage(cmd *cobra.Command) string {
	return strings.ReplaceAll(cmd.UsageTemplate(), ".FlagUsages", ".FlagUsagesWrapped 80")
}
