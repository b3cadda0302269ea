package main

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
)

const statusHelp = `Show the health of the cluster, its members, and the nodes and partitions with problems.

  healthy    every partition serves, with all its copies
  degraded   every partition serves, but some have too few copies, or a
             coordinator or node is down or suspect
  partial    some partitions do not serve
  forming    the cluster waits for its first members
  unknown    no coordinator answers; reads and writes continue

Nodes with problems are down, "suspect" (late with heartbeats, perhaps down), "leaving" (shutting down cleanly) or
"joining" (catching up with missed writes). Partitions with problems are

  offline           every node with an up-to-date copy is down: start one of
                    these nodes
  leaderless        without a primary: a replica takes over in a moment, or too
                    few copies are up
  under-replicated  serving, with too few copies

A "clash" is a member as which several processes run, such as one on a cloned machine. The first address is that of the
process that remains the member. Stop the others, or give them an ID and a data directory of their own.

In scripts, use 'kring wait --healthy'.`

func newStatus() *cobra.Command {
	return look[api.Cluster]{
		use: "status", short: "Show cluster health", long: statusHelp,
		example:   "  kring status\n  kring status -o json | jq .health\n  kring status -o json | jq '.problems[] | select(.kind == \"offline\")'",
		arguments: arguments(0, 0, "no arguments"), request: document(api.ClusterPath), table: printStatus,
	}.command()
}

func printStatus(w io.Writer, c *api.Cluster) error {
	var rows [][]string
	for i, line := range strings.Split(fold(c.Summary(), summaryWidth), "\n") {
		rows = append(rows, []string{map[bool]string{true: "health"}[i == 0], line})
	}
	add := func(name, format string, args ...any) {
		rows = append(rows, []string{name, fmt.Sprintf(format, args...)})
	}
	if c.Coordinators != nil {
		add("coordinators", "%s", count(*c.Coordinators))
	}
	add("nodes", "%s", count(c.Nodes))
	if c.Gateways != nil {
		add("gateways", "%d", *c.Gateways)
	}
	if c.Formed {
		add("partitions", "%d, %d copies each, %d needed to write", c.Partitions.Total, c.Settings.Replicas, c.Settings.MinInSync)
		add("table", "version %d", c.TableVersion)
	}
	now := time.Now()
	rows = append(rows, backupRows(c.Backups, now)...)
	for i := range c.NodeProblems {
		n := &c.NodeProblems[i]
		add(n.Node, "%s", nodeProblemText(n, now))
	}
	for _, d := range c.Detours {
		text := "this gateway cannot reach it for " + since(d.Since, now) + ", and no node relays the requests"
		if d.Via != "" {
			text = "this gateway reaches it only through " + d.Via + ", for " + since(d.Since, now)
		}
		add(d.Node, "%s", text)
	}
	for _, kind := range []string{"offline", "leaderless", "under_replicated"} {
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
	return output.Rows(w, []string{"cluster", c.ClusterID}, rows)
}

// summaryWidth is the width of the health summary in a line of 80 columns, beside the longest name.
const summaryWidth = helpWidth - len("under-replicated") - 2

func nodeProblemText(n *api.NodeProblem, now time.Time) string {
	var text string
	switch n.Kind {
	case "down":
		text = "down for " + since(n.StateSince, now)
	case "suspect":
		text = fmt.Sprintf("suspect: no heartbeat for %s", (time.Duration(n.HeartbeatMillisAgo) * time.Millisecond).Round(100*time.Millisecond))
	default:
		text = n.Kind
	}
	if n.Copies > 0 {
		text += fmt.Sprintf(", %d copies", n.Copies)
	}
	switch {
	case n.JoiningCopies > 0 && n.Kind == "down":
		text += fmt.Sprintf(", %d to catch up", n.JoiningCopies)
	case n.JoiningCopies > 0:
		text += fmt.Sprintf(", %d catching up", n.JoiningCopies)
	}
	return text
}

// since returns the time from t to now as a short text.
func since(t, now time.Time) string {
	d := max(now.Sub(t), 0)
	if d < 10*time.Second {
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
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
	text := fmt.Sprintf("%d, for up to %s: ", len(ids), since(oldest, now))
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
