package coordinators

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/ring/client"
)

// Flags are the flags of commands that send requests to the coordinators directly.
type Flags struct {
	addresses, Gateways []string
	Timeout             time.Duration
	Identity            string
	CA, TokenFile       string
}

// Register adds the flags to cmd.
func (f *Flags) Register(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&f.addresses, "coordinator", []string{cli.CoordinatorListen},
		"the --listen addresses of coordinators, separated by commas")
	cmd.Flags().StringSliceVar(&f.Gateways, "addr", []string{cli.DefaultAddr},
		"gateways that are asked for the coordinators if --coordinator is not set")
	cmd.Flags().DurationVar(&f.Timeout, "timeout", cli.WaitTimeout, "how long to wait")
	cmd.Flags().StringVar(&f.Identity, "identity", "", "admin.pem of a cluster with identities")
	cli.SecretFlags(cmd, &f.CA, &f.TokenFile)
}

// DialOptions returns the options for a cluster with identities: with admin.pem, or with an administrator's token.
func (f *Flags) DialOptions() ([]grpc.DialOption, error) {
	if f.Identity != "" {
		return identity.AdminOptions(f.Identity, identity.Coordinator)
	}
	options, err := rest.ReadOptions(f.CA, f.TokenFile)
	if err != nil {
		return nil, err
	}
	return client.Security{CAFile: options.CA, Token: func() string { return options.Token }}.DialOptions()
}

// Call finds the coordinators and calls do with a client, for at most --timeout.
func (f *Flags) Call(cmd *cobra.Command, do func(ctx context.Context, c *Client) error) error {
	if f.Timeout <= 0 {
		return exit.Usagef("--timeout %s: must be above 0", f.Timeout)
	}
	interruptible, stop := service.SignalContext(cmd.Context())
	defer stop()
	ctx, cancel := context.WithTimeout(interruptible, f.Timeout)
	defer cancel()
	if config.Overrides(cmd.Flags(), "token-file", "identity") {
		f.Identity = ""
	}
	options, err := f.DialOptions()
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	waiting := func(err error) { fmt.Fprintf(cmd.ErrOrStderr(), "waiting: %s\n", output.Printable(err.Error())) }
	addresses, err := f.chooseAddresses(ctx, cmd.Flags(), waiting)
	if err != nil {
		return err
	}
	c, err := Open(addresses, options...)
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	c.OnWait = func(err error) { waiting(f.explainError(err)) }
	if err = f.explainError(do(ctx, c)); err != nil && c.HasLostAnswer() {
		err = exit.With(exit.OutcomeUnknown, fmt.Errorf("%w: %w", rest.ErrOutcomeUnknown, err))
	}
	return cmp.Or(err, c.Close())
}

// chooseAddresses returns the coordinators of the cluster that the user has named. A coordinator on this machine may
// belong to another cluster than the gateway in --addr, so that gateway comes first.
func (f *Flags) chooseAddresses(ctx context.Context, flags *pflag.FlagSet, waiting func(error)) ([]string, error) {
	onlyGateway := config.Overrides(flags, "addr", "coordinator")
	if flags.Changed("coordinator") && !onlyGateway {
		return f.addresses, nil
	}
	if flags.Changed("addr") {
		found, err := cli.CallWithTimeout(ctx, discoveryTimeout, f.AddressesFromGateway)
		if err == nil {
			return found, nil
		}
		if onlyGateway {
			return nil, fmt.Errorf("name a coordinator with --coordinator IP:7100: no gateway names one: %w", err)
		}
	}
	found, err := f.discoverAddresses(ctx)
	if err != nil && flags.Changed("timeout") { // a script may wait for a coordinator that starts on this machine
		waiting(err)
		return f.addresses, nil
	}
	return found, err
}

// explainError adds the remedy to the error of a plain connection that a coordinator has closed before its first answer.
// Coordinators with an identity do that. gRPC reports the case only as text.
func (f *Flags) explainError(err error) error {
	if err == nil || f.Identity != "" || f.CA != "" || !strings.Contains(err.Error(), "error reading server preface") {
		return err
	}
	return fmt.Errorf("%w (if the members have identities, set KRING_CA and KRING_TOKEN, or give admin.pem with --identity)", err)
}

const (
	discoveryTimeout  = 2 * time.Second // limits the search for coordinators
	discoveryInterval = 100 * time.Millisecond
)

// discoverAddresses returns the default address if a coordinator listens there, or else the addresses that a gateway reports. If the
// gateway reports none, it tries the default address for the rest of discoveryTimeout: a coordinator may be starting
// there.
func (f *Flags) discoverAddresses(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, discoveryTimeout)
	defer cancel()
	var failed error
	for {
		if conn, err := system.Dial(ctx, f.addresses[0]); err == nil {
			_ = conn.Close() // nothing was sent
			return f.addresses, nil
		}
		if failed == nil {
			var addresses []string
			if addresses, failed = f.AddressesFromGateway(ctx); failed == nil {
				return addresses, nil
			}
		}
		if !backoff.Sleep(ctx, discoveryInterval) {
			return nil, fmt.Errorf("name a coordinator with --coordinator IP:7100: none listens at %s, and no gateway names one: %w",
				f.addresses[0], failed)
		}
	}
}

// AddressesFromGateway returns the coordinators' addresses that a gateway reports, those of live coordinators first.
func (f *Flags) AddressesFromGateway(ctx context.Context) ([]string, error) {
	options, err := rest.ReadOptions(f.CA, f.TokenFile)
	if err != nil {
		return nil, err
	}
	c, err := rest.NewWithOptions(f.Gateways, options)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	members, err := c.Members(ctx)
	if err != nil {
		return nil, err
	}
	var up, down []string
	for _, m := range members.Coordinators {
		switch {
		case m.Address == "":
		case m.Alive:
			up = append(up, m.Address)
		default:
			down = append(down, m.Address)
		}
	}
	if len(up)+len(down) == 0 {
		return nil, errors.New("the gateway reaches no coordinator")
	}
	return append(up, down...), nil
}

// ClientCommand makes cmd call do with a client of the coordinators, and returns cmd.
func ClientCommand(cmd *cobra.Command, do func(ctx context.Context, cmd *cobra.Command, c *Client, args []string) error) *cobra.Command {
	var flags Flags
	flags.Register(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return flags.Call(cmd, func(ctx context.Context, c *Client) error { return do(ctx, cmd, c, args) })
	}
	return cmd
}
