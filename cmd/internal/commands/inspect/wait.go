package inspect

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

const waitHelp = `Wait until the cluster has formed. With --healthy, wait until every partition has an open primary and all its copies
in sync, no copy is catching up, and all coordinators are up with a leader. A copy on a sidelined node counts while it
follows the writes. A join or another operation must have ended, unless it is paused or waits for something else. Every
gateway in --addr must be ready. All this must hold for the time given by --for, so that a node that has just stopped is
noticed.

A node that has not joined yet, or a gateway that has stopped, leaves the cluster healthy. --nodes and --gateways also
wait until at least so many are up. Nodes that are draining do not count.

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
		nodes, gateways uint
	)
	cmd := &cobra.Command{
		Use:     "wait",
		Short:   "Wait until the cluster is ready or healthy",
		Long:    waitHelp,
		Example: "  kring wait\n  kring wait --healthy --timeout 30s\n  kring wait --healthy --nodes 4",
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
				counted := countsCondition(c, nodes, gateways)
				condition := rest.All(formedCondition(c), counted)
				if healthy {
					condition = c.StableHealthCheck(healthyDuration, c.GatewaysReady, counted)
				}
				if !quiet {
					condition = cli.WithWaitMessages(cmd.ErrOrStderr(), condition)
				}
				return c.Wait(ctx, condition)
			})
		},
	}
	flags.RegisterWithTimeout(cmd, cli.WaitTimeout)
	cmd.Flags().BoolVar(&healthy, "healthy", false, "wait until all copies are in sync and all of --addr are ready")
	cmd.Flags().DurationVar(&healthyDuration, "for", defaultHealthyDuration, "with --healthy: for how long that must hold")
	config.Require(cmd.Flags(), []string{"healthy"}, "for")
	cmd.Flags().BoolVar(&quiet, "quiet", false, "do not print what is missing")
	cmd.Flags().UintVar(&nodes, "nodes", 0, "also wait until at least so many nodes are up")
	cmd.Flags().UintVar(&gateways, "gateways", 0, "also wait until at least so many gateways are up")
	// KRING_NODES and KRING_GATEWAYS are meant for kring dev.
	config.CommandLineOnly(cmd.Flags().Lookup("nodes"))
	config.CommandLineOnly(cmd.Flags().Lookup("gateways"))
	return cmd
}

// countsCondition holds while the leader hears at least so many nodes and gateways.
func countsCondition(c *rest.Client, nodes, gateways uint) rest.Condition {
	return func(ctx context.Context) (bool, string, error) {
		if nodes == 0 && gateways == 0 {
			return true, "", nil
		}
		m, err := c.Members(ctx)
		if err != nil {
			return false, "", err
		}
		var nodesUp, gatewaysUp uint
		for i := range m.Nodes {
			n := &m.Nodes[i]
			if n.State == "up" && !slices.Contains([]string{"down", "suspect", "leaving"}, n.Label) {
				nodesUp++
			}
		}
		for i := range m.Gateways {
			if !m.Gateways[i].Silent {
				gatewaysUp++
			}
		}
		switch {
		case !slices.ContainsFunc(m.Coordinators, func(c api.Coordinator) bool { return c.Leader }):
			return false, "no leading coordinator answers", nil
		case nodesUp < nodes:
			return false, fmt.Sprintf("%d of %d nodes are up", nodesUp, nodes), nil
		case gatewaysUp < gateways:
			return false, fmt.Sprintf("%d of %d gateways are up", gatewaysUp, gateways), nil
		}
		return true, "", nil
	}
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
