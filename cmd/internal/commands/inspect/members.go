package inspect

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
)

const membersHelp = `List the coordinators, nodes and gateways with their addresses, state, load and version.

The coordinators decide whether a node is up or down. A "suspect" node is late with its heartbeats and may be declared
down soon; a "leaving" one is shutting down cleanly. No request waits for a "sidelined" one, or one that is "full". A
"drained" node has given all its copies away. COPIES counts in-sync copies, and those of a sidelined node; the number
after + counts those that are catching up. The copies of a node that is down or full are "waiting". If the cluster has
groups, GROUP shows which nodes share their partitions.

CPU, DISK TIME and SPACE show the present load of a node or gateway in percent of what it could serve. CPU is an
estimate, and usually far below what "top" shows, because a member with time to spare batches less. Members that share
a CPU quota, cores or a disk show their combined load.

A ? stands for what is not known, such as the load of a node that is down, or a version up to 0.13.0. Without a
leading coordinator, the state of the nodes is "unknown" too.`

func newMembers() *cobra.Command {
	return cli.GetCommand[api.Members]{
		Use: "members", Short: "List members",
		Long:      membersHelp,
		Example:   "  kring members\n  kring members -o json | jq '.nodes[] | {node, copies}'",
		Arguments: cli.RangeArgs(0, 0, "no arguments"), Request: cli.FixedPath(api.MembersPath), PrintTable: printMembers,
	}.Command()
}

func printMembers(w io.Writer, m *api.Members) error {
	return printMembersWithin(w, m, cli.TerminalWidth(w))
}

// printMembersWithin prints the members for a terminal of this width, or with 0 for a program.
func printMembersWithin(w io.Writer, m *api.Members, width int) error {
	var rows [][]string
	grouped := slices.ContainsFunc(m.Nodes, func(n api.Node) bool { return n.Group > 0 })
	// withGroup inserts a cell after that of the zone.
	withGroup := func(row []string, cell string) []string {
		if !grouped {
			return row
		}
		return slices.Insert(row, 5, cell)
	}
	header := []string{"ID", "ROLE", "ADDRESS", "STATE", "ZONE", "COPIES", "LEADS", "READS/S", "WRITES/S", "DISK"}
	header = append(withGroup(header, "GROUP"), "CPU", "DISK TIME", "SPACE", "VERSION")
	add := func(version string, cells ...string) {
		row := make([]string, len(header))
		copy(row, cells)
		row[len(row)-1] = cmp.Or(version, unknown)
		rows = append(rows, row)
	}
	for _, c := range m.Coordinators {
		state := "up"
		if !c.Alive {
			state = "down"
		}
		if c.Leader {
			state += ", leads"
		}
		add(c.Version, c.ID, "coordinator", c.Address, state)
	}
	for i := range m.Nodes {
		n := &m.Nodes[i]
		row := []string{n.Node, "node", n.Address, nodeState(n), n.Zone, copiesText(n), strconv.Itoa(n.Primaries)}
		cpu, diskTime, space := n.Utilization.Cells()
		row = append(append(row, loadCells(n)...), cpu, diskTime, space)
		add(cmp.Or(n.Report, &api.Report{}).Version, withGroup(row, output.Group(n.Group))...)
	}
	for _, g := range m.Gateways {
		state := "up"
		if g.Silent {
			state = "not responding"
		}
		add(g.Version, g.ID, "gateway", g.Address, state)
		rows[len(rows)-1][slices.Index(header, "CPU")], _, _ = g.Utilization.Cells()
	}
	if err := writeMemberTables(w, header, rows, width); err != nil {
		return err
	}
	var note string
	switch {
	case !m.CoordinatorsReachable:
		note = fmt.Sprintf("\nNo coordinator answers (%s): this is the last state that the gateway knows.\n",
			m.CoordinatorsError)
	case !slices.ContainsFunc(m.Coordinators, func(c api.Coordinator) bool { return c.Leader }):
		note = "\nNo leading coordinator answers: the gateways are not known, and the list of nodes may be outdated.\n"
	}
	_, err := io.WriteString(w, note)
	return err
}

// writeMemberTables prints one table. If that is wider than the terminal, the load of the members gets a second one.
func writeMemberTables(w io.Writer, header []string, rows [][]string, width int) error {
	var whole strings.Builder
	if err := output.WriteTable(&whole, header, rows); err != nil {
		return err
	}
	isTooWide := func(line string) bool { return utf8.RuneCountInString(line) > width }
	if width == 0 || !slices.ContainsFunc(strings.Split(whole.String(), "\n"), isTooWide) {
		_, err := io.WriteString(w, whole.String())
		return err
	}
	from, to := slices.Index(header, "COPIES"), slices.Index(header, "VERSION")
	var members, loads [][]string
	for _, row := range rows {
		members = append(members, slices.Concat(row[:from], row[to:]))
		if row[slices.Index(header, "CPU")] != "" {
			loads = append(loads, slices.Concat(row[:1], row[from:to]))
		}
	}
	if err := output.WriteTable(w, slices.Concat(header[:from], header[to:]), members); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(w); err != nil {
		return err
	}
	return output.WriteTable(w, slices.Concat([]string{"ID"}, header[from:to]), loads)
}

// unknown is the cell for a value that is not known.
const unknown = "?"

// loadCells returns the reads, the writes and the used disk space of a node.
func loadCells(n *api.Node) []string {
	if n.Report == nil || n.Report.Load == nil {
		return []string{unknown, unknown, unknown}
	}
	l := n.Report.Load
	return []string{
		fmt.Sprintf("%.0f", l.ReadsPerSecond), fmt.Sprintf("%.0f", l.WritesPerSecond), output.Size(l.BytesOnDisk),
	}
}

// nodeState returns the node's label, and whether it avoids primaries.
func nodeState(n *api.Node) string {
	if n.Standing == "reluctant" && n.Label == "up" {
		return "up, reluctant"
	}
	return n.Label
}

// copiesText returns how many copies of a node are in sync, how many are sidelined, and how many more are catching up.
func copiesText(n *api.Node) string {
	text := strconv.Itoa(n.Copies)
	if n.Report == nil {
		return text
	}
	behind := n.Report.JoiningCopies - n.Report.StandbyCopies
	switch sidelined := n.SidelinedCopies(); {
	case n.WaitingCopies > 0:
		return strings.TrimPrefix(fmt.Sprintf("%s, %d waiting", text, n.WaitingCopies), "0, ")
	case sidelined > 0 && behind > 0:
		return strings.TrimPrefix(fmt.Sprintf("%s, %d sidelined (%d behind)", text, sidelined, behind), "0, ")
	case sidelined > 0:
		return strings.TrimPrefix(fmt.Sprintf("%s, %d sidelined", text, sidelined), "0, ")
	case n.Report.JoiningCopies > 0:
		return fmt.Sprintf("%s +%d", text, n.Report.JoiningCopies)
	}
	return text
}
