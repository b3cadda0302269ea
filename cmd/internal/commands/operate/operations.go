package operate

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/parse"
)

var operationsHelp = fmt.Sprintf(`List the running operations and the newest %d that have ended. Joins of nodes are operations too, and nodes that join
together share one line. With ID, show only that one.

DONE is the share of the bytes that has moved. For a finished operation, MOVED shows what it moved. MINIMUM shows what
an ideal plan moves, and how long that takes if all nodes send at the rate limit.

A second table shows what clients saw in the 10 s before each operation, during it, and in the 10 s after it. ? stands
for what was not measured. An operation without requests has no line there.`,
	state.MaxEndedOperations)

func newOperations() *cobra.Command {
	return cli.GetCommand[api.Operations]{
		Use: "operations [ID]", Short: "List operations and their progress", Long: operationsHelp,
		Example:   "  kring operations\n  kring operations 812\n  kring operations 812 -o json | jq .progress",
		Arguments: cli.RangeArgs(0, 1, "at most an ID"),
		Request: func(args []string) (string, url.Values, error) {
			if len(args) == 0 {
				return api.OperationsPath, nil, nil
			}
			id, err := operationID(args[0])
			return api.OperationPath(id), nil, err
		},
		PrintTable: printOperations,
	}.Command()
}

func operationID(text string) (uint64, error) {
	id, err := parse.Uint(text, 64)
	if err != nil || id == 0 {
		return 0, exit.Usagef("ID %q: operations have whole numbers, which kring operations lists", text)
	}
	return id, nil
}

func printOperations(w io.Writer, v *api.Operations) error {
	if len(v.Operations) == 0 {
		_, err := fmt.Fprintln(w, "No operations.")
		return err
	}
	var rows [][]string
	changes := v.Changes()
	for _, op := range changes {
		rows = append(rows, operationRow(&op))
	}
	head := []string{
		"ID", "OPERATION", "STATE", "MOVED", "LEFT", "RATE", "ETA", "DONE", "MINIMUM", "STARTED", "MESSAGE",
	}
	if err := output.WriteTable(w, head, rows); err != nil {
		return err
	}
	return printImpacts(w, changes)
}

func operationRow(op *api.Operation) []string {
	row := []string{
		strconv.FormatUint(op.ID, 10), operationText(&op.OperationRequest), op.Label(), "", "", "", "", "", "",
		op.Started.Local().Format("Jan 2 15:04:05"), op.Message,
	}
	if op.Together != nil {
		ids := make([]string, len(op.Together.Operations))
		for i, id := range op.Together.Operations {
			ids[i] = strconv.FormatUint(id, 10)
		}
		row[0] = strings.Join(ids, ",")
	}
	if op.Ended != nil && op.State == "done" {
		row[2] += " after " + durationText(op.Ended.Sub(op.Started))
	}
	if op.Ended != nil && op.Moved != nil {
		row[3] = amountText(op.Moved)
	}
	if op.Minimum != nil {
		row[8] = minimumText(op.Minimum)
	}
	if p := op.Progress; p != nil {
		total := max(op.CopiesTotal, p.CopiesLeft)
		row[7] = fmt.Sprintf("%d%%", op.Percent())
		row[3] = fmt.Sprintf("%d of %d", total-p.CopiesLeft, total)
		row[4] = output.Size(p.BytesLeft)
		if p.BytesPerSecond > 0 {
			row[5] = output.Size(p.BytesPerSecond) + "/s"
		}
		if p.EtaMillis > 0 {
			row[6] = durationText(time.Duration(p.EtaMillis) * time.Millisecond)
		}
	}
	return row
}

const operationHelp = `Pause, resume or cancel an operation, or wait for its end.

A paused operation starts no new moves; running ones finish. Cancel restores the previous setting: the node no
longer drains, or its weight, its zone or the number of copies is as before. Copies that have moved return only as far
as balance needs it. If you cancel a join, the node is drained: 'kring operations' shows the progress.`

func newOperation() *cobra.Command {
	cmd := &cobra.Command{
		Use: "operation", Short: "Pause, resume, cancel or wait for an operation", Long: operationHelp,
		Example: "  kring operation pause 812\n  kring operation wait 812",
		Args:    cli.RangeArgs(0, 0, "no arguments"),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	for _, verb := range []string{"pause", "resume", "cancel"} {
		cmd.AddCommand(newOperationVerb(verb))
	}
	cmd.AddCommand(newOperationWait())
	return cmd
}

func newOperationVerb(verb string) *cobra.Command {
	var (
		flags  cli.ClientFlags
		format string
	)
	cmd := &cobra.Command{
		Use: verb + " ID", Short: strings.ToUpper(verb[:1]) + verb[1:] + " an operation", Long: operationHelp,
		Example: "  kring operation " + verb + " 812", Args: cli.RangeArgs(1, 1, "ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := operationID(args[0])
			if err != nil {
				return err
			}
			return flags.Call(cmd, func(ctx context.Context, c *rest.Client) error {
				op, err := c.ChangeOperation(ctx, id, verb)
				if err != nil {
					return err
				}
				return printOperation(cmd.OutOrStdout(), format, op)
			})
		},
	}
	flags.Register(cmd)
	cli.CheckedOutputFlag(cmd, &format)
	return cmd
}

func printOperation(w io.Writer, format string, op *api.Operation) error {
	if format == output.JSON {
		return writeOperation(w, op)
	}
	_, err := fmt.Fprintf(w, "operation %d, %s: %s\n", op.ID, operationText(&op.OperationRequest), outcomeText(op))
	return err
}

// writeOperation writes an operation as JSON. Scripts find every field, also those that the gateway omits because they are empty.
func writeOperation(w io.Writer, op *api.Operation) error {
	b, err := json.Marshal(op)
	if err != nil {
		return err
	}
	object := map[string]any{"message": "", "ended": nil, "progress": nil}
	decoder := json.NewDecoder(bytes.NewReader(b))
	decoder.UseNumber()
	if err := decoder.Decode(&object); err != nil {
		return err
	}
	return output.WriteJSON(w, object)
}

func newOperationWait() *cobra.Command {
	flags := operateFlags{wait: true}
	cmd := &cobra.Command{
		Use: "wait ID", Short: "Show the progress of an operation until it ends",
		Long: `Show the progress of an operation on standard error until it ends. The exit code is 0 if it is done, and 1 if it was
canceled or has failed. If you set --timeout, the command also fails after that time, and the operation continues.`,
		Example: "  kring operation wait 812", Args: cli.RangeArgs(1, 1, "ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := operationID(args[0])
			if err != nil {
				return err
			}
			return flags.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
				ctx, cancel := flags.WaitContext(ctx, cmd)
				defer cancel()
				return flags.reportOperation(ctx, cmd, c, &api.Operation{ID: id})
			})
		},
	}
	flags.Register(cmd)
	cli.CheckedOutputFlag(cmd, &flags.format)
	return cmd
}
