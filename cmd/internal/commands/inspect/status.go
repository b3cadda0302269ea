package inspect

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/wording"
	"github.com/kringdb/kring/ring/concern"
)

const statusHelp = `Show the health of the cluster, what is wrong, and what helps.

  healthy    every partition serves, and the cluster has all its copies and
             coordinators; with three of each, any one member may stop
  degraded   every partition serves, but copies or members are missing, or
             there is a "problem"
  partial    some partitions do not serve
  forming    the cluster waits for its first members
  unknown    no leading coordinator answers; reads and writes continue

"capacity" names the scarcest resource of the busiest node: CPU, disk time or disk space. It also estimates the highest
load after the loss of one node. Above 100%, a warning says how many nodes to add. If a gateway is fuller than all
nodes, it comes first.

Nodes with problems are down, "suspect" (late with heartbeats, perhaps down), "leaving" (shutting down cleanly),
"sidelined" (slow, so no request waits for it), "full" (out of disk space, so writes continue without it) or "joining" (catching
up with missed writes). Partitions with problems are

  offline           every node with an up-to-date copy is down
  leaderless        the primary is down, or too few copies are up
  blocked           the primary is up, and refuses writes
  under-replicated  serving, with too few copies

For all partitions that do not serve, "waiting" gives the reason and "remedy" what helps.

A "problem" makes requests fail or the next restart unsafe: a full disk, a coordinator without contact, a broken path, an
invalid certificate. A "warning" becomes a problem unless you act, and leaves the cluster healthy.

A "clash" means that several processes use the same ID, as on a cloned machine. The first address is that of the
process that remains the member. Stop the others, or give them an ID and a data directory of their own.

In scripts, use 'kring wait --healthy'.`

func newStatus() *cobra.Command {
	return cli.GetCommand[api.Cluster]{
		Use: "status", Short: "Show cluster health", Long: statusHelp,
		Example:   "  kring status\n  kring status -o json | jq .health\n  kring status -o json | jq '.problems[] | select(.kind == \"offline\")'",
		Arguments: cli.RangeArgs(0, 0, "no arguments"), Request: cli.FixedPath(api.ClusterPath), Override: showStatus,
	}.Command()
}

// showStatus prints the table, which also needs the limits of moves. Without a leader they are unknown, and the health says so.
func showStatus(cmd *cobra.Command, flags *cli.ClientFlags, format string) (bool, error) {
	if format == output.JSON {
		return false, nil
	}
	return true, flags.Call(cmd, func(ctx context.Context, client *rest.Client) error {
		c, err := client.Cluster(ctx)
		if err != nil {
			return err
		}
		var more [][]string
		if c.Formed && c.Health != api.HealthUnknown {
			if r, err := cli.CallWithTimeout(ctx, time.Second, client.Rebalance); err == nil && r.Settings.Paused {
				more = append(more, []string{"moves", "paused, except for repair: kring rebalance resume"})
			}
		}
		return printStatus(cmd.OutOrStdout(), c, more...)
	})
}

func printStatus(w io.Writer, c *api.Cluster, more ...[]string) error {
	rows := output.WrappedRows("health", c.Summary())
	add := func(name, format string, args ...any) {
		rows = append(rows, []string{name, fmt.Sprintf(format, args...)})
	}
	if c.Coordinators != nil {
		add("coordinators", "%s", countText(*c.Coordinators))
	}
	if c.Health == api.HealthUnknown {
		add("nodes", "not known")
	} else {
		add("nodes", "%s", countText(c.Nodes))
	}
	if c.Gateways == nil {
		add("gateways", "not known")
	} else {
		add("gateways", "%d", *c.Gateways)
	}
	if c.Formed {
		add("partitions", "%d, %s each, %d needed to write",
			c.Partitions.Total, wording.Plural(c.Settings.Replicas, "copy"), c.Settings.MinInSync)
		add("table", "version %d", c.TableVersion)
		rows = append(rows, output.WrappedRows("capacity", c.Capacity.Text())...)
	}
	if c.Primaries != nil {
		rows = append(rows, output.WrappedRows("primaries", cli.PrimariesText(c.Primaries))...)
	}
	rows = slices.Concat(rows, more, balanceRows(c.Balance))
	now := time.Now()
	rows = append(rows, standbyRows(c.Standby, now)...)
	rows = append(rows, backupRows(c.Backups, now)...)
	if c.Checked != nil {
		add("checked", "%s", checkedText(c.Checked, now))
	}
	slices.SortStableFunc(c.NodeProblems, func(a, b api.NodeProblem) int { return api.Severity(b.Kind) - api.Severity(a.Kind) })
	for i := range c.NodeProblems {
		n := &c.NodeProblems[i]
		add(n.Node, "%s", nodeProblemText(n, now))
	}
	for _, d := range c.Detours {
		text := "this gateway cannot reach it for " + output.Since(d.Since, now) + ", and no node relays the requests"
		if d.Via != "" {
			text = "this gateway reaches it only through " + d.Via + ", for " + output.Since(d.Since, now)
		}
		add(d.Node, "%s", text)
	}
	for _, kind := range []string{"offline", "leaderless", "blocked", "under_replicated"} {
		if text := partitionsText(c.Problems, kind, now); text != "" {
			add(strings.ReplaceAll(kind, "_", "-"), "%s", text)
		}
	}
	for _, clash := range c.Clashes {
		add("clash", "%s runs at %s and %s", clash.Member, clash.Address, strings.Join(clash.Others, ", "))
	}
	if id := c.Identity; id != nil && id.Expires.Sub(now) < identity.WarnBefore {
		add("identities", "expire on %s: run 'kring certs rotate'", id.Expires.Format(time.DateOnly))
	}
	return output.WriteTable(w, []string{"cluster", c.ClusterID}, append(rows, explanationRows(c)...))
}

// balanceRows returns the heavy partitions, and the busiest and the fullest node. A cluster without heavy partitions has no such rows.
func balanceRows(b *api.Spread) [][]string {
	if b == nil || b.HeavyText() == "" {
		return nil
	}
	text := b.HeavyText()
	if p := b.Busiest; p != nil {
		text += fmt.Sprintf("; %s has %.2f times its share of the load", p.Node, p.Ratio)
	}
	if p := b.Fullest; p != nil && b.LargePartitions > 0 {
		text += fmt.Sprintf("; %s has %.2f times its share of the bytes", p.Node, p.Ratio)
	}
	return output.WrappedRows("balance", text)
}

// maxExplanations is how many waits and how many concerns the table shows.
const maxExplanations = 8

// explanationRows returns what partitions wait for, and the concerns, each with its remedy.
func explanationRows(c *api.Cluster) (rows [][]string) {
	add := func(name, reason, remedy string) {
		rows = slices.Concat(rows, output.WrappedRows(name, reason), output.WrappedRows("  remedy", remedy))
	}
	for _, w := range c.Waits[:min(len(c.Waits), maxExplanations)] {
		add("waiting", fmt.Sprintf("%d of %d partitions: %s", len(w.Partitions), c.Partitions.Total, w.Reason), w.Remedy)
	}
	// Clashes have rows of their own.
	concerns := slices.DeleteFunc(slices.Clone(c.Concerns), func(one api.Concern) bool { return one.Kind == string(concern.Clash) })
	for _, one := range concerns[:min(len(concerns), maxExplanations)] {
		add(map[bool]string{true: "problem", false: "warning"}[one.Degrades], one.Reason, one.Remedy)
	}
	if more := max(len(c.Waits)-maxExplanations, 0) + max(len(concerns)-maxExplanations, 0); more > 0 {
		rows = append(rows, []string{"", fmt.Sprintf("and %d more: kring status -o json", more)})
	}
	return rows
}

func nodeProblemText(n *api.NodeProblem, now time.Time) string {
	var text string
	switch n.Kind {
	case "down":
		text = "down for " + output.Since(n.StateSince, now)
	case "suspect":
		text = fmt.Sprintf("suspect: no heartbeat for %s", (time.Duration(n.HeartbeatMillisAgo) * time.Millisecond).Round(100*time.Millisecond))
	default:
		text = n.Kind
	}
	if n.Copies > 0 {
		text += ", " + wording.Plural(n.Copies, "copy")
	}
	if n.StandbyCopies > 0 {
		text += fmt.Sprintf(", %d following the writes", n.StandbyCopies)
	}
	switch behind := n.JoiningCopies - n.StandbyCopies; {
	case behind > 0 && api.CopiesWait(n.Kind):
		text += fmt.Sprintf(", %d waiting", behind)
	case behind > 0:
		text += fmt.Sprintf(", %d catching up", behind)
	}
	return text
}

// partitionsWidth is the width of a list of partitions in a line of 80 columns.
const partitionsWidth = 28

// partitionsText returns how many partitions have a problem, how long the first has had it, and which partitions they
// are: 3-5 stands for 3, 4 and 5.
func partitionsText(problems []api.Problematic, kind string, now time.Time) string {
	var ids []uint32
	var oldest time.Time
	for _, p := range problems {
		if p.Kind != kind {
			continue
		}
		ids = append(ids, p.Partition)
		if oldest.IsZero() || p.Since.Before(oldest) {
			oldest = p.Since
		}
	}
	if len(ids) == 0 {
		return ""
	}
	slices.Sort(ids)
	text := fmt.Sprintf("%d, for up to %s: ", len(ids), output.Since(oldest, now))
	list := ""
	for from := 0; from < len(ids); {
		to := from
		for to+1 < len(ids) && ids[to+1] == ids[to]+1 {
			to++
		}
		item := strconv.Itoa(int(ids[from]))
		if to > from {
			item += "-" + strconv.Itoa(int(ids[to]))
		}
		if list != "" && len(list)+1+len(item) > partitionsWidth {
			return text + list + fmt.Sprintf(" and %d more", len(ids)-from)
		}
		if list != "" {
			list += " "
		}
		list += item
		from = to + 1
	}
	return text + list
}

func countText(c api.Count) string {
	if c.Expected > 0 {
		return fmt.Sprintf("%d of %d here", c.Up, c.Expected)
	}
	return fmt.Sprintf("%d of %d up", c.Up, c.Total)
}

// standbyRows returns the row of kring status with the lag of a standby.
func standbyRows(s *api.Standby, now time.Time) [][]string {
	if s == nil {
		return nil
	}
	text := "starting"
	switch {
	case s.Loaded != nil:
		text = fmt.Sprintf("has loaded %.0f%% of a backup in %s", 100**s.Loaded, output.Printable(s.Target))
	case !s.Moment.IsZero():
		text = fmt.Sprintf("%s behind, follows %s", output.Duration(max(now.Sub(s.Moment), 0)), output.Printable(s.Target))
	}
	if s.SourceReadOnly {
		text += "; the source is read-only"
	}
	return output.WrappedRows("standby", text)
}

// backupRows returns the rows of kring status about backups and restores.
func backupRows(b *api.Backups, now time.Time) (rows [][]string) {
	if b == nil {
		return nil
	}
	if !b.Newest.IsZero() {
		rows = append(rows, []string{"backup", output.Duration(max(now.Sub(b.Newest), 0)) + " old"})
	}
	streams := b.Streams
	if len(streams) == 0 && !b.Stream.IsZero() {
		streams = []api.Stream{{Saved: b.Stream}}
	}
	for _, s := range streams {
		text := "saved up to " + output.Duration(max(now.Sub(s.Saved), 0)) + " ago"
		if s.Target != "" {
			text += " in " + output.Printable(s.Target)
		}
		rows = append(rows, []string{"stream", text})
	}
	for _, r := range b.Restores {
		if r.Moment.UnixMilli() == 0 { // rebuilt coordinators know only that its range is closed
			rows = append(rows, []string{"restore", "not finished"})
			continue
		}
		rows = append(rows, []string{"restore", fmt.Sprintf("not finished: %.0f%% of %s, reported %s ago", 100*r.Progress,
			archive.FormatMoment(r.Moment), output.Duration(max(now.Sub(r.Reported), 0)))})
	}
	return rows
}

// checkedText describes the background check for kring status.
func checkedText(c *api.Checked, now time.Time) string {
	text := "all data, " + output.Duration(max(now.Sub(c.Oldest), 0)) + " ago"
	switch {
	case c.Oldest.IsZero():
		text = "not yet"
	case c.Never > 0:
		text = fmt.Sprintf("not yet on %d of the nodes; on the others, %s", c.Never, text)
	}
	if c.Running > 0 {
		text += fmt.Sprintf("; running on %d of the nodes", c.Running)
	}
	return text
}
