package main

import (
	"strings"

	"github.com/spf13/cobra"
)

// fitHelp folds the help of cmd and its subcommands to helpWidth.
func fitHelp(cmd *cobra.Command) {
	cmd.Long = fold(cmd.Long, helpWidth)
	for _, sub := range cmd.Commands() {
		fitHelp(sub)
	}
}

// wrappedUsage returns cobra's usage template with the flags wrapped at helpWidth.
func wrappedUsage(cmd *cobra.Command) string {
	return strings.ReplaceAll(cmd.UsageTemplate(), ".FlagUsages", ".FlagUsagesWrapped 80")
}
