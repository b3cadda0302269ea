package main

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kringdb/kring/cmd/internal/output"
)

// wrapHelp folds the help of cmd and its subcommands to output.Width.
func wrapHelp(cmd *cobra.Command) {
	cmd.Long = output.Wrap(cmd.Long, output.Width)
	for _, sub := range cmd.Commands() {
		wrapHelp(sub)
	}
}

func init() { cobra.AddTemplateFunc("flagUsages", flagUsages) }

// wrappedUsage returns cobra's usage template, with the flags listed by flagUsages.
func wrappedUsage(cmd *cobra.Command) string {
	return strings.ReplaceAll(cmd.UsageTemplate(), ".FlagUsages", " | flagUsages")
}

// flagUsages lists flags, wrapped at output.Width.
func flagUsages(flags *pflag.FlagSet) string {
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.VisitAll(func(f *pflag.Flag) {
		plain := *f
		if f.Value.Type() == "bool" { // without its method IsBoolFlag, pflag does not print "--help[=true|false]"
			plain.Value = struct{ pflag.Value }{f.Value}
		}
		shown.AddFlag(&plain)
	})
	return shown.FlagUsagesWrapped(output.Width)
}
