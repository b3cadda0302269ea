package main

import (
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
)

// helpWidth is the width of the help in columns: that of the narrowest terminals in use.
const helpWidth = 80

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

// fold breaks paragraphs into lines of at most width characters. Lines that begin with a space stay as they are.
func fold(text string, width int) string {
	var out, words []string
	flush := func() {
		line := ""
		for _, w := range words {
			switch {
			case line == "":
				line = w
			case utf8.RuneCountInString(line)+1+utf8.RuneCountInString(w) > width:
				out, line = append(out, line), w
			default:
				line += " " + w
			}
		}
		if line != "" {
			out = append(out, line)
		}
		words = nil
	}
	for line := range strings.SplitSeq(text, "\n") {
		if line == "" || line[0] == ' ' {
			flush()
			out = append(out, line)
			continue
		}
		words = append(words, strings.Fields(line)...)
	}
	flush()
	return strings.Join(out, "\n")
}

// flagError turns an error of the flag parser into a usage error that says what to write instead.
func flagError(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return exit.With(exit.Usage, err)
	}
	if args := cmd.Flags().Args(); len(args) > 0 && takesCommandsOnly(cmd) { // the flag belongs to an unknown command
		return cli.UnknownCommand(cmd, args[0])
	}
	if unknown.GetSpecifiedShortnames() != "" {
		return exit.Usagef("%w; write -- before an argument that begins with a dash, as in %s -- …", err, cmd.CommandPath())
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	similar := config.Similar(unknown.GetSpecifiedName(), names)
	for i, name := range similar {
		similar[i] = "--" + name
	}
	return exit.Usagef("%w%s", err, config.DidYouMean(similar))
}

// takesCommandsOnly reports whether an argument of cmd can only be the name of a subcommand.
func takesCommandsOnly(cmd *cobra.Command) bool {
	return cmd.HasAvailableSubCommands() && cmd.ValidateArgs([]string{""}) != nil
}
