package operate

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/coordinators"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

const addCoordinatorHelp = `Add a coordinator to a running cluster. Start it first, with an empty directory, --bootstrap-coordinators 0, and
--join with the gossip addresses of the others. It receives the state and then a vote. The command waits for that. You
can interrupt and repeat it; the cluster continues anyway.`

func newAddCoordinator() *cobra.Command {
	return coordinators.ClientCommand(&cobra.Command{
		Use: "add ID", Short: "Add a coordinator", Long: addCoordinatorHelp,
		Example: "  kring coordinator add c4", Args: cli.RangeArgs(1, 1, "the ID of a coordinator"),
	}, func(ctx context.Context, cmd *cobra.Command, c *coordinators.Client, args []string) error {
		resp, err := retryUntilDiscovered(ctx, func() (*kringv1.AddCoordinatorResponse, error) {
			return coordinators.Call(ctx, c, &kringv1.AddCoordinatorRequest{Id: args[0]}, kringv1.CoordinatorsServiceClient.AddCoordinator)
		})
		if err != nil {
			return err
		}
		return waitForVoters(ctx, cmd, c, args[0], "", resp.GetWarnings())
	})
}

const removeCoordinatorHelp = `Remove a coordinator permanently, whether it runs or not. Its process ends. The cluster refuses its directory from
then on, and its ID cannot be used again. If it is the leader, it first hands over the leadership.

The command fails if too few of the remaining coordinators are up to decide anything: start them, or remove the failed
ones first. Use --force only if gossip is wrong about failed coordinators. If gossip is right, the
coordinators decide nothing until enough of them are back; reads and writes continue.`

func newRemoveCoordinator() *cobra.Command {
	var force bool
	cmd := coordinators.ClientCommand(&cobra.Command{
		Use: "remove ID", Short: "Remove a coordinator permanently", Long: removeCoordinatorHelp,
		Example: "  kring coordinator remove c1", Args: cli.RangeArgs(1, 1, "the ID of a coordinator"),
	}, func(ctx context.Context, cmd *cobra.Command, c *coordinators.Client, args []string) error {
		resp, err := coordinators.Call(ctx, c, &kringv1.RemoveCoordinatorRequest{Id: args[0], Force: force},
			kringv1.CoordinatorsServiceClient.RemoveCoordinator)
		if err != nil {
			return err
		}
		return waitForVoters(ctx, cmd, c, "", args[0], resp.GetWarnings())
	})
	cmd.Flags().BoolVar(&force, "force", false, "even if too few of the others seem to be up")
	return cmd
}

const replaceCoordinatorHelp = `Add the coordinator NEW, and remove OLD permanently as soon as NEW votes. Use it to move a coordinator to another
machine or to replace a lost one. Start NEW first, as for 'kring coordinator add'. It needs an ID and addresses of its
own.`

func newReplaceCoordinator() *cobra.Command {
	return coordinators.ClientCommand(&cobra.Command{
		Use: "replace OLD NEW", Short: "Replace a coordinator with another", Long: replaceCoordinatorHelp,
		Example: "  kring coordinator replace c1 c4", Args: cli.RangeArgs(2, 2, "the IDs of the old and the new coordinator"),
	}, func(ctx context.Context, cmd *cobra.Command, c *coordinators.Client, args []string) error {
		resp, err := retryUntilDiscovered(ctx, func() (*kringv1.ReplaceCoordinatorResponse, error) {
			return coordinators.Call(ctx, c, &kringv1.ReplaceCoordinatorRequest{OldId: args[0], NewId: args[1]},
				kringv1.CoordinatorsServiceClient.ReplaceCoordinator)
		})
		if err != nil {
			return err
		}
		return waitForVoters(ctx, cmd, c, args[1], args[0], resp.GetWarnings())
	})
}

const (
	votersPollInterval = 100 * time.Millisecond
	discoveryTimeout   = 5 * time.Second // time in which the others see a coordinator that has just started
)

// retryUntilDiscovered calls ask, and repeats that for up to discoveryTimeout while the coordinators have not yet seen the one to add.
func retryUntilDiscovered[R any](ctx context.Context, ask func() (R, error)) (R, error) {
	for deadline := time.Now().Add(discoveryTimeout); ; {
		resp, err := ask()
		if kverr.CodeOf(err) != kverr.NotFound || time.Now().After(deadline) || !backoff.Sleep(ctx, votersPollInterval) {
			return resp, err
		}
	}
}

// waitForVoters waits until the leader reports that the coordinator in votes and the coordinator out is removed. Either
// may be empty.
func waitForVoters(ctx context.Context, cmd *cobra.Command, c *coordinators.Client, in, out string, warnings []string) error {
	for {
		list, err := coordinators.List(ctx, c)
		if err == nil && votersChanged(list, in, out) {
			return printVoters(cmd, list, in, out, warnings)
		}
		if !backoff.Sleep(ctx, votersPollInterval) {
			if err != nil {
				return fmt.Errorf("the change was accepted, but its progress is unknown: %w", err)
			}
			return fmt.Errorf("it is not finished yet, and the coordinators continue with it: see 'kring coordinators'")
		}
	}
}

func votersChanged(list []*kringv1.CoordinatorStatus, in, out string) bool {
	voted := in == ""
	for _, s := range list {
		voted = voted || s.GetId() == in && s.GetVoter()
		if out != "" && s.GetId() == out && s.GetMember() {
			return false
		}
	}
	return voted && coordinators.HasLeader(list)
}

func printVoters(cmd *cobra.Command, list []*kringv1.CoordinatorStatus, in, out string, warnings []string) error {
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
