package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/coordinators"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/coordinator"
	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const rebuildHelp = `Create a coordinator's data directory from the records of the nodes, after all coordinators were lost without a
backup. Each node keeps the newest configuration of its partitions. Leave the nodes running, or start them: they wait
for a coordinator and answer.

All nodes must answer. One address is enough, because nodes know each other; if all nodes were restarted, give all
addresses. If a node is permanently lost, name it with --accept-missing. If that node was the last to know of a
change, writes acknowledged since then are lost.

The command shows what it found and what is unknown, and asks before it writes. Then start that coordinator and add
others. It asks the nodes once more before it decides anything.

If the members have identities, give admin.pem with --identity. The tokens are those that the nodes know.`

type rebuildFlags struct {
	restoreFlags
	config      coordinator.RebuildConfig
	timeout     time.Duration
	dryRun, yes bool
	identity    string
}

func newRebuild() *cobra.Command {
	flags := &rebuildFlags{}
	cmd := &cobra.Command{
		Use: "rebuild", Short: "Create a coordinator's data directory from the nodes' records", Long: rebuildHelp,
		Example: "  kring coordinator rebuild --id c1 --data /var/lib/kring/c1 \\\n      --raft 10.0.0.1:7101 --nodes 10.0.0.4:7200,10.0.0.5:7200",
		Args:    cli.RangeArgs(0, 0, "no arguments"),
		RunE:    func(cmd *cobra.Command, _ []string) error { return flags.run(cmd) },
	}
	flags.register(cmd)
	f := cmd.Flags()
	f.StringSliceVar(&flags.config.Nodes, "nodes", nil, "the --listen addresses of nodes, separated by commas")
	f.StringSliceVar(&flags.config.AcceptMissing, "accept-missing", nil, "IDs of permanently lost nodes, separated by commas")
	f.Uint32Var(&flags.config.Settings.Partitions, "partitions", 0, "number of partitions, if no node knows it; a wrong one is refused")
	f.Uint32Var(&flags.config.Settings.Replicas, "replicas", ring.DefaultReplicas, "copies of each partition, if no node knows it")
	f.Uint32Var(&flags.config.Settings.MinInSync, "min-insync", coordinator.DefaultMinInSync, "in-sync copies that a partition needs to serve, if no node knows it")
	f.StringVar(&flags.identity, "identity", "", "admin.pem of a cluster with identities")
	f.DurationVar(&flags.timeout, "timeout", cli.WaitTimeout, "how long to wait")
	f.BoolVar(&flags.dryRun, "dry-run", false, "only show what the nodes know")
	f.BoolVarP(&flags.yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

// errDryRun ends a run with --dry-run, which writes nothing.
var errDryRun = errors.New("nothing was made")

func (f *rebuildFlags) run(cmd *cobra.Command) error {
	if len(f.config.Nodes) == 0 {
		return exit.Usagef("no --nodes: name nodes by their --listen, such as --nodes 10.0.0.4:7200")
	}
	if s := f.config.Settings; s.Partitions > 0 {
		if err := s.Validate(); err != nil {
			return exit.With(exit.Usage, err)
		}
	}
	var err error
	if f.config.RestoreConfig, err = f.restoreFlags.config(); err != nil {
		return err
	}
	if f.identity != "" {
		if f.config.DialOptions, err = identity.AdminOptions(f.identity, identity.Node); err != nil {
			return exit.With(exit.Usage, err)
		}
		f.config.Secure = true
	}
	if !f.yes && !f.dryRun {
		if err := cli.CheckTerminal(cmd); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), f.timeout)
	defer cancel()
	shown := false
	var found *coordinator.Rebuilt
	err = f.createDataDir(func() (err error) {
		found, err = coordinator.Rebuild(ctx, f.config, func(found *coordinator.Rebuilt) error {
			shown = true
			return f.confirm(cmd, found)
		})
		return err
	})
	switch {
	case errors.Is(err, errDryRun):
		return nil
	case err != nil && found != nil && !shown:
		found.Unsure = nil // err contains it
		return errors.Join(printRebuildSummary(cmd.ErrOrStderr(), found), err)
	case errors.Is(err, coordinator.ErrMissingNodes) && f.identity == "":
		return fmt.Errorf("%w (if the members have identities, give admin.pem with --identity)", err)
	case err != nil:
		return err
	}
	return printRestored(cmd.OutOrStdout(), &f.restoreFlags, fmt.Sprintf("cluster %s, according to %s", found.Settings.ClusterID,
		strings.Join(found.Answered, ", ")))
}

// confirm prints what was found. Unless --yes is set, it asks the operator to confirm.
func (f *rebuildFlags) confirm(cmd *cobra.Command, found *coordinator.Rebuilt) error {
	if f.dryRun {
		return errors.Join(printRebuildSummary(cmd.OutOrStdout(), found), errDryRun)
	}
	if err := printRebuildSummary(cmd.ErrOrStderr(), found); err != nil || f.yes {
		return err
	}
	return cli.Confirm(cmd, "Are all coordinators of this cluster lost, and is "+f.data+" to be made?")
}

func printRebuildSummary(w io.Writer, found *coordinator.Rebuilt) error {
	s := found.Settings
	table := fmt.Sprintf("version %d, held by a node", found.TableVersion)
	if found.TableVersion == 0 {
		table = "held by no node, since all were restarted: put together from their disks"
	}
	lines := []string{
		"cluster     " + s.ClusterID,
		fmt.Sprintf("partitions  %d, %s each, %d needed to write", s.Partitions, wording.Plural(s.Replicas, "copy"), s.MinInSync),
		"nodes       " + strings.Join(found.Nodes, ", "),
		"answered    " + strings.Join(found.Answered, ", "),
		"table       " + table,
		fmt.Sprintf("restored    %s before", wording.Plural(found.Restores, "time")),
		"tokens      " + tokensText(found),
		"not known   operations under way, events, limits of moves, nodes and directories that were retired: only coordinators kept them",
	}
	if found.TableVersion == 0 {
		lines = append(lines, "not known   weights and zones that were set, which nodes drained, and nodes without a copy that did not answer")
	}
	for _, u := range found.Unsure {
		lines = append(lines, "warning: "+u+": writes acknowledged since would be lost")
	}
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}

func tokensText(found *coordinator.Rebuilt) string {
	switch {
	case found.Open:
		return "none was ever created: every request is allowed"
	case len(found.Tokens) == 0:
		return "no node knows any: all requests are refused until you run 'kring token create'; the name anonymous stands for requests without one"
	}
	return strings.Join(found.Tokens, ", ")
}

const acceptMissingHelp = `Tell restored coordinators not to wait for these nodes. Restored coordinators ask every node before they decide
anything, because a node may know of newer changes. If a node that you name was the last to know of one, writes
acknowledged since then are lost. 'kring status' shows which nodes they wait for.`

func newAcceptMissing() *cobra.Command {
	var flags coordinators.Flags
	var yes bool
	cmd := &cobra.Command{
		Use: "accept-missing NODE...", Short: "Let restored coordinators continue without lost nodes", Long: acceptMissingHelp,
		Example: "  kring coordinator accept-missing n3", Args: cli.RangeArgs(1, ring.MaxMembers, "the IDs of nodes"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := confirmMissingNodes(cmd, yes, args); err != nil {
				return err
			}
			return flags.Call(cmd, func(ctx context.Context, c *coordinators.Client) error {
				_, err := coordinators.Call(ctx, c, &kringv1.AcceptMissingRequest{NodeIds: args}, kringv1.CoordinatorsServiceClient.AcceptMissing)
				if err != nil {
					return err
				}
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "not waiting for %s\n", strings.Join(args, ", "))
				return err
			})
		},
	}
	flags.Register(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func confirmMissingNodes(cmd *cobra.Command, yes bool, nodes []string) error {
	if yes {
		return nil
	}
	if file, ok := cmd.InOrStdin().(*os.File); ok && !cli.IsTerminal(file) {
		return exit.Usagef("standard input is not a terminal: confirm with --yes")
	}
	return cli.Confirm(cmd, fmt.Sprintf("Everything that only %s knew is lost, acknowledged writes included. Continue?", strings.Join(nodes, ", ")))
}
