package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

const sidelineHelp = `List the sidelined nodes, sideline NODE, or take it back.

A sidelined node hands over its primaries and still receives every write, but no request waits for it. Its partitions have
one in-sync copy fewer. If one of them loses another copy, the node serves there again at once.

The coordinators sideline a node that is much slower than the others, or fails repeatedly. They take it back when it has
been well for a while. A node that you sideline stays so until you take it back. After the coordinators' --out-after,
other nodes get the copies of a sidelined node, if there are enough of them.

A node that you take back is sidelined again if it is still slow. --auto off prevents that, and takes back all nodes that
the coordinators have sidelined.`

// sidelineFlags are the flags of kring sideline.
type sidelineFlags struct {
	client       cli.ClientFlags
	format, auto string
	end          bool
}

func newSideline() *cobra.Command {
	var f sidelineFlags
	cmd := &cobra.Command{
		Use: "sideline [NODE]", Short: "Keep a slow node out of the way of requests", Long: sidelineHelp,
		Example: "  kring sideline\n  kring sideline n3\n  kring sideline n3 --end\n  kring sideline --auto off",
		Args:    cli.RangeArgs(0, 1, "at most one NODE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := errors.Join(output.CheckFormat(f.format, output.Table, output.JSON), f.check(cmd, args)); err != nil {
				return exit.With(exit.Usage, err)
			}
			return f.client.Call(cmd, func(ctx context.Context, c *rest.Client) error {
				all, err := f.send(ctx, c, args)
				if err != nil {
					return err
				}
				return output.Print(cmd.OutOrStdout(), f.format, all, printSidelined)
			})
		},
	}
	cmd.Flags().BoolVar(&f.end, "end", false, "take NODE back")
	cmd.Flags().StringVar(&f.auto, "auto", "", "on or off: whether the coordinators sideline slow nodes")
	f.client.Register(cmd)
	cli.OutputFlag(cmd, &f.format)
	return cmd
}

func (f *sidelineFlags) check(cmd *cobra.Command, args []string) error {
	switch {
	case cmd.Flags().Changed("auto") && f.auto != "on" && f.auto != "off":
		return fmt.Errorf("--auto %q: write on or off", f.auto)
	case f.auto != "" && (len(args) > 0 || f.end):
		return errors.New("--auto applies to the whole cluster: omit NODE and --end")
	case f.end && len(args) == 0, len(args) > 0 && args[0] == "":
		return errors.New("name a node, as in 'kring sideline n3 --end'")
	}
	return nil
}

func (f *sidelineFlags) send(ctx context.Context, c *rest.Client, args []string) (*api.Sidelined, error) {
	switch {
	case f.auto != "":
		return c.SidelineAutomatically(ctx, f.auto == "on")
	case len(args) > 0:
		return c.Sideline(ctx, args[0], !f.end)
	}
	return rest.Get[api.Sidelined](ctx, c, api.SidelinedPath, nil)
}

func printSidelined(w io.Writer, all *api.Sidelined) error {
	rows := [][]string{}
	for _, s := range all.Nodes {
		returns := "when you take it back"
		if s.HoldMillis > 0 {
			returns = fmt.Sprintf("after %s without trouble", time.Duration(s.HoldMillis)*time.Millisecond)
		}
		rows = append(rows, output.WrappedRows(s.Node, fmt.Sprintf("sidelined for %s: %s", output.Since(s.Since, time.Now()), s.Reason))...)
		rows = append(rows, []string{"  returns", returns})
	}
	if len(rows) == 0 {
		rows = append(rows, []string{"sidelined", "no node"})
	}
	return output.WriteTable(w, []string{"automatic", map[bool]string{true: "on", false: "off"}[all.Automatic]}, rows)
}
