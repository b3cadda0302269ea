package backup

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/cmd/internal/standby"
	"github.com/kringdb/kring/gateway/api"
)

const readOnlyHelp = `Show whether the cluster takes writes. 'kring readonly on' stops them, and 'kring readonly off' allows them again.

A read-only cluster refuses every write: with 409 read_only over REST, READONLY on Redis's port, and ErrReadOnly in the Go
client. It still serves reads, watches and backups. Keys still expire, and operators can still change members and tokens.`

const readOnlyOnHelp = `Stop the writes of the cluster, for example before a planned switch to a standby.

The command succeeds only when every node refuses writes, and all earlier writes have ended. It also waits until each
continuous backup has saved the last write. So after its success, 'kring restore TARGET --promote' at a standby loses none.

If nodes fail, it waits for the failover. It needs an administrator.`

func newReadOnly() *cobra.Command {
	cmd := cli.GetCommand[api.Cluster]{
		Use: "readonly", Short: "Stop the writes of the cluster, and allow them again", Long: readOnlyHelp,
		Example:   "  kring readonly on\n  kring readonly off",
		Arguments: cli.RangeArgs(0, 0, "on or off"), Request: cli.FixedPath(api.ClusterPath),
		PrintTable: func(w io.Writer, c *api.Cluster) error {
			text := "off: the cluster takes writes"
			switch {
			case c.Standby != nil:
				text = "on: the cluster is a standby"
			case c.ReadOnly:
				text = "on: the cluster refuses writes"
			}
			_, err := fmt.Fprintln(w, text)
			return err
		},
	}.Command()
	cmd.AddCommand(
		newFenceCommand(&cobra.Command{Use: "on", Short: "Stop the writes of the cluster", Long: readOnlyOnHelp, Example: "  kring readonly on"}, true),
		newFenceCommand(&cobra.Command{
			Use: "off", Short: "Allow writes again", Example: "  kring readonly off",
			Long: "Allow writes again. Do not do that after a standby has replaced this cluster: both would take writes.\n\n" +
				"If the cluster has a continuous backup, the command first waits for 15 s, so that no standby still considers it read-only. " +
				"It also waits if the coordinators have ever been restored or rebuilt, because they may have forgotten such a backup.",
		}, false))
	return cmd
}

func newFenceCommand(cmd *cobra.Command, closes bool) *cobra.Command {
	var flags cli.ClientFlags
	var format string
	cmd.Args = cli.RangeArgs(0, 0, "no arguments")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return flags.WithClient(cmd, func(ctx context.Context, c *rest.Client) (err error) {
			cluster := newBackupCluster(&flags, c, 1)
			var result *standby.ReadOnlyResult
			if closes {
				result, err = standby.DisableWrites(ctx, cluster, flags.Timeout)
			} else {
				result, err = standby.EnableWrites(ctx, cluster)
			}
			if err != nil {
				return err
			}
			return output.Print(cmd.OutOrStdout(), format, result, printReadOnlyResult)
		})
	}
	flags.RegisterWithTimeout(cmd, cli.WaitTimeout)
	cli.CheckedOutputFlag(cmd, &format)
	return cmd
}

func printReadOnlyResult(w io.Writer, c *standby.ReadOnlyResult) error {
	text := "the cluster takes writes"
	if c.ReadOnly {
		text = "the cluster is read-only, and all earlier writes have ended"
	}
	if len(c.Down) > 0 {
		text += "\nnodes that are down, and refuse writes when they return: " + strings.Join(c.Down, ", ")
	}
	for _, name := range c.Saved {
		text += fmt.Sprintf("\nthe continuous backup in %s has the last write", output.Printable(name))
	}
	for _, name := range c.Behind {
		text += fmt.Sprintf("\nwarning: the continuous backup in %s has not saved that yet: if it has stopped, its standby gets no new write",
			output.Printable(name))
	}
	if c.ReadOnly && len(c.Saved) == 0 {
		text += "\nthe cluster knows of no continuous backup, so a standby may lack writes"
	}
	_, err := fmt.Fprintln(w, text)
	return err
}
