package inspect

import (
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

const ringHelp = `Show the partition map: the epoch, primary and replicas of each partition. With -o json, print the gateway's whole
document, with members and settings.`

func newRing() *cobra.Command {
	var node string
	return cli.GetCommand[api.Ring]{
		Use: "ring", Short: "Show the partition map", Long: ringHelp,
		Example:   "  kring ring\n  kring ring --node n2\n  kring ring -o json | jq '.partitions[7]'",
		Arguments: cli.RangeArgs(0, 0, "no arguments"), Request: cli.FixedPath(api.RingPath),
		RegisterFlags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&node, "node", "", "only partitions with a copy on this node")
		},
		PrintTable: func(w io.Writer, r *api.Ring) error {
			if names := memberNames(r.Members); node != "" && !slices.Contains(names, node) {
				return fmt.Errorf("--node %s: no such node; there are %s", node, strings.Join(names, ", "))
			}
			var rows [][]string
			for i := range r.Partitions {
				p := &r.Partitions[i]
				if node == "" || p.Holds(node) {
					rows = append(rows, []string{
						strconv.Itoa(int(p.ID)), p.Epoch, p.Primary.Node, cli.NodeNames(p.InSync), cli.NodeNames(p.Joining),
					})
				}
			}
			return output.WriteTable(w, []string{"PARTITION", "EPOCH", "PRIMARY", "IN SYNC", "JOINING"}, rows)
		},
	}.Command()
}

func memberNames(members []api.Member) []string {
	out := make([]string, len(members))
	for i := range members {
		out[i] = members[i].Node
	}
	return out
}

const locateHelp = `Show the partition, primary and replicas of KEY, whether KEY exists or not. The gateway answers from its partition
map.`

func newLocate() *cobra.Command {
	var keys cli.KeyFlags
	return cli.GetCommand[api.Location]{
		Use: "locate KEY", Short: "Show the nodes of a key", Long: locateHelp,
		Example:   "  kring locate greeting\n  kring locate --key-base64 AP8=",
		Arguments: cli.RangeArgs(1, 1, "KEY"), RegisterFlags: keys.Register,
		Request: func(args []string) (string, url.Values, error) {
			key, err := keys.Key(args[0])
			if err != nil {
				return "", nil, err
			}
			return api.LocatePath, rest.KeyQuery(key), nil
		},
		PrintTable: printLocation,
	}.Command()
}

func printLocation(w io.Writer, l *api.Location) error {
	rows := make([][]string, 0, len(l.Members))
	for i := range l.Members {
		m := &l.Members[i]
		var roles []string
		if m.Node == l.Partition.Primary.Node {
			roles = append(roles, "primary")
		} else if l.Partition.Holds(m.Node) {
			roles = append(roles, "follower")
		}
		if m.Node == l.PreferredNode {
			roles = append(roles, "preferred")
		}
		rows = append(rows, []string{m.Node, strings.Join(roles, ", "), m.Address, m.State})
	}
	if _, err := fmt.Fprintf(w, "partition %d, epoch %s\n", l.Partition.ID, output.Escape(l.Partition.Epoch)); err != nil {
		return err
	}
	return output.WriteTable(w, []string{"NODE", "ROLE", "ADDRESS", "STATE"}, rows)
}
