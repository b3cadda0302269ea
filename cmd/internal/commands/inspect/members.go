package inspect

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
)

const membersHelp = `List the coordinators, nodes and gateways with their addresses, state and load.

The coordinators decide whether a node is up or down. A "suspect" node is late with its heartbeats and may be declared
down soon; a "leaving" one is shutting down cleanly. No request waits for a "sidelined" one. COPIES counts in-sync
copies, and those of a sidelined node; the number after + counts those that are catching up. If the cluster has
groups, GROUP shows which nodes share their partitions.`

func newMembers() *cobra.Command {
	return cli.Look[api.Members]{
		Use: "members", Short: "List members",
		Long:      membersHelp,
		Example:   "  kring members\n  kring members -o json | jq '.nodes[] | {node, copies}'",
		Arguments: cli.Arguments(0, 0, "no arguments"), Request: cli.Document(api.MembersPath), Table: printMembers,
	}.Command()
}

func printMembers(w io.Writer, m *api.Members) error {
	var rows [][]string
	grouped := slices.ContainsFunc(m.Nodes, func(n api.Node) bool { return n.Group > 0 })
	// withGroup inserts a cell after that of the zone.
	withGroup := func(row []string, cell string) []string {
		if !grouped {
			return row
		}
		return slices.Insert(row, 5, cell)
	}
	for _, c := range m.Coordinators {
		state := "up"
		if !c.Alive {
			state = "down"
		}
		if c.Leader {
			state += ", leads"
		}
		rows = append(rows, []string{c.ID, "coordinator", c.Address, state})
	}
	for i := range m.Nodes {
		n := &m.Nodes[i]
		row := []string{n.Node, "node", n.Address, nodeState(n), n.Zone, copiesText(n), strconv.Itoa(n.Primaries)}
		if n.Report != nil && n.Report.Load != nil {
			l := n.Report.Load
			row = append(row, fmt.Sprintf("%.0f", l.ReadsPerSecond), fmt.Sprintf("%.0f", l.WritesPerSecond),
				output.Size(l.BytesOnDisk))
		}
		rows = append(rows, withGroup(row, output.Group(n.Group)))
	}
	for _, g := range m.Gateways {
		rows = append(rows, []string{g.ID, "gateway", g.Address, "up"})
	}
	header := withGroup([]string{"ID", "ROLE", "ADDRESS", "STATE", "ZONE", "COPIES", "LEADS", "READS/S", "WRITES/S", "DISK"}, "GROUP")
	if err := output.Rows(w, header, rows); err != nil || m.CoordinatorsReachable {
		return err
	}
	_, err := fmt.Fprintf(w, "\nNo coordinator answers (%s): this is the last state that the gateway knows.\n", m.CoordinatorsError)
	return err
}

// nodeState returns the node's state in the partition map, and whether the coordinators see it as leaving or suspect.
func nodeState(n *api.Node) string {
	switch {
	case n.Report == nil || n.State == "down":
		return n.State
	case n.Report.Leaving:
		return n.State + ", leaving"
	case n.Report.Suspect:
		return n.State + ", suspect"
	case n.Standing == "full":
		return n.State + ", full"
	case n.Sidelined:
		return n.State + ", sidelined"
	case n.Standing == "reluctant":
		return n.State + ", reluctant"
	}
	return n.State
}

// copiesText returns how many copies of a node are in sync, how many are sidelined, and how many more are catching up.
func copiesText(n *api.Node) string {
	text := strconv.Itoa(n.Copies)
	if n.Report == nil {
		return text
	}
	behind := n.Report.JoiningCopies - n.Report.StandbyCopies
	switch aside := n.SidelinedCopies(); {
	case aside > 0 && behind > 0:
		return strings.TrimPrefix(fmt.Sprintf("%s, %d sidelined (%d behind)", text, aside, behind), "0, ")
	case aside > 0:
		return strings.TrimPrefix(fmt.Sprintf("%s, %d sidelined", text, aside), "0, ")
	case n.Report.JoiningCopies > 0:
		return fmt.Sprintf("%s +%d", text, n.Report.JoiningCopies)
	}
	return text
}
