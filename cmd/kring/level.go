package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

const levelHelp = `Show the cluster level and the members that hold it back.

The level determines which features of newer releases the members use. A new cluster starts at the newest level that its
first members support. An upgrade does not change it, so older members work beside newer ones, and you can go back. Once
every member runs the new release, run 'kring level raise'. The level never falls: from then on the cluster refuses older
members.`

func newLevel() *cobra.Command {
	cmd := look[api.Cluster]{
		use: "level", short: "Show the cluster level, and raise it after an upgrade", long: levelHelp,
		example:   "  kring level\n  kring level raise",
		arguments: groupArguments, request: document(api.ClusterPath),
		table: func(w io.Writer, c *api.Cluster) error {
			if c.Level == nil {
				_, err := fmt.Fprintln(w, "not known: no leading coordinator answers, or it runs a release without levels")
				return err
			}
			return printLevel(w, c.Level)
		},
	}.command()
	cmd.AddCommand(newRaiseLevel())
	return cmd
}

func newRaiseLevel() *cobra.Command {
	var (
		flags  clientFlags
		format string
		to     uint32
	)
	cmd := &cobra.Command{
		Use: "raise", Short: "Raise the cluster level",
		Long: "Raise the cluster level to the newest that the coordinators support, or to --to. Members of older releases are\n" +
			"refused from then on. While a member does not support the level, the command fails and names it.",
		Example: "  kring level raise", Args: arguments(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := output.Check(format, output.Table, output.JSON); err != nil {
				return exit.With(exit.Usage, err)
			}
			return flags.call(cmd, func(ctx context.Context, c *rest.Client) error {
				l, err := c.RaiseLevel(ctx, to)
				switch {
				case err != nil:
					return err
				case format == output.JSON:
					return output.Write(cmd.OutOrStdout(), l)
				}
				return printLevel(cmd.OutOrStdout(), l)
			})
		},
	}
	flags.register(cmd)
	outputFlag(cmd, &format)
	cmd.Flags().Uint32Var(&to, "to", 0, "the level to raise to; 0: the newest")
	return cmd
}

func printLevel(w io.Writer, l *api.Level) error {
	switch {
	case l.Level >= l.Newest:
		_, err := fmt.Fprintf(w, "level %d, the newest\n", l.Level)
		return err
	case len(l.HeldBack) == 0:
		_, err := fmt.Fprintf(w, "level %d; every member supports %d: kring level raise\n", l.Level, l.Newest)
		return err
	}
	if _, err := fmt.Fprintf(w, "level %d; before it can rise to %d:\n", l.Level, l.Newest); err != nil {
		return err
	}
	for _, reason := range l.HeldBack {
		if _, err := fmt.Fprintf(w, "  %s\n", reason); err != nil {
			return err
		}
	}
	return nil
}
