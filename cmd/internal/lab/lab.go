// Package lab has the commands below `kring bench`. It is the only part of the binary that imports the packages in bench.
package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/scenarios"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/internal/spawn"
	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// NewCommand returns `kring bench` with its subcommands.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark a cluster, and verify its guarantees",
		Args:  cli.RangeArgs(0, 0, "a subcommand"),
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	audit := &cobra.Command{
		Use:   "audit",
		Short: "Check that no acknowledged write is lost",
		Args:  cli.RangeArgs(0, 0, "write or verify"),
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	audit.AddCommand(newAuditWrite(), newAuditVerify())
	cmd.AddCommand(newLoad(), newRun(), newClean(), audit, newScenario(), newReport(), newDiff())
	SurviveClosedPipes(cmd)
	refuseRepeatedFlags(cmd)
	return cmd
}

// SurviveClosedPipes makes a write to a closed pipe an error in all commands below cmd. Otherwise a reader that
// leaves, as tee does at Ctrl-C, would end the process before it has saved its results and removed its keys and
// clusters.
func SurviveClosedPipes(cmd *cobra.Command) {
	for _, below := range cmd.Commands() {
		SurviveClosedPipes(below)
	}
	if run := cmd.RunE; run != nil {
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			caught := make(chan os.Signal, 1)
			signal.Notify(caught, syscall.SIGPIPE)
			defer signal.Stop(caught)
			return run(cmd, args)
		}
	}
}

const (
	targetREST   = "rest"
	targetClient = "client"
	targetRedis  = "redis"
)

const (
	defaultCallers     = 64   // applies to a closed loop, and to the check and the load of keys
	defaultOutstanding = 1024 // applies to an open loop
	maxCallers         = 1 << 16
)

// Targets returns the values of --target.
func Targets() []string { return []string{targetREST, targetClient, targetRedis} }

// Workloads returns the values of --workload.
func Workloads() []string { return bench.WorkloadNames() }

// Scenarios returns the names of the built-in scenarios.
func Scenarios() []string { return scenarios.Names() }

// targetFlags holds the flags that select what is measured.
type targetFlags struct {
	kind              string
	addresses         []string
	coordinators      []string
	zone              string
	connections       int
	maxInFlight       int
	timeout           time.Duration
	caFile, tokenFile string
}

func (f *targetFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.kind, "target", targetREST, "rest: through gateways; client: the Go client, straight to the nodes; redis: Redis's port")
	cmd.Flags().StringSliceVar(&f.addresses, "addr", []string{cli.DefaultAddr},
		"gateways, used in turn unless one stops; redis: redis://HOST:PORT or rediss://HOST:PORT")
	cmd.Flags().StringSliceVar(&f.coordinators, "coordinators", nil,
		"client: the coordinators' gRPC addresses, as kring dev prints them; redis: another source of events")
	cmd.Flags().StringVar(&f.zone, "zone", "", "client: read from copies in this zone, as a gateway with --zone does")
	cmd.Flags().IntVar(&f.connections, "connections", 0, "rest, redis: maximum connections per gateway (default: one per operation in flight)")
	cmd.Flags().DurationVar(&f.timeout, "timeout", 10*time.Second, "timeout of each request")
	cli.SecretFlags(cmd, &f.caFile, &f.tokenFile)
	config.Require(cmd.Flags(), []string{"target rest", "target redis"}, "addr", "connections")
	config.Require(cmd.Flags(), []string{"target client", "target redis"}, "coordinators")
	config.Require(cmd.Flags(), []string{"target client"}, "zone")
}

// requireAboveZero refuses a setting of 0 or less for these flags. The harness would take it for its default, or for no
// limit.
func requireAboveZero(cmd *cobra.Command, names ...string) error {
	for _, name := range names {
		f := cmd.Flags().Lookup(name)
		if value := f.Value.String(); f.Changed && (value == "0" || value == "0s" || strings.HasPrefix(value, "-")) {
			return exit.Usagef("--%s %s: write a value above 0, or leave it out", name, value)
		}
	}
	return nil
}

func (f *targetFlags) open(ctx context.Context) (bench.Target, error) {
	if f.timeout <= 0 || f.connections < 0 {
		return nil, exit.Usagef("--timeout and --connections must be above 0")
	}
	_ = spawn.UseBatchScheduling() // a refusal only makes servers on this machine slower
	options, err := rest.ReadOptions(f.caFile, f.tokenFile)
	if err != nil {
		return nil, exit.With(exit.Usage, err)
	}
	switch f.kind {
	case targetREST, targetRedis:
		secure, err := options.TLS()
		if err != nil {
			return nil, exit.With(exit.Usage, err)
		}
		connections := cmp.Or(f.connections, min(max(f.maxInFlight, defaultCallers), maxCallers))
		c := bench.RESTConfig{Connections: connections, Timeout: f.timeout, TLS: secure, Token: options.Token}
		if system.Simulated() == nil {
			c.LookupHost = net.DefaultResolver.LookupHost
		}
		if f.kind == targetRedis {
			c.Addresses = f.redisURLs()
			t, err := bench.NewRedis(c)
			return t, exit.With(exit.Usage, err)
		}
		if c.Addresses, err = rest.URLs(f.addresses); err != nil {
			return nil, exit.With(exit.Usage, err)
		}
		t, err := bench.NewREST(c)
		return t, exit.With(exit.Usage, err)
	case targetClient:
		if len(f.coordinators) == 0 {
			return nil, exit.Usagef("--target client needs --coordinators: their gRPC addresses, such as " + cli.CoordinatorListen +
				" (kring dev prints its own)")
		}
		opening, cancel := context.WithTimeout(ctx, f.timeout)
		defer cancel()
		return bench.OpenClient(opening, client.Config{
			Seeds: client.StaticSeeds(f.coordinators...), Timeout: f.timeout, Zone: f.zone,
			Security: client.Security{CAFile: options.CA, Token: func() string { return options.Token }},
		})
	}
	return nil, exit.Usagef("--target %q: write rest, client or redis", f.kind)
}

// redisURLs returns the addresses, of which those without a scheme are plain.
func (f *targetFlags) redisURLs() (urls []string) {
	for _, a := range f.addresses {
		if !strings.Contains(a, "://") {
			a = "redis://" + a
		}
		urls = append(urls, a)
	}
	return urls
}

// withTarget opens the target, calls do with it, and closes it. A signal ends the context of do.
func (f *targetFlags) withTarget(cmd *cobra.Command, do func(ctx context.Context, t bench.Target) error) (err error) {
	ctx, stop := service.SignalContext(cmd.Context())
	defer stop()
	target, err := f.open(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, target.Close()) }()
	err = do(ctx, target)
	if kverr.CodeOf(err) == kverr.Unauthenticated {
		return fmt.Errorf("%w (the token goes to another machine only over TLS: "+
			"write https:// or rediss:// in --addr)", err)
	}
	return err
}
