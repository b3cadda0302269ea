package operate

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/wording"
)

const operateHelp = `

The command returns once the coordinators have accepted the operation. Copies move afterwards, while requests continue.
--wait shows the progress until the end. If you interrupt it, or a --timeout that you have set passes, the command fails
and the operation continues. --dry-run changes nothing: it shows
what would move, why, how long that takes, and each node before and after. It fails if the change cannot finish
or would be refused.`

// operationCommand is a command that starts an operation.
type operationCommand struct {
	use, short, long, example string
	minArgs, maxArgs          int
	argNames                  string // names of the arguments, for error messages
	needsConfirmation         bool   // the operation cannot be undone
	canOverload               bool   // the cluster may refuse the operation without --force
	// registerFlags adds the command's own flags; may be nil
	registerFlags func(cmd *cobra.Command)
	// buildRequest returns the operation to start
	buildRequest func(args []string) (api.OperationRequest, error)
	// showState prints the present state, if the command has no arguments and none of the flags of a change; may be nil
	showState func(ctx context.Context, w io.Writer, c *rest.Client, format string) error
}

// operateFlags are the flags of every command that starts an operation.
type operateFlags struct {
	cli.ClientFlags
	dryRun, wait, yes bool
	force             bool
	format            string
	idempotencyKey    string
}

func (o operationCommand) command() *cobra.Command {
	var flags operateFlags
	cmd := &cobra.Command{
		Use: o.use, Short: o.short, Long: o.long + operateHelp, Example: o.example, Args: cli.RangeArgs(o.minArgs, o.maxArgs, o.argNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.showState != nil && len(args) == 0 && !flags.dryRun && !flags.wait && !cmd.Flags().Changed("none") {
				return flags.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
					ctx, cancel := context.WithTimeout(ctx, flags.Timeout)
					defer cancel()
					return o.showState(ctx, cmd.OutOrStdout(), c, flags.format)
				})
			}
			r, err := o.buildRequest(args)
			if err != nil {
				return err
			}
			return flags.WithClient(cmd, func(ctx context.Context, c *rest.Client) error { return flags.run(ctx, cmd, c, r, o.needsConfirmation) })
		},
	}
	flags.Register(cmd)
	cli.CheckedOutputFlag(cmd, &flags.format)
	f := cmd.Flags()
	f.BoolVar(&flags.dryRun, "dry-run", false, "only show what would happen")
	f.BoolVar(&flags.wait, "wait", false, "wait until the operation ends; --timeout then has no default")
	config.Replace(f, "dry-run", "wait") // --wait must not turn a dry run into a change
	f.StringVar(&flags.idempotencyKey, "idempotency-key", "", "start only one operation for all runs with this key, such as a UUID")
	if o.needsConfirmation {
		f.BoolVarP(&flags.yes, "yes", "y", false, "do not ask for confirmation")
	}
	if o.canOverload {
		f.BoolVar(&flags.force, "force", false, "start even if the remaining nodes could not carry the present load")
	}
	if o.registerFlags != nil {
		o.registerFlags(cmd)
	}
	return cmd
}

func (f *operateFlags) run(ctx context.Context, cmd *cobra.Command, c *rest.Client, r api.OperationRequest, confirm bool) error {
	confirm = confirm && !f.yes && !f.dryRun
	if confirm {
		if err := cli.CheckTerminal(cmd); err != nil {
			return err
		}
	}
	if f.dryRun {
		return f.printDryRun(ctx, cmd, c, r)
	}
	if confirm {
		plan, _, err := fetchPlan(ctx, c, r, f.Timeout)
		if err != nil {
			return err
		}
		if err := printPlan(cmd.ErrOrStderr(), r, plan, f.force); err != nil {
			return err
		}
		if err := overloadError(&r, plan, f.force); err != nil {
			return err
		}
		if err := cli.Confirm(cmd, "Continue?"); err != nil {
			return err
		}
	}
	ctx, cancel := f.WaitContext(ctx, cmd)
	defer cancel()
	key := cmp.Or(f.idempotencyKey, rand.Text())
	start := c.StartOperation
	if f.force {
		start = c.ForceOperation
	}
	op, err := cli.CallWithTimeout(ctx, f.Timeout, func(ctx context.Context) (*api.Operation, error) {
		return start(ctx, r, key)
	})
	if err != nil {
		return err
	}
	return f.reportOperation(ctx, cmd, c, op)
}

// reportOperation prints the operation that was started. With --wait, it first waits for its end.
func (f *operateFlags) reportOperation(ctx context.Context, cmd *cobra.Command, c *rest.Client, op *api.Operation) error {
	if f.wait {
		if op.Message != "" {
			fmt.Fprintln(cmd.ErrOrStderr(), output.Printable(op.Message))
		}
		var err error
		if op, err = f.awaitOperation(ctx, cmd, c, op); err != nil {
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
		return wording.Plural(r.Replicas, "copy")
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
		return fmt.Sprintf("%s to move", wording.Plural(copies, "copy"))
	}
	return fmt.Sprintf("%s to move, about %s", wording.Plural(copies, "copy"), output.Size(bytes))
}
