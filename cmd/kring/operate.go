package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/internal/wording"
	"github.com/kringdb/kring/ring"
)

const operateHelp = `

The command returns once the coordinators have accepted the operation. Copies move afterwards, while requests continue.
--wait shows the progress until the end; if you interrupt it, the operation continues. --dry-run changes nothing: it shows
what would move, why, how long that takes, and each node before and after. It fails if the change cannot finish.`

const severalHelp = `

If several nodes must go, name them all. One operation plans them together, so no copy moves to a node that leaves too.`

// operate is a command that starts an operation.
type operate struct {
	use, short, long, example string
	least, most               int
	what                      string // names of the arguments, for error messages
	asks                      bool   // for confirmation, because the operation cannot be undone
	// register adds the command's own flags; may be nil
	register func(cmd *cobra.Command)
	// request returns the operation to start
	request func(args []string) (api.OperationRequest, error)
}

// operateFlags are the flags of every command that starts an operation.
type operateFlags struct {
	clientFlags
	dryRun, wait, yes bool
	format            string
	key               string
}

func (o operate) command() *cobra.Command {
	var flags operateFlags
	cmd := &cobra.Command{
		Use: o.use, Short: o.short, Long: o.long + operateHelp, Example: o.example, Args: cli.Arguments(o.least, o.most, o.what),
		RunE: func(cmd *cobra.Command, args []string) error {
			if flags.dryRun && flags.wait {
				return exit.Usagef("--dry-run starts nothing that --wait could wait for: give one of them")
			}
			r, err := o.request(args)
			if err != nil {
				return err
			}
			return flags.session(cmd, func(ctx context.Context, c *rest.Client) error { return flags.run(ctx, cmd, c, r, o.asks) })
		},
	}
	flags.register(cmd)
	cli.CheckedOutputFlag(cmd, &flags.format)
	f := cmd.Flags()
	f.BoolVar(&flags.dryRun, "dry-run", false, "only show what would happen")
	f.BoolVar(&flags.wait, "wait", false, "show the progress until the operation ends")
	f.StringVar(&flags.key, "idempotency-key", "", "start only one operation for all runs with this key, such as a UUID")
	if o.asks {
		f.BoolVarP(&flags.yes, "yes", "y", false, "do not ask for confirmation")
	}
	if o.register != nil {
		o.register(cmd)
	}
	return cmd
}

func (f *operateFlags) run(ctx context.Context, cmd *cobra.Command, c *rest.Client, r api.OperationRequest, asks bool) error {
	asks = asks && !f.yes && !f.dryRun
	if asks {
		if err := somebodyToAsk(cmd); err != nil {
			return err
		}
	}
	if f.dryRun {
		return dryRun(ctx, cmd, c, r, f.timeout, f.format)
	}
	if asks {
		plan, _, err := try(ctx, c, r, f.timeout)
		if err != nil {
			return err
		}
		if err := printPlan(cmd.ErrOrStderr(), r, plan); err != nil {
			return err
		}
		if err := confirm(cmd, "Continue?"); err != nil {
			return err
		}
	}
	key := cmp.Or(f.key, rand.Text())
	op, err := within(ctx, f.timeout, func(ctx context.Context) (*api.Operation, error) { return c.Start(ctx, r, key) })
	if err != nil {
		return err
	}
	return f.follow(ctx, cmd, c, op)
}

// follow prints the operation that was started. With --wait, it first waits for its end.
func (f *operateFlags) follow(ctx context.Context, cmd *cobra.Command, c *rest.Client, op *api.Operation) error {
	if f.wait {
		if op.Message != "" {
			fmt.Fprintln(cmd.ErrOrStderr(), output.Printable(op.Message))
		}
		var err error
		if op, err = f.waitFor(ctx, cmd, c, op); err != nil {
			return err
		}
	}
	if f.format == output.JSON {
		return writeOperation(cmd.OutOrStdout(), op)
	}
	if f.wait {
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\n", operationText(&op.OperationRequest), stateText(op))
		return err
	}
	text := copiesToMove(op.CopiesTotal, op.BytesTotal)
	if op.Message != "" {
		text += "\n  " + output.Printable(op.Message)
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "operation %d, %s: %s\nFollow it: kring operation wait %d\n", op.ID,
		operationText(&op.OperationRequest), text, op.ID)
	return err
}

func somebodyToAsk(cmd *cobra.Command) error {
	if file, ok := cmd.InOrStdin().(*os.File); ok && !cli.IsTerminal(file) {
		return exit.Usagef("standard input is not a terminal: confirm with --yes, or look first with --dry-run")
	}
	return nil
}

// confirm asks the operator. Any answer but yes is an error.
func confirm(cmd *cobra.Command, question string) error {
	if _, err := fmt.Fprintf(cmd.ErrOrStderr(), "%s [y/N] ", question); err != nil {
		return err
	}
	answer, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return fmt.Errorf("not confirmed: nothing was changed")
}

// operationText describes an operation in a few words.
func operationText(r *api.OperationRequest) string {
	switch r.Kind {
	case "replace":
		return "replace " + r.Node + " by " + r.By
	case "set_weight":
		if r.Weight == 0 {
			return "weight of " + r.Node + " as started with"
		}
		return fmt.Sprintf("weight %d of %s", r.Weight, r.Node)
	case "set_zone":
		switch {
		case r.None:
			return "no zone of " + r.Node
		case r.Zone == "":
			return "zone of " + r.Node + " as started with"
		}
		return "zone " + r.Zone + " of " + r.Node
	case "set_replication":
		return fmt.Sprintf("%d copies", r.Replicas)
	case "set_groups":
		if r.GroupSize == 0 {
			return "no groups"
		}
		return fmt.Sprintf("groups of %d", r.GroupSize)
	case "rebalance":
		if r.Add > 0 {
			return "add " + wording.Plural(int(r.Add), "node")
		}
		return r.Kind
	}
	return r.Kind + " " + strings.Join(r.Subjects(), " ")
}

func copiesToMove(copies int, bytes uint64) string {
	switch {
	case copies == 0:
		return "no copies to move"
	case bytes == 0:
		return fmt.Sprintf("%d copies to move", copies)
	}
	return fmt.Sprintf("%d copies to move, about %s", copies, output.Size(bytes))
}

func newDrain() *cobra.Command {
	return operate{
		use: "drain NODE...", short: "Move all copies off a node", least: 1, most: ring.MaxMembers, what: "NODE",
		long: `Move all copies of NODE to other nodes. NODE remains a member. You can then stop it, remove it, or return its share
with "kring undrain". Each copy is complete on another node before NODE deletes it. The command fails if too few
other nodes are up for the number of copies.` + severalHelp,
		example: "  kring drain n3 --dry-run\n  kring drain n3 --wait\n  kring drain n4 n5 --wait",
		request: nodeRequest("drain"),
	}.command()
}

func nodeRequest(kind string) func([]string) (api.OperationRequest, error) {
	return func(args []string) (api.OperationRequest, error) {
		if len(args) > 1 {
			return api.OperationRequest{Kind: kind, Nodes: &args}, nil
		}
		return api.OperationRequest{Kind: kind, Node: args[0]}, nil
	}
}

func newUndrain() *cobra.Command {
	return operate{
		use: "undrain NODE", short: "Return its share to a drained node", least: 1, most: 1, what: "NODE",
		long:    `End the drain of NODE, finished or not, and return its share of the copies.`,
		example: "  kring undrain n3 --wait", request: nodeRequest("undrain"),
	}.command()
}

func newRemove() *cobra.Command {
	return operate{
		use: "remove NODE...", short: "Remove a node permanently", least: 1, most: ring.MaxMembers, what: "NODE", asks: true,
		long: `Move all copies of NODE to other nodes, and then remove it from the cluster. If NODE is down, its copies are
re-replicated from the others. The cluster refuses its data directory from then on: empty it before the node joins
again. Until the last copy has moved, you can undo this with "kring operation cancel".` + severalHelp,
		example: "  kring remove n3 --dry-run\n  kring remove n3 --yes --wait\n  kring remove n4 n5 --yes --wait", request: nodeRequest("remove"),
	}.command()
}

func newReplace() *cobra.Command {
	return operate{
		use: "replace OLD NEW", short: "Replace a node with another", least: 2, most: 2, what: "OLD and NEW", asks: true,
		long: `Move the copies of OLD to NEW, and then remove OLD. The cluster refuses the data directory of OLD from then on. OLD may
be down. NEW inherits the weight of OLD, unless it has a weight other than 100.

Run this command first, and then start NEW with "kring node --id NEW --data DIR --join …". Each copy then moves once. If
NEW runs already, it has begun to receive copies as an additional node, and more copies move.

To replace only the disk of a node, start the node with an empty directory instead.`,
		example: "  kring replace n3 n7 --dry-run\n  kring replace n3 n7 --yes     # and then start n7",
		request: func(args []string) (api.OperationRequest, error) {
			return api.OperationRequest{Kind: "replace", Node: args[0], By: args[1]}, nil
		},
	}.command()
}

// asStarted is the argument that restores the setting with which the node was started.
const asStarted = "default"

func newWeight() *cobra.Command {
	return operate{
		use: "weight NODE N", short: "Change a node's share of the data", least: 2, most: 2, what: "NODE and N",
		long: `Set the weight of NODE: 100 is the normal share of copies and primaries, 200 is twice as much, 50 is half. It overrides
the node's --weight, also after restarts, until you set it to "default".`,
		example: "  kring weight n3 200 --dry-run\n  kring weight n3 200 --wait\n  kring weight n3 default",
		request: func(args []string) (api.OperationRequest, error) {
			r := api.OperationRequest{Kind: "set_weight", Node: args[0]}
			if args[1] == asStarted {
				return r, nil
			}
			n, err := parse.Uint(args[1], 32)
			if err != nil || n == 0 {
				return r, exit.Usagef("weight %q: write a whole number above 0, 100 is the common share; or default", args[1])
			}
			r.Weight = uint32(n)
			return r, nil
		},
	}.command()
}

func newZone() *cobra.Command {
	var none bool
	return operate{
		use: "zone NODE [ZONE]", short: "Change the zone of a node", least: 1, most: 2, what: "NODE and ZONE, or NODE and --none",
		long: `Set the zone of NODE. Copies of a partition are spread over as many zones as possible. The setting overrides the node's
--zone, also after restarts, until you set it to "default". With --none, NODE is a zone of its own.`,
		example: "  kring zone n3 rack-2 --dry-run\n  kring zone n3 rack-2 --wait\n  kring zone n3 --none\n  kring zone n3 default",
		register: func(cmd *cobra.Command) {
			cmd.Flags().BoolVar(&none, "none", false, "no zone, even if the node was started with one")
		},
		request: func(args []string) (api.OperationRequest, error) {
			r := api.OperationRequest{Kind: "set_zone", Node: args[0], None: none}
			switch {
			case none != (len(args) == 1):
				return r, exit.Usagef("give a ZONE, or --none for no zone: one of them")
			case none || args[1] == asStarted:
				return r, nil
			case args[1] == "":
				return r, exit.Usagef("the zone is empty: write its name, default for what the node was started with, or --none for no zone")
			}
			r.Zone = args[1]
			return r, nil
		},
	}.command()
}

func newReplicas() *cobra.Command {
	var minInSync uint32
	return operate{
		use: "replicas N", short: "Change the number of copies", least: 1, most: 1, what: "N", asks: true,
		long: `Keep N copies of each partition, 1 to 7. The cluster needs at least as many nodes. If N is lower than before, surplus
copies are deleted. A partition serves only with --min-insync copies in sync; without the flag that number stays, or
falls with N.`,
		example: "  kring replicas 2 --dry-run\n  kring replicas 3 --min-insync 2 --wait",
		register: func(cmd *cobra.Command) {
			cmd.Flags().Uint32Var(&minInSync, "min-insync", 0, "in-sync copies that a partition needs to serve, 1 to N; 0: unchanged")
		},
		request: func(args []string) (api.OperationRequest, error) {
			n, err := parse.Uint(args[0], 32)
			if err != nil || n == 0 {
				return api.OperationRequest{}, exit.Usagef("%q copies: write a whole number, 1 to 7", args[0])
			}
			return api.OperationRequest{Kind: "set_replication", Replicas: uint32(n), MinInSync: minInSync}, nil
		},
	}.command()
}
