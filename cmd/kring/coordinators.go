package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/coordinators"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// coordinatorClientFlags are the flags of commands that send requests to the coordinators directly.
type coordinatorClientFlags struct {
	addresses, gateways []string
	timeout             time.Duration
	identity            string
	ca, tokenFile       string
}

func (f *coordinatorClientFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&f.addresses, "coordinator", []string{cli.CoordinatorListen},
		"the --listen addresses of coordinators, separated by commas")
	cmd.Flags().StringSliceVar(&f.gateways, "addr", []string{cli.DefaultAddr},
		"gateways that are asked for the coordinators if --coordinator is not set and none runs at its default")
	cmd.Flags().DurationVar(&f.timeout, "timeout", waitTimeout, "how long to wait")
	cmd.Flags().StringVar(&f.identity, "identity", "", "admin.pem of a cluster with identities")
	cli.SecretFlags(cmd, &f.ca, &f.tokenFile)
}

// dialOptions returns the options for a cluster with identities: with admin.pem, or with an administrator's token.
func (f *coordinatorClientFlags) dialOptions() ([]grpc.DialOption, error) {
	if f.identity != "" {
		return identity.AdminOptions(f.identity, identity.Coordinator)
	}
	options, err := rest.ReadOptions(f.ca, f.tokenFile)
	if err != nil {
		return nil, err
	}
	return client.Security{CAFile: options.CA, Token: func() string { return options.Token }}.DialOptions()
}

func (f *coordinatorClientFlags) call(cmd *cobra.Command, do func(ctx context.Context, c *coordinators.Client) error) error {
	if f.timeout <= 0 {
		return exit.Usagef("--timeout %s: must be above 0", f.timeout)
	}
	interruptible, stop := service.UntilSignal(cmd.Context())
	defer stop()
	ctx, cancel := context.WithTimeout(interruptible, f.timeout)
	defer cancel()
	options, err := f.dialOptions()
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	waiting := func(err error) { fmt.Fprintf(cmd.ErrOrStderr(), "waiting: %s\n", output.Printable(err.Error())) }
	addresses := f.addresses
	if !cmd.Flags().Changed("coordinator") {
		switch found, err := f.find(ctx); {
		case err == nil:
			addresses = found
		case cmd.Flags().Changed("timeout"): // a script may wait for a coordinator that starts on this machine
			waiting(err)
		default:
			return err
		}
	}
	c, err := coordinators.Open(addresses, options...)
	if err != nil {
		return exit.With(exit.Usage, err)
	}
	c.Waiting = func(err error) { waiting(f.explain(err)) }
	return cmp.Or(f.explain(do(ctx, c)), c.Close())
}

// explain adds the remedy to the error of a plain connection that a coordinator has closed before its first answer.
// Coordinators with an identity do that. gRPC reports the case only as text.
func (f *coordinatorClientFlags) explain(err error) error {
	if err == nil || f.identity != "" || f.ca != "" || !strings.Contains(err.Error(), "error reading server preface") {
		return err
	}
	return fmt.Errorf("%w (if the members have identities, set KRING_CA and KRING_TOKEN, or give admin.pem with --identity)", err)
}

const (
	askGateway = 2 * time.Second        // limits the search for coordinators
	findEvery  = 100 * time.Millisecond // between two attempts at the default address
)

// find returns the default address if a coordinator listens there, or else the addresses that a gateway reports. If the
// gateway reports none, find tries the default address for the rest of askGateway: a coordinator may be starting there.
func (f *coordinatorClientFlags) find(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, askGateway)
	defer cancel()
	var failed error
	for {
		if conn, err := new(net.Dialer).DialContext(ctx, "tcp", f.addresses[0]); err == nil {
			_ = conn.Close() // nothing was sent
			return f.addresses, nil
		}
		if failed == nil {
			var addresses []string
			if addresses, failed = f.fromGateway(ctx); failed == nil {
				return addresses, nil
			}
		}
		if !backoff.Pause(ctx, findEvery) {
			return nil, fmt.Errorf("name a coordinator with --coordinator IP:7100: none listens at %s, and no gateway names one: %w",
				f.addresses[0], failed)
		}
	}
}

// fromGateway returns the coordinators' addresses that a gateway reports, those of live coordinators first.
func (f *coordinatorClientFlags) fromGateway(ctx context.Context) ([]string, error) {
	options, err := rest.ReadOptions(f.ca, f.tokenFile)
	if err != nil {
		return nil, err
	}
	c, err := rest.NewWith(f.gateways, options)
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

const coordinatorsHelp = `List the coordinators, their votes and their progress. Decisions need a majority of the voters.

  votes     yes; "not yet": it was added and is catching up;
            no: it runs and was not added
  applied   the newest decision that it has, as it reports;
            - if it does not answer`

func newCoordinators() *cobra.Command {
	var flags coordinatorClientFlags
	var format string
	cmd := &cobra.Command{
		Use: "coordinators", Short: "List coordinators", Long: coordinatorsHelp,
		Example: "  kring coordinators\n  kring coordinators --coordinator 10.0.0.1:7100,10.0.0.2:7100 -o json",
		Args:    cli.Arguments(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return flags.call(cmd, func(ctx context.Context, c *coordinators.Client) error {
				list, err := listCoordinators(ctx, c)
				if err != nil {
					return err
				}
				if format == output.JSON {
					return output.Write(cmd.OutOrStdout(), coordinatorViews(list))
				}
				return output.Rows(cmd.OutOrStdout(), []string{"ID", "ADDRESS", "RAFT", "STATE", "VOTES", "APPLIED"}, coordinatorRows(list))
			})
		},
	}
	flags.register(cmd)
	cli.CheckedOutputFlag(cmd, &format)
	return cmd
}

func listCoordinators(ctx context.Context, c *coordinators.Client) ([]*kringv1.CoordinatorStatus, error) {
	resp, err := coordinators.Call(ctx, c, &kringv1.ListCoordinatorsRequest{}, kringv1.CoordinatorsServiceClient.ListCoordinators)
	return resp.GetCoordinators(), err
}

// coordinatorView is a coordinator in JSON.
type coordinatorView struct {
	ID          string `json:"id"`
	Address     string `json:"address,omitempty"`
	RaftAddress string `json:"raft_address"`
	Leader      bool   `json:"leader"`
	Voter       bool   `json:"voter"`
	Member      bool   `json:"member"`
	Alive       bool   `json:"alive"`
	Leaving     bool   `json:"leaving"`
	ReplacedBy  string `json:"replaced_by,omitempty"`
	Applied     uint64 `json:"applied,omitempty"`
}

func coordinatorViews(list []*kringv1.CoordinatorStatus) []coordinatorView {
	out := make([]coordinatorView, len(list))
	for i, s := range list {
		out[i] = coordinatorView{
			ID: s.GetId(), Address: s.GetAddress(), RaftAddress: s.GetRaftAddress(), Leader: s.GetLeader(), Voter: s.GetVoter(),
			Member: s.GetMember(), Alive: s.GetAlive(), Leaving: s.GetLeaving(), ReplacedBy: s.GetReplacedBy(), Applied: s.GetAppliedIndex(),
		}
	}
	return out
}

func coordinatorRows(list []*kringv1.CoordinatorStatus) [][]string {
	var rows [][]string
	for _, s := range list {
		state, votes, applied := "up", "no", "-"
		switch {
		case !s.GetAlive():
			state = "down"
		case s.GetLeader():
			state = "leader"
		}
		switch {
		case s.GetLeaving() && !s.GetMember():
			state = "removed"
		case s.GetReplacedBy() != "":
			state += ", leaves when " + s.GetReplacedBy() + " votes"
		case s.GetLeaving():
			state += ", leaves"
		}
		switch {
		case s.GetVoter():
			votes = "yes"
		case s.GetMember():
			votes = "not yet"
		}
		if s.GetAppliedIndex() > 0 {
			applied = strconv.FormatUint(s.GetAppliedIndex(), 10)
		}
		rows = append(rows, []string{s.GetId(), cmp.Or(s.GetAddress(), "-"), s.GetRaftAddress(), state, votes, applied})
	}
	return rows
}

const addCoordinatorHelp = `Add a coordinator to a running cluster. Start it first, with an empty directory, --bootstrap-coordinators 0, and
--join with the gossip addresses of the others. It receives the state and then a vote. The command waits for that. You
can interrupt and repeat it; the cluster continues anyway.`

func newAddCoordinator() *cobra.Command {
	var flags coordinatorClientFlags
	cmd := &cobra.Command{
		Use: "add ID", Short: "Add a coordinator", Long: addCoordinatorHelp,
		Example: "  kring coordinator add c4", Args: cli.Arguments(1, 1, "the ID of a coordinator"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return flags.call(cmd, func(ctx context.Context, c *coordinators.Client) error {
				resp, err := whenHeard(ctx, func() (*kringv1.AddCoordinatorResponse, error) {
					return coordinators.Call(ctx, c, &kringv1.AddCoordinatorRequest{Id: args[0]}, kringv1.CoordinatorsServiceClient.AddCoordinator)
				})
				if err != nil {
					return err
				}
				return waitForVoters(ctx, cmd, c, args[0], "", resp.GetWarnings())
			})
		},
	}
	flags.register(cmd)
	return cmd
}

const removeCoordinatorHelp = `Remove a coordinator permanently, whether it runs or not. Its process ends. The cluster refuses its directory from
then on, and its ID cannot be used again. If it is the leader, it first hands over the leadership.

The command fails if too few of the remaining coordinators are up to decide anything: start them, or remove the failed
ones first. --force is for the case that gossip is wrong about failed coordinators. If gossip is right, the
coordinators decide nothing until enough of them are back; reads and writes continue.`

func newRemoveCoordinator() *cobra.Command {
	var flags coordinatorClientFlags
	var force bool
	cmd := &cobra.Command{
		Use: "remove ID", Short: "Remove a coordinator permanently", Long: removeCoordinatorHelp,
		Example: "  kring coordinator remove c1", Args: cli.Arguments(1, 1, "the ID of a coordinator"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return flags.call(cmd, func(ctx context.Context, c *coordinators.Client) error {
				resp, err := coordinators.Call(ctx, c, &kringv1.RemoveCoordinatorRequest{Id: args[0], Force: force},
					kringv1.CoordinatorsServiceClient.RemoveCoordinator)
				if err != nil {
					return err
				}
				return waitForVoters(ctx, cmd, c, "", args[0], resp.GetWarnings())
			})
		},
	}
	flags.register(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "even if too few of the others seem to be up")
	return cmd
}

const replaceCoordinatorHelp = `Add the coordinator NEW, and remove OLD permanently as soon as NEW votes. Use it to move a coordinator to another
machine or to replace a lost one. Start NEW first, as for 'kring coordinator add'. It needs an ID and addresses of its
own.`

func newReplaceCoordinator() *cobra.Command {
	var flags coordinatorClientFlags
	cmd := &cobra.Command{
		Use: "replace OLD NEW", Short: "Replace a coordinator with another", Long: replaceCoordinatorHelp,
		Example: "  kring coordinator replace c1 c4", Args: cli.Arguments(2, 2, "the IDs of the old and the new coordinator"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return flags.call(cmd, func(ctx context.Context, c *coordinators.Client) error {
				resp, err := whenHeard(ctx, func() (*kringv1.ReplaceCoordinatorResponse, error) {
					return coordinators.Call(ctx, c, &kringv1.ReplaceCoordinatorRequest{OldId: args[0], NewId: args[1]},
						kringv1.CoordinatorsServiceClient.ReplaceCoordinator)
				})
				if err != nil {
					return err
				}
				return waitForVoters(ctx, cmd, c, args[1], args[0], resp.GetWarnings())
			})
		},
	}
	flags.register(cmd)
	return cmd
}

const (
	votersPoll  = 100 * time.Millisecond
	heardWithin = 5 * time.Second // time in which the others see a coordinator that has just started
)

// whenHeard calls ask, and repeats that for up to heardWithin while the coordinators have not yet seen the one to add.
func whenHeard[R any](ctx context.Context, ask func() (R, error)) (R, error) {
	for deadline := time.Now().Add(heardWithin); ; {
		resp, err := ask()
		if kverr.CodeOf(err) != kverr.NotFound || time.Now().After(deadline) || !backoff.Pause(ctx, votersPoll) {
			return resp, err
		}
	}
}

// waitForVoters waits until the leader reports that the coordinator in votes and the coordinator out is removed. Either
// may be empty.
func waitForVoters(ctx context.Context, cmd *cobra.Command, c *coordinators.Client, in, out string, warnings []string) error {
	for {
		list, err := listCoordinators(ctx, c)
		if err == nil && votersChanged(list, in, out) {
			return sayVoters(cmd, list, in, out, warnings)
		}
		if !backoff.Pause(ctx, votersPoll) {
			if err != nil {
				return fmt.Errorf("the change was accepted, but its progress is unknown: %w", err)
			}
			return fmt.Errorf("it is not finished yet, and the coordinators continue with it: see 'kring coordinators'")
		}
	}
}

func votersChanged(list []*kringv1.CoordinatorStatus, in, out string) bool {
	led, voted := false, in == ""
	for _, s := range list {
		led = led || s.GetLeader()
		voted = voted || s.GetId() == in && s.GetVoter()
		if out != "" && s.GetId() == out && s.GetMember() {
			return false
		}
	}
	return led && voted
}

func sayVoters(cmd *cobra.Command, list []*kringv1.CoordinatorStatus, in, out string, warnings []string) error {
	var voters, done []string
	for _, s := range list {
		if s.GetVoter() {
			voters = append(voters, s.GetId())
		}
	}
	if in != "" {
		done = append(done, in+" votes")
	}
	if out != "" {
		done = append(done, out+" is removed: delete its directory")
	}
	slices.Sort(voters)
	for _, w := range warnings {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s\n", w)
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s\ncoordinators: %s; %d of %d decide\n", strings.Join(done, "; "), strings.Join(voters, ", "),
		len(voters)/2+1, len(voters))
	return err
}
