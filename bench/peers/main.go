// Command kring-bench-peer measures etcd, Consul, Redis Cluster and NATS for `kring-measure compare`, which starts it.
// It is a separate module, so that Kring itself does not depend on the clients of these systems.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/bench/peers/internal/consul"
	"github.com/kringdb/kring/bench/peers/internal/etcd"
	"github.com/kringdb/kring/bench/peers/internal/nats"
	"github.com/kringdb/kring/bench/peers/internal/redis"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := newRootCommand().ExecuteContext(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use: "kring-bench-peer", Short: "Measure peers for kring-measure compare, which starts this",
		SilenceUsage: true, SilenceErrors: true,
	}
	turn := &cobra.Command{
		Use: "turn", Short: "Start, load, measure and stop one system, as standard input says", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return experiment.Serve(cmd.Context(), cmd.InOrStdin(), cmd.OutOrStdout(), openPeer)
		},
	}
	var binaries string
	check := &cobra.Command{
		Use: "check PEER...", Short: "Look whether the peers' servers are there", Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, peers []string) error { return checkInstalled(binaries, peers) },
	}
	check.Flags().StringVar(&binaries, "binaries", filepath.Join("bin", "peers"), "directory of etcd and nats-server")
	root.AddCommand(turn, check)
	return root
}

func openPeer(ctx context.Context, s experiment.Setup) (*experiment.Running, error) {
	switch s.System {
	case experiment.Etcd, experiment.EtcdREST:
		return etcd.Open(ctx, s)
	case experiment.Consul:
		return consul.Open(ctx, s)
	case experiment.Redis, experiment.RedisDefaults:
		return redis.Open(ctx, s)
	case experiment.NATS, experiment.NATSDefaults:
		return nats.Open(ctx, s)
	}
	return nil, fmt.Errorf("there is no peer %q", s.System)
}

// checkInstalled returns an error that says how to install the servers that are missing.
func checkInstalled(binaries string, peers []string) error {
	var missing []error
	built := func(name string) {
		if _, err := exec.LookPath(filepath.Join(binaries, name)); err != nil {
			missing = append(missing, fmt.Errorf("%s is not in %s: run `make bench-peers`", name, binaries))
		}
	}
	for _, p := range peers {
		switch p {
		case experiment.Etcd:
			built("etcd")
		case experiment.NATS:
			built("nats-server")
		case experiment.Consul:
			if _, err := exec.LookPath(consul.Binary); err != nil {
				missing = append(missing, errors.New("consul is not in PATH: install it (conda-forge: "+
					"micromamba install consul), or leave consul out of --peers"))
			}
		case experiment.Redis:
			for _, name := range []string{redis.ServerBinary, redis.CLIBinary} {
				if _, err := exec.LookPath(name); err != nil {
					missing = append(missing, fmt.Errorf("%s is not in PATH: install it (Debian: apt-get install redis-server; "+
						"`systemctl disable --now redis-server` ends the service that comes with it), or leave redis out of --peers", name))
				}
			}
		default:
			missing = append(missing, fmt.Errorf("there is no peer %q", p))
		}
	}
	return errors.Join(missing...)
}
