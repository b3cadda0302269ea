package operate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/wording"
)

// fetchPlan returns the plan of an operation, decoded and as JSON.
func fetchPlan(
	ctx context.Context, c *rest.Client, r api.OperationRequest, timeout time.Duration,
) (*api.Preview, json.RawMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return c.PreviewOperation(ctx, r)
}

// dryRun is printDryRun for a command without operateFlags.
func dryRun(ctx context.Context, cmd *cobra.Command, c *rest.Client, r api.OperationRequest, timeout time.Duration, format string) error {
	flags := operateFlags{format: format}
	flags.Timeout = timeout
	return flags.printDryRun(ctx, cmd, c, r)
}

// printDryRun prints the plan of an operation. It returns an error if the operation cannot finish or would be refused.
func (f *operateFlags) printDryRun(
	ctx context.Context, cmd *cobra.Command, c *rest.Client, r api.OperationRequest,
) error {
	plan, raw, err := fetchPlan(ctx, c, r, f.Timeout)
	if err != nil {
		return err
	}
	if f.format == output.JSON {
		err = output.WriteJSON(cmd.OutOrStdout(), raw)
	} else {
		err = printPlan(cmd.OutOrStdout(), r, plan, f.force)
	}
	if err != nil {
		return err
	}
	if v := plan.Verdict; v != nil && !v.Finishes {
		return errors.New(operationText(&r) + " cannot finish: " + output.Printable(v.Obstacle))
	}
	return overloadError(&r, plan, f.force)
}

// overloadError returns an error if the cluster would refuse the operation.
func overloadError(r *api.OperationRequest, p *api.Preview, force bool) error {
	if p.Overload == "" || force {
		return nil
	}
	return errors.New(operationText(r) + " is refused: " + output.Printable(p.Overload))
}

// printPlan prints what an operation would do.
func printPlan(w io.Writer, r api.OperationRequest, p *api.Preview, force bool) error {
	text := operationText(&r) + ": " + copiesToMove(p.Copies, p.Bytes)
	if surplus := surplusCopies(p.Nodes); p.Copies == 0 && surplus > 0 {
		text = fmt.Sprintf("%s: %s to delete", operationText(&r), wording.Plural(surplus, "surplus copy"))
	}
	if v := p.Verdict; v != nil && !v.Finishes && p.Copies == 0 {
		text = operationText(&r) + ": no copies can move"
	}
	if p.DurationMillis > 0 {
		text += fmt.Sprintf(", roughly %s at the present limits and load", durationText(time.Duration(p.DurationMillis)*time.Millisecond))
	}
	text = output.Escape(text) + "\n"
	for _, note := range p.Notes {
		text += "  " + output.Printable(note) + "\n"
	}
	reasons := map[string]int{}
	var order []string
	for _, m := range p.Moves {
		reasons[m.Reason]++
		if reasons[m.Reason] == 1 {
			order = append(order, m.Reason)
		}
	}
	for i, reason := range order {
		order[i] = fmt.Sprintf("%s %d", reason, reasons[reason])
	}
	if len(order) > 1 {
		text += "  moves by reason: " + output.Escape(strings.Join(order, ", ")) + "\n"
	}
	if _, err := fmt.Fprintln(w, text); err != nil {
		return err
	}
	if err := printBalance(w, p.Nodes); err != nil {
		return err
	}
	if err := printUtilization(w, p.Utilization); err != nil {
		return err
	}
	return printVerdict(w, p.Verdict, p.Overload != "" && !force)
}

// printUtilization prints how full each node is before and after.
func printUtilization(w io.Writer, nodes []api.UtilizationChange) error {
	if len(nodes) == 0 {
		return nil
	}
	rows := make([][]string, len(nodes))
	for i, n := range nodes {
		cpu, disk, space := n.Before.Cells()
		cpuThen, diskThen, spaceThen := n.After.Cells()
		rows[i] = []string{n.Node, cpu, cpuThen, disk, diskThen, space, spaceThen}
	}
	if _, err := fmt.Fprintln(w); err != nil {
		return err
	}
	return output.WriteTable(w, []string{"NODE", "CPU", "THEN", "DISK TIME", "THEN", "SPACE", "THEN"}, rows)
}

// surplusCopies returns how many copies fewer there are afterwards.
func surplusCopies(nodes []api.Balance) int {
	surplus := 0
	for i := range nodes {
		surplus += nodes[i].CopiesBefore - nodes[i].CopiesAfter
	}
	return surplus
}

// printBalance prints each node before and after. It has a size only if the gateway has sent it for some node.
func printBalance(w io.Writer, nodes []api.Balance) error {
	head, rows := []string{"NODE", "COPIES", "THEN", "SHARE", "LEADS", "THEN"}, make([][]string, len(nodes))
	for i, n := range nodes {
		rows[i] = []string{
			n.Node, strconv.Itoa(n.CopiesBefore), strconv.Itoa(n.CopiesAfter), fmt.Sprintf("%.0f", n.Share),
			strconv.Itoa(n.PrimariesBefore), strconv.Itoa(n.PrimariesAfter),
		}
	}
	for _, column := range []struct {
		title string
		of    func(api.Balance) *api.Sizes
	}{
		{"BYTES", func(n api.Balance) *api.Sizes { return n.Bytes }},
		{"DISK USED", func(n api.Balance) *api.Sizes { return n.DiskUsed }},
		{"DISK FREE", func(n api.Balance) *api.Sizes { return n.DiskFree }},
	} {
		if !slices.ContainsFunc(nodes, func(n api.Balance) bool { return column.of(n) != nil }) {
			continue
		}
		head = append(head, column.title, "THEN")
		for i, n := range nodes {
			if sizes := column.of(n); sizes != nil {
				rows[i] = append(rows[i], output.Size(sizes.Before), output.Size(sizes.After))
			} else {
				rows[i] = append(rows[i], "-", "-")
			}
		}
	}
	return output.WriteTable(w, head, rows)
}

// printVerdict prints the warnings, and whether the change can finish.
func printVerdict(w io.Writer, v *api.Verdict, refused bool) error {
	if v == nil {
		return nil
	}
	text := "\n"
	for _, warning := range v.Warnings {
		text += "Warning: " + output.Printable(warning) + "\n"
	}
	switch {
	case !v.Finishes:
		text += "Verdict: the change cannot finish; " + output.Printable(v.Obstacle)
	case refused:
		text += "Verdict: the change is refused without --force"
	default:
		text += "Verdict: the change can finish"
	}
	_, err := fmt.Fprintln(w, text)
	return err
}
