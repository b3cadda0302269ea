package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/wording"
	"github.com/kringdb/kring/ring"
)

const primariesHelp = `Show or set the zones in which primaries should be, the best first.

Every request goes to a primary. If your application runs in one of several distant zones, name that zone. Reads then stay
in it, and a write needs one round trip to the farthest copy instead of two.

Copies stay where they are. A partition has its primary in the first zone in which it has a fit in-sync replica. After a
failure, the primaries return automatically.`

// primariesFlags are the flags of kring primaries.
type primariesFlags struct {
	client         cli.ClientFlags
	format         string
	anywhere, wait bool
}

func newPrimaries() *cobra.Command {
	var f primariesFlags
	cmd := &cobra.Command{
		Use: "primaries [ZONE...]", Short: "Keep primaries in the zone of your application", Long: primariesHelp,
		Example: "  kring primaries\n  kring primaries eu-west eu-north --wait\n  kring primaries --anywhere",
		Args:    cli.RangeArgs(0, ring.MaxPrimaryZones, fmt.Sprintf("at most %d zones", ring.MaxPrimaryZones)),
		RunE: func(cmd *cobra.Command, zones []string) error {
			err := output.CheckFormat(f.format, output.Table, output.JSON)
			if f.anywhere && len(zones) > 0 {
				err = errors.New("--anywhere ends the preference: omit ZONE")
			}
			if err != nil {
				return exit.With(exit.Usage, err)
			}
			return f.client.WithClient(cmd, func(ctx context.Context, c *rest.Client) error { return f.run(ctx, cmd, c, zones) })
		},
	}
	cmd.Flags().BoolVar(&f.anywhere, "anywhere", false, "prefer no zone")
	cmd.Flags().BoolVar(&f.wait, "wait", false, "wait until the primaries have moved; --timeout then has no default")
	f.client.Register(cmd)
	cli.OutputFlag(cmd, &f.format)
	return cmd
}

func (f *primariesFlags) run(ctx context.Context, cmd *cobra.Command, c *rest.Client, zones []string) (err error) {
	ctx, stop := f.client.WaitContext(ctx, cmd)
	defer stop()
	short, cancel := context.WithTimeout(ctx, f.client.Timeout)
	defer cancel()
	now := &api.Primaries{}
	if f.anywhere || len(zones) > 0 {
		now, err = c.SetPrimaries(short, zones)
	} else {
		err = c.JSON(short, api.PrimariesPath, nil, now)
	}
	if wanted := slices.Clone(now.Zones); err == nil && f.wait {
		err = c.Wait(ctx, cli.WithWaitMessages(cmd.ErrOrStderr(), func(ctx context.Context) (bool, string, error) {
			if err := c.JSON(ctx, api.PrimariesPath, nil, now); err != nil || !slices.Equal(now.Zones, wanted) {
				return false, "the gateway knows other zones", err
			}
			return now.Moving == 0, cli.PrimariesText(now), nil
		}))
	}
	if err != nil {
		return err
	}
	return output.Print(cmd.OutOrStdout(), f.format, now, printPrimaries)
}

func printPrimaries(w io.Writer, p *api.Primaries) error {
	rows := output.WrappedRows("primaries", cli.PrimariesText(p))
	if p.WithoutCopy > 0 {
		rows = append(rows, output.WrappedRows("warning", fmt.Sprintf("%s has no copy of %s, because there are more zones than copies or its nodes are "+
			"missing: name further zones", p.Zones[0], wording.Plural(p.WithoutCopy, "partition")))...)
	}
	return output.WriteTable(w, rows[0], rows[1:])
}
