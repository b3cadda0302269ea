package operate

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

const levelHelp = `Show the cluster level and the members that hold it back.

The level determines which features of newer releases the members use. A new cluster starts at the newest level that its
first members support. An upgrade keeps the level of the previous release, so its members work beside the new ones, and
you can go back. Once every member runs the new release, run 'kring level raise'. The level never falls: from then on
the cluster refuses older members.`

func newLevel() *cobra.Command {
	cmd := cli.GetCommand[api.Cluster]{
		Use: "level", Short: "Show the cluster level, and raise it after an upgrade", Long: levelHelp,
		Example:   "  kring level\n  kring level raise",
		Arguments: cli.RangeArgs(0, 0, "no arguments"), Request: cli.FixedPath(api.ClusterPath),
		PrintTable: func(w io.Writer, c *api.Cluster) error {
			if c.Level == nil {
				_, err := fmt.Fprintln(w, "not known: no leading coordinator answers, or it runs a release without levels")
				return err
			}
			return printLevel(w, c.Level)
		},
	}.Command()
	cmd.AddCommand(newRaiseLevel())
	return cmd
}

func newRaiseLevel() *cobra.Command {
	var to uint32
	cmd := cli.RequestCommand(&cobra.Command{
		Use: "raise", Short: "Raise the cluster level",
		Long: "Raise the cluster level to the newest that the coordinators support, or to --to. Members of older releases are\n" +
			"refused from then on. While a member does not support the level, the command fails and names it.",
		Example: "  kring level raise", Args: cli.RangeArgs(0, 0, "no arguments"),
	}, printLevel, func(ctx context.Context, c *rest.Client, _ []string) (*api.Level, error) {
		return c.RaiseLevel(ctx, to)
	})
	cmd.Flags().Uint32Var(&to, "to", 0, "the level to raise to; 0: the newest")
	return cmd
}

func printLevel(w io.Writer, l *api.Level) error {
	text := fmt.Sprintf("level %d; before it can rise to %d:\n  %s", l.Level, l.Newest, strings.Join(l.HeldBack, "\n  "))
	switch {
	case l.Level >= l.Newest:
		text = fmt.Sprintf("level %d, the newest", l.Level)
	case len(l.HeldBack) == 0:
		text = fmt.Sprintf("level %d; every member supports %d: kring level raise", l.Level, l.Newest)
	}
	_, err := fmt.Fprintln(w, text)
	return err
}
