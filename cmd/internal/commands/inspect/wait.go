package inspect

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/rest"
)

const waitHelp = `Wait until the cluster has formed. With --healthy, wait until every partition has an open primary and all its copies
in sync, no copy is catching up, and all coordinators are up with a leader. A copy on a sidelined node counts while it
follows the writes. A join or another operation must have ended, unless it is paused or waits for something else. All
this must hold for the time given by --for, so that a node that has just stopped is noticed.

Standard error shows what is missing. The exit code is 0 on success and 1 after --timeout. Use the command between the
steps of a rolling restart:

  for n in n1 n2 n3; do
    ssh $n systemctl restart kring-node &&
      kring wait --healthy --timeout 10m || break
  done`

// defaultHealthyDuration is the default of --for. If it were below a second, a node that has just died might go unnoticed.
const defaultHealthyDuration = time.Second

func newWait() *cobra.Command {
	var (
		flags           cli.ClientFlags
		healthy         bool
		healthyDuration time.Duration
		quiet           bool
	)
	cmd := &cobra.Command{
		Use:     "wait",
		Short:   "Wait until the cluster is ready or healthy",
		Long:    waitHelp,
		Example: "  kring wait\n  kring wait --healthy --timeout 30s",
		Args:    cli.RangeArgs(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("for") {
				healthyDuration = min(healthyDuration, flags.Timeout/2) // a short --timeout shortens the default
			}
			switch {
			case healthyDuration < 0:
				return exit.Usagef("--for %s: must not be negative", healthyDuration)
			case healthy && healthyDuration >= flags.Timeout:
				return exit.Usagef("--for %s is not below --timeout %s", healthyDuration, flags.Timeout)
			}
			return flags.Call(cmd, func(ctx context.Context, c *rest.Client) error {
				condition := formedCondition(c)
				if healthy {
					condition = c.StableHealthCheck(healthyDuration)
				}
				if !quiet {
					condition = cli.WithWaitMessages(cmd.ErrOrStderr(), condition)
				}
				return c.Wait(ctx, condition)
			})
		},
	}
	flags.RegisterWithTimeout(cmd, cli.WaitTimeout)
	cmd.Flags().BoolVar(&healthy, "healthy", false, "wait until all copies are in sync and all members are up")
	cmd.Flags().DurationVar(&healthyDuration, "for", defaultHealthyDuration, "with --healthy: for how long that must hold")
	cmd.Flags().BoolVar(&quiet, "quiet", false, "do not print what is missing")
	return cmd
}

func formedCondition(c *rest.Client) cli.WaitCondition {
	return func(ctx context.Context) (bool, string, error) {
		cluster, err := c.Cluster(ctx)
		if err != nil {
			return false, "", err
		}
		return cluster.Formed, cluster.Summary(), nil
	}
}
