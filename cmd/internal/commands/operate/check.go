package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/wording"
)

const checkHelp = `Start a check of all data now. Each node reads everything that it stores, verifies the checksums, and compares its
copies with other replicas. Clients may write meanwhile. Nodes also do this automatically, by default once a week.

A node that finds damage fetches the damaged piece from other replicas, and continues to serve. If that fails, or if copies
differ, 'kring status' shows it.

The check reads at the rate of moves ('kring rebalance'), and leaves most CPU time to clients. It resumes after a
restart. --wait shows the progress until the end; if you interrupt it, the check continues. With --wait, the exit code is
1 if copies differ, if damage cannot be repaired, or if some data was not checked.`

const (
	checkPollInterval   = 500 * time.Millisecond
	checkReportInterval = 5 * time.Second
	// checkStallTimeout is how long --wait waits for a node or for the gateway if they do not answer. Both may be restarting.
	checkStallTimeout = 2 * time.Minute
)

type checkFlags struct {
	cli.ClientFlags
	format       string
	wait, status bool
}

func newCheck() *cobra.Command {
	var flags checkFlags
	cmd := &cobra.Command{
		Use: "check", Short: "Verify all stored data, and compare the replicas", Long: checkHelp,
		Example: "  kring check --wait\n  kring check --status", Args: cli.RangeArgs(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return flags.WithClient(cmd, func(ctx context.Context, c *rest.Client) error { return flags.run(ctx, cmd, c) })
		},
	}
	flags.Register(cmd)
	cli.CheckedOutputFlag(cmd, &flags.format)
	cmd.Flags().BoolVar(&flags.wait, "wait", false, "wait until the check ends; --timeout then has no default")
	cmd.Flags().BoolVar(&flags.status, "status", false, "start nothing: show the running check, or the last one")
	return cmd
}

func (f *checkFlags) run(ctx context.Context, cmd *cobra.Command, c *rest.Client) error {
	ctx, cancel := f.WaitContext(ctx, cmd)
	defer cancel()
	first := c.StartCheck
	if f.status {
		first = c.CheckStatus
	}
	v, err := cli.CallWithTimeout(ctx, f.Timeout, first)
	if err != nil {
		return err
	}
	begun, refilled := v, false
	var unfilled error
	if f.wait {
		if v, err = f.awaitCheck(ctx, cmd.ErrOrStderr(), c, begun); err != nil {
			return err
		}
		unfilled = f.awaitRefill(ctx, cmd.ErrOrStderr(), c.StableHealthCheck(time.Second), replacedNodes(begun, v))
		refilled = unfilled == nil
	}
	if f.format == output.JSON {
		err = output.WriteJSON(cmd.OutOrStdout(), v)
	} else {
		err = printCheck(cmd.OutOrStdout(), begun, v, refilled, time.Now())
	}
	switch {
	case err != nil:
		return err
	case f.wait:
		return errors.Join(checkFindingsError(begun, v), unfilled)
	case !f.status && f.format != output.JSON:
		_, err = fmt.Fprintln(cmd.OutOrStdout(), "Follow it: kring check --status --wait")
	}
	return err
}

// awaitCheck returns the state once the nodes that were checking in begun have ended.
func (f *checkFlags) awaitCheck(ctx context.Context, progress io.Writer, c *rest.Client, begun *api.Check) (*api.Check, error) {
	ticker := time.NewTicker(checkPollInterval)
	defer ticker.Stop()
	for heard, reported := time.Now(), time.Now(); ; {
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("%s; the check continues: kring check --status", waitEndText(ctx))
		case <-ticker.C:
		}
		v, err := cli.CallWithTimeout(ctx, f.Timeout, c.CheckStatus)
		if err != nil {
			if time.Since(heard) > checkStallTimeout {
				return nil, err
			}
			continue
		}
		running, silent := countUnfinishedChecks(begun, v)
		if silent == 0 || running > 0 {
			heard = time.Now()
		}
		if running == 0 && (silent == 0 || time.Since(heard) > checkStallTimeout) {
			return v, nil
		}
		if time.Since(reported) >= checkReportInterval {
			reported = time.Now()
			fmt.Fprintln(progress, checkProgressText(v))
		}
	}
}

// replacedNodes returns the nodes that have another store than in begun.
func replacedNodes(begun, v *api.Check) (nodes []string) {
	for i := range v.Nodes {
		if was := nodeCheck(begun, v.Nodes[i].Node); was != nil && was.Store != v.Nodes[i].Store {
			nodes = append(nodes, was.Node)
		}
	}
	return nodes
}

// awaitRefill waits until the cluster is healthy, if nodes have replaced their stores. It returns an error if the health
// has not changed for checkStallTimeout.
func (f *checkFlags) awaitRefill(ctx context.Context, progress io.Writer, healthy func(context.Context) (bool, string, error), nodes []string) error {
	ticker := time.NewTicker(checkPollInterval)
	defer ticker.Stop()
	var last string
	for changed, reported := time.Now(), time.Now(); len(nodes) > 0; {
		asking, cancel := context.WithTimeout(ctx, f.Timeout)
		ok, missing, err := healthy(asking)
		cancel()
		switch {
		case ok:
			return nil
		case err != nil:
			last = err.Error()
		case missing != last:
			last, changed = missing, time.Now()
		}
		if ctx.Err() != nil || time.Since(changed) > checkStallTimeout {
			return fmt.Errorf("%s must still be refilled (%s): see 'kring status'", strings.Join(nodes, ", "), last)
		}
		if time.Since(reported) >= checkReportInterval {
			reported = time.Now()
			fmt.Fprintf(progress, "refilling %s: %s\n", strings.Join(nodes, ", "), last)
		}
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}
	return nil
}

func nodeCheck(v *api.Check, node string) *api.NodeCheck {
	if i := slices.IndexFunc(v.Nodes, func(n api.NodeCheck) bool { return n.Node == node }); i >= 0 {
		return &v.Nodes[i]
	}
	return nil
}

func isSilent(v *api.Check, node string) bool {
	return slices.ContainsFunc(v.Silent, func(s api.Silent) bool { return s.Node == node })
}

// countUnfinishedChecks counts the nodes that were checking in begun, and that still do or that do not answer.
func countUnfinishedChecks(begun, now *api.Check) (running, silent int) {
	for i := range begun.Nodes {
		was := &begun.Nodes[i]
		switch n := nodeCheck(now, was.Node); {
		case !was.Running:
		case n == nil && isSilent(now, was.Node):
			silent++
		case n == nil: // it has left the cluster
		case n.Running && n.Damage == "" && n.Store == was.Store && n.Completed == was.Completed:
			running++
		}
	}
	return running, silent
}

func checkProgressText(v *api.Check) string {
	var bytes uint64
	var done, left uint32
	for i := range v.Nodes {
		bytes, done, left = bytes+v.Nodes[i].Bytes, done+v.Nodes[i].Partitions, left+v.Nodes[i].PartitionsLeft
	}
	return fmt.Sprintf("%d of %d copies checked, %s read", done, done+left, output.Size(bytes))
}

// checkFindingsError returns an error unless all data was checked, and is intact or repaired.
func checkFindingsError(begun, v *api.Check) error {
	var findings []string
	for i := range v.Nodes {
		switch n, was := &v.Nodes[i], nodeCheck(begun, v.Nodes[i].Node); {
		case n.Damage != "" || n.LostValues > 0:
			findings = append(findings, n.Node+" has damaged data")
		case len(n.Differences) > 0:
			findings = append(findings, "copies on "+n.Node+" differ from others")
		case n.NotCompared > 0:
			findings = append(findings, "some copies on "+n.Node+" were not compared")
		case was == nil && !isSilent(begun, n.Node): // it has joined since
		case was == nil || was.Store == n.Store && (n.Completed == 0 || was.Running && n.Completed == was.Completed):
			findings = append(findings, n.Node+" was not checked")
		}
	}
	for _, s := range v.Silent {
		findings = append(findings, s.Node+" did not answer")
	}
	if len(findings) == 0 {
		return nil
	}
	return errors.New(strings.Join(findings, "; "))
}

// printCheck prints the state v. refilled means that replaced stores have all their copies again.
func printCheck(w io.Writer, begun, v *api.Check, refilled bool, now time.Time) error {
	var rows [][]string
	var notes []string
	for i := range v.Nodes {
		n := &v.Nodes[i]
		last, copies := "never", strconv.Itoa(int(n.Partitions))
		if !n.CompletedAt.IsZero() {
			last = output.Duration(max(now.Sub(n.CompletedAt), 0)) + " ago"
		}
		if n.Running {
			copies = fmt.Sprintf("%d of %d", n.Partitions, n.Partitions+n.PartitionsLeft)
		}
		rows = append(rows, []string{n.Node, checkResultText(nodeCheck(begun, n.Node), n, refilled), copies, output.Size(n.Bytes), last})
		for _, d := range n.Differences {
			notes = append(notes, fmt.Sprintf("partition %d: the copy on %s differs from %s", d.Partition, n.Node, strings.Join(d.From, ", ")))
		}
		notes = append(notes, damageNotes(n)...)
	}
	for _, s := range v.Silent {
		notes = append(notes, "not known for "+s.Node+": "+s.Error)
	}
	if err := output.WriteTable(w, []string{"NODE", "RESULT", "COPIES", "READ", "LAST COMPLETE"}, rows); err != nil {
		return err
	}
	for _, note := range notes {
		if _, err := fmt.Fprintln(w, output.Escape(note)); err != nil {
			return err
		}
	}
	return nil
}

// damageNotes describes what a node has repaired, and what it cannot repair.
func damageNotes(n *api.NodeCheck) (notes []string) {
	if n.Repaired > 0 {
		notes = append(notes, fmt.Sprintf("%s: damaged values or files repaired since its start: %d, with %s from other nodes; check its disk",
			n.Node, n.Repaired, output.Size(n.RepairBytes)))
	}
	if n.Damage != "" {
		notes = append(notes, n.Node+": "+n.Damage)
	}
	for _, key := range n.LostKeys {
		notes = append(notes, fmt.Sprintf("%s: no replica has an intact value of %s: overwrite or delete the key", n.Node, key))
	}
	if more := int(n.LostValues) - len(n.LostKeys); more > 0 {
		notes = append(notes, fmt.Sprintf("%s: the same for %s", n.Node, wording.Plural(more, "more key")))
	}
	return notes
}

// checkResultText describes a node's check. was is its state when the command began; nil: not known.
func checkResultText(was, n *api.NodeCheck, refilled bool) string {
	switch {
	case n.Damage != "" || n.LostValues > 0:
		return "damaged"
	case was != nil && was.Store != n.Store && refilled:
		return "data directory replaced, refilled from other replicas"
	case was != nil && was.Store != n.Store:
		return "data directory replaced, not refilled yet"
	case len(n.Differences) > 0:
		return "copies differ"
	case n.Running:
		return "running"
	case n.Completed == 0:
		return "-"
	case n.NotCompared > 0:
		return fmt.Sprintf("intact, %d not compared", n.NotCompared)
	case was != nil && n.Repaired > was.Repaired:
		return "repaired"
	}
	return "intact"
}
