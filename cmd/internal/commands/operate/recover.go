package operate

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/wording"
)

const recoverHelp = `Recover partitions that have lost every in-sync copy. Such a partition is offline until a node with an in-sync copy
returns, and then nothing is lost. So start those nodes with their data directories if you can. Use this command only if you
cannot: it permanently drops the in-sync copies and continues with the best copy on any reachable
node.

Acknowledged writes that are not in that copy are LOST. Their number is unknown. Make sure that the dropped nodes are
stopped: a node that is only cut off may still answer clients.

A transaction over several partitions may be left HALF APPLIED, also in partitions that were healthy. Check the data
that such transactions have changed, or restore a backup. Their locks end automatically.

The command shows the copies, says what may be lost, and asks. Without a terminal, confirm with --yes; --dry-run only
shows. New versions begin 2^32 above the highest known one, so that no version is used twice. If a node with a dropped
copy returns later, it receives the new state, and its own is discarded.

Partitions without any copy on a reachable node stay as they are, unless you give --accept-empty: then they start
empty. A damaged data directory may still hold a copy: see 'kring recover salvage'.

At the end, the command prints the 'kring restore' that brings missing keys back from a backup. Pruning keeps that
moment, and standbys stop there, until 'kring backup release'.`

// recoverOptions are the flags of kring recover, except those of every client, and its input and output.
type recoverOptions struct {
	partitions               []uint
	yes, dryRun, acceptEmpty bool
	format                   string
	isTerminal               bool // an operator can answer
	in                       io.Reader
	out, stderr              io.Writer // results; messages and questions for the operator
	overridesPerRequest      int
}

// maxOverridesPerRequest is the number of partitions in one request. It keeps the body far below the limit of gateways.
const maxOverridesPerRequest = 1000

// NewRecover returns kring recover. The caller adds salvage, which opens the store of a node.
func NewRecover() *cobra.Command {
	var (
		flags cli.ClientFlags
		o     recoverOptions
	)
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover partitions whose in-sync copies are lost",
		Long:  recoverHelp,
		Example: "  kring recover --dry-run             show what is offline and what is left\n" +
			"  kring recover                       show it and ask\n" +
			"  kring recover --partition 7 --yes   do not ask",
		Args: cli.RangeArgs(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			o.in, o.out, o.stderr = cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()
			o.isTerminal, o.overridesPerRequest = cli.IsTerminal(o.in), maxOverridesPerRequest
			// Each call has its own timeout, so that the operator can take any time to answer.
			return o.run(func(do func(ctx context.Context, c *rest.Client) error) error { return flags.Call(cmd, do) })
		},
	}
	flags.RegisterWithTimeout(cmd, cli.WaitTimeout)
	cli.CheckedOutputFlag(cmd, &o.format)
	cmd.Flags().UintSliceVar(&o.partitions, "partition", nil, "only these partitions, separated by commas")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "only show the copies")
	cmd.Flags().BoolVar(&o.yes, "yes", false, "do not ask for confirmation")
	config.Replace(cmd.Flags(), "dry-run", "yes") // --yes must not turn a dry run into a change
	cmd.Flags().BoolVar(&o.acceptEmpty, "accept-empty", false, "start partitions without any copy as empty ones")
	return cmd
}

// clientRunner is a function that calls do with a client, for at most --timeout.
type clientRunner = func(do func(ctx context.Context, c *rest.Client) error) error

func (o *recoverOptions) run(call clientRunner) error {
	var offline *api.Offline
	var overrides []api.Override
	var remedy string
	err := call(func(ctx context.Context, c *rest.Client) (err error) {
		if offline, err = o.fetchOffline(ctx, c); err == nil && !o.dryRun {
			overrides, err = o.chooseOverrides(ctx, c, offline)
		}
		if err == nil && len(overrides) > 0 {
			remedy, err = fetchRestoreAdvice(ctx, c, offline)
		}
		return err
	})
	switch {
	case err != nil:
		return err
	case o.dryRun:
		return o.printOffline(offline)
	case len(offline.Partitions) == 0:
		return o.print(&api.Overridden{}, "nothing is offline: there is nothing to recover")
	}
	if err := printOfflineCopies(o.stderr, offline); err != nil {
		return err
	}
	if len(overrides) == 0 {
		return errors.New("no reachable node has a copy of these partitions: start one that has, or start them empty with --accept-empty")
	}
	if err := o.confirm(len(overrides)); err != nil {
		return err
	}
	return call(func(ctx context.Context, c *rest.Client) error { return o.applyOverrides(ctx, c, overrides, remedy) })
}

func (o *recoverOptions) fetchOffline(ctx context.Context, c *rest.Client) (*api.Offline, error) {
	offline, err := c.OfflinePartitions(ctx)
	if err != nil || len(o.partitions) == 0 {
		return offline, err
	}
	for _, id := range o.partitions {
		if !slices.ContainsFunc(offline.Partitions, func(p api.OfflinePartition) bool { return uint(p.Partition) == id }) {
			fmt.Fprintf(o.stderr, "partition %d is not offline\n", id)
		}
	}
	offline.Partitions = slices.DeleteFunc(offline.Partitions, func(p api.OfflinePartition) bool {
		return !slices.Contains(o.partitions, uint(p.Partition))
	})
	return offline, nil
}

// printOffline prints the offline partitions, which is all that --dry-run does.
func (o *recoverOptions) printOffline(offline *api.Offline) error {
	if o.format == output.JSON {
		return output.WriteJSON(o.out, offline)
	}
	if len(offline.Partitions) == 0 {
		_, err := fmt.Fprintln(o.out, "nothing is offline")
		return err
	}
	return printOfflineCopies(o.out, offline)
}

// chooseOverrides selects the best copy of each partition. Partitions without a copy stay offline, unless --accept-empty is set.
// Then they start empty on the nodes that are up, in turn.
func (o *recoverOptions) chooseOverrides(ctx context.Context, c *rest.Client, offline *api.Offline) ([]api.Override, error) {
	var overrides []api.Override
	var empty []*api.OfflinePartition
	for i := range offline.Partitions {
		p := &offline.Partitions[i]
		if len(p.Copies) == 0 {
			empty = append(empty, p)
			continue
		}
		overrides = append(overrides, api.Override{Partition: p.Partition, Epoch: p.Epoch, Node: p.Copies[0].Node, Store: p.Copies[0].Store})
	}
	if len(empty) == 0 || !o.acceptEmpty {
		return overrides, nil
	}
	members, err := c.Members(ctx)
	if err != nil {
		return nil, err
	}
	up := slices.DeleteFunc(members.Nodes, func(n api.Node) bool { return n.State != "up" })
	if len(up) == 0 {
		return nil, errors.New("no node is up")
	}
	for i, p := range empty {
		n := &up[i%len(up)]
		overrides = append(overrides, api.Override{Partition: p.Partition, Epoch: p.Epoch, Node: n.Node, Store: n.Store})
	}
	return overrides, nil
}

// printOfflineCopies prints the copies that exist and what may be lost.
func printOfflineCopies(w io.Writer, offline *api.Offline) error {
	var rows [][]string
	nothing := 0
	for i := range offline.Partitions {
		p := &offline.Partitions[i]
		first := []string{fmt.Sprint(p.Partition), p.Since.Format(time.RFC3339), cli.NodeNames(p.InSync)}
		if len(p.Copies) == 0 {
			nothing++
			rows = append(rows, append(first, "none", "", "", "", "everything"))
		}
		for n, c := range p.Copies {
			if n > 0 {
				first = []string{"", "", ""}
			}
			keys := fmt.Sprint(c.Keys)
			if more := c.Last - c.Applied; c.Last > c.Applied {
				keys += fmt.Sprintf(" (+%s)", wording.Plural(more, "entry"))
			}
			written, lacks := "not known", "not known"
			if c.Newest != nil {
				written = c.Newest.Format(time.RFC3339)
				lacks = "the last " + max(p.Since.Sub(*c.Newest), 0).Round(time.Second).String()
			}
			rows = append(rows, append(first, c.Node, keys, fmt.Sprintf("%d (epoch %s)", c.Last, c.LastEpoch), written, lacks))
		}
	}
	header := []string{"PARTITION", "OFFLINE SINCE", "WAS IN SYNC ON", "LEFT ON", "KEYS", "LAST ENTRY", "WRITTEN", "MAY LACK"}
	if err := output.WriteTable(w, header, rows); err != nil {
		return err
	}
	for _, s := range offline.Silent {
		fmt.Fprintf(w, "%s does not report its copies: %s\n", s.Node, output.Printable(s.Error))
	}
	if nothing > 0 {
		fmt.Fprintf(w, "No reachable node has a copy of %d of them. With --accept-empty they start empty. Without it they stay offline.\n", nothing)
	}
	_, err := fmt.Fprint(w, `
The first copy of each partition replaces all others. Writes acknowledged after that copy's last entry are LOST, and perhaps some
from shortly before. If you can start a node listed under WAS IN SYNC ON with its data directory, do that instead: then
nothing is lost. If not, make sure that it is stopped.
Transactions over several partitions may be left HALF APPLIED, also in partitions that are healthy.
`)
	return err
}

func (o *recoverOptions) confirm(count int) error {
	switch {
	case o.yes:
		return nil
	case !o.isTerminal:
		return exit.Usagef("nothing was changed: standard input is not a terminal; confirm the loss with --yes, or look first with --dry-run")
	}
	fmt.Fprintf(o.stderr, "\nType yes to accept the loss for %s: ", wording.Plural(count, "partition"))
	answer, err := bufio.NewReader(o.in).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the answer: %w", err)
	}
	if strings.TrimSpace(answer) != "yes" {
		return errors.New("not confirmed: nothing was changed")
	}
	return nil
}

// applyOverrides sends the overrides to the gateway, and waits until the recovered partitions serve. It prints remedy if it has
// dropped any copy.
func (o *recoverOptions) applyOverrides(ctx context.Context, c *rest.Client, overrides []api.Override, remedy string) error {
	done := &api.Overridden{}
	var failed []error
	for some := range slices.Chunk(overrides, o.overridesPerRequest) {
		part, err := c.Recover(ctx, some)
		if err != nil {
			failed = append(failed, err)
			break
		}
		done.Partitions = append(done.Partitions, part.Partitions...)
	}
	decided := map[uint32]bool{}
	for _, p := range done.Partitions {
		if p.Decided == nil {
			failed = append(failed, fmt.Errorf("partition %d: %s", p.Partition, p.Error))
			continue
		}
		decided[p.Partition] = true
	}
	text := ""
	if len(decided) > 0 {
		if err := c.Wait(ctx, servingCondition(c, decided)); err != nil {
			failed = append(failed, fmt.Errorf("the recovery was accepted, but not all partitions serve yet: %w", err))
		} else {
			text = wording.Plural(len(decided), "partition") + " back; the copies that are missing are being made now: kring wait --healthy"
		}
	}
	failed = append([]error{o.print(done, text)}, failed...)
	if len(decided) > 0 && remedy != "" {
		w := o.out
		if o.format == output.JSON {
			w = o.stderr
		}
		_, err := fmt.Fprintln(w, remedy)
		failed = append(failed, err)
	}
	return errors.Join(failed...)
}

// servingCondition returns a check that succeeds when the partitions have no problem except missing copies, whose
// re-replication takes time. The primaries must also report as many open partitions as the cluster should have.
func servingCondition(c *rest.Client, partitions map[uint32]bool) cli.WaitCondition {
	return func(ctx context.Context) (bool, string, error) {
		cluster, err := c.Cluster(ctx)
		if err != nil {
			return false, "", err
		}
		want := cluster.Partitions.Total
		for _, p := range cluster.Problems {
			if p.Kind == "under_replicated" {
				continue
			}
			want--
			if partitions[p.Partition] {
				return false, fmt.Sprintf("partition %d is %s", p.Partition, p.Kind), nil
			}
		}
		members, err := c.Members(ctx)
		if err != nil {
			return false, "", err
		}
		open := members.Open()
		return open >= want, fmt.Sprintf("%d of %d partitions are open", open, want), nil
	}
}

func (o *recoverOptions) print(done *api.Overridden, text string) error {
	if o.format == output.JSON {
		return output.WriteJSON(o.out, done)
	}
	for _, p := range done.Partitions {
		if p.Decided == nil {
			continue
		}
		if _, err := fmt.Fprintf(o.out, "partition %d: led by %s in epoch %s, versions above %d\n", p.Partition, p.Decided.Primary.Node,
			p.Decided.Epoch, p.VersionsAbove); err != nil {
			return err
		}
	}
	if text == "" {
		return nil
	}
	_, err := fmt.Fprintln(o.out, text)
	return err
}
