package operate

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/ring"
)

const multipleNodesHelp = `

The cluster refuses the change if the remaining nodes could not carry the present load, unless you pass --force.

If several nodes must go, name them all. One operation plans them together, so no copy moves to a node that leaves too.`

func newDrain() *cobra.Command {
	return operationCommand{
		use: "drain NODE...", short: "Move all copies off a node", minArgs: 1, maxArgs: ring.MaxMembers, argNames: "NODE",
		long: `Move all copies of NODE to other nodes. NODE remains a member. You can then remove it, or return its share
with "kring undrain". If you only stop it, it counts as down, also in alerts. Each copy is complete on another node
before NODE deletes it. The command fails if too few other nodes are up for the number of copies.` + multipleNodesHelp,
		example:      "  kring drain n3 --dry-run\n  kring drain n3 --wait\n  kring drain n4 n5 --wait",
		buildRequest: nodeRequest("drain"), canOverload: true,
	}.command()
}

func nodeRequest(kind string) func([]string) (api.OperationRequest, error) {
	return func(args []string) (api.OperationRequest, error) {
		if len(args) > 1 {
			return api.OperationRequest{Kind: kind, Nodes: &args}, nil
		}
		return api.OperationRequest{Kind: kind, Node: args[0]}, nil
	}
}

func newUndrain() *cobra.Command {
	return operationCommand{
		use: "undrain NODE", short: "Return its share to a drained node", minArgs: 1, maxArgs: 1, argNames: "NODE",
		long:    `End the drain of NODE, finished or not, and return its share of the copies.`,
		example: "  kring undrain n3 --wait", buildRequest: nodeRequest("undrain"),
	}.command()
}

func newRemove() *cobra.Command {
	return operationCommand{
		use: "remove NODE...", short: "Remove a node permanently", minArgs: 1, maxArgs: ring.MaxMembers, argNames: "NODE", needsConfirmation: true,
		long: `Move all copies of NODE to other nodes, and then remove it from the cluster. If NODE is down, its copies are
re-replicated from the others. The cluster refuses its data directory from then on: empty it before the node joins
again. Until the last copy has moved, you can undo this with "kring operation cancel".` + multipleNodesHelp,
		example: "  kring remove n3 --dry-run\n  kring remove n3 --yes --wait\n  kring remove n4 n5 --yes --wait", buildRequest: nodeRequest("remove"),
		canOverload: true,
	}.command()
}

func newReplace() *cobra.Command {
	return operationCommand{
		use: "replace OLD NEW", short: "Replace a node with another", minArgs: 2, maxArgs: 2, argNames: "OLD and NEW", needsConfirmation: true,
		long: `Move the copies of OLD to NEW, and then remove OLD. The cluster refuses the data directory of OLD from then on. OLD may
be down. NEW inherits the weight of OLD, unless it has a weight other than 100.

Run this command first, and then start NEW with "kring node --id NEW --data DIR --join …". Each copy then moves once. If
NEW runs already, it has begun to receive copies as an additional node, and more copies move.

To replace only the disk of a node, start the node with an empty directory instead.`,
		example: "  kring replace n3 n7 --dry-run\n  kring replace n3 n7 --yes     # and then start n7",
		buildRequest: func(args []string) (api.OperationRequest, error) {
			return api.OperationRequest{Kind: "replace", Node: args[0], By: args[1]}, nil
		},
	}.command()
}

// defaultSettingArg is the argument that restores the setting with which the node was started.
const defaultSettingArg = "default"

func newWeight() *cobra.Command {
	return operationCommand{
		use: "weight NODE N", short: "Change a node's share of the data", minArgs: 2, maxArgs: 2, argNames: "NODE and N",
		long: `Set the weight of NODE: 100 is the normal share of copies and primaries, 200 is twice as much, 50 is half. It overrides
the node's --weight, also after restarts, until you set it to "default".`,
		example: "  kring weight n3 200 --dry-run\n  kring weight n3 200 --wait\n  kring weight n3 default",
		buildRequest: func(args []string) (api.OperationRequest, error) {
			r := api.OperationRequest{Kind: "set_weight", Node: args[0]}
			if args[1] == defaultSettingArg {
				return r, nil
			}
			n, err := parse.Uint(strings.TrimSuffix(args[1], "%"), 32)
			if err != nil || n == 0 {
				return r, exit.Usagef("weight %q: write a whole number above 0, 100 is the common share; or default", args[1])
			}
			r.Weight = uint32(n)
			return r, nil
		},
	}.command()
}

func newZone() *cobra.Command {
	var none bool
	return operationCommand{
		use: "zone NODE [ZONE]", short: "Change the zone of a node", minArgs: 1, maxArgs: 2, argNames: "NODE and ZONE, or NODE and --none",
		long: `Set the zone of NODE. Copies of a partition are spread over as many zones as possible. The setting overrides the node's
--zone, also after restarts, until you set it to "default". With --none, NODE is a zone of its own.
NODE keeps its --machine.`,
		example: "  kring zone n3 rack-2 --dry-run\n  kring zone n3 rack-2 --wait\n  kring zone n3 --none\n  kring zone n3 default",
		registerFlags: func(cmd *cobra.Command) {
			cmd.Flags().BoolVar(&none, "none", false, "no zone, even if the node was started with one")
		},
		buildRequest: func(args []string) (api.OperationRequest, error) {
			r := api.OperationRequest{Kind: "set_zone", Node: args[0], None: none}
			switch {
			case none != (len(args) == 1):
				return r, exit.Usagef("give a ZONE, or --none for no zone: one of them")
			case none || args[1] == defaultSettingArg:
				return r, nil
			case args[1] == "":
				return r, exit.Usagef("the zone is empty: write its name, default for what the node was started with, or --none for no zone")
			}
			r.Zone = args[1]
			return r, nil
		},
	}.command()
}

func newReplicas() *cobra.Command {
	var minInSync uint32
	return operationCommand{
		use: "replicas N", short: "Change the number of copies", minArgs: 1, maxArgs: 1, argNames: "N", needsConfirmation: true,
		long: fmt.Sprintf(`Keep N copies of each partition, 1 to %d. The cluster needs at least as many nodes.
If N is lower than before, surplus
copies are deleted. A partition serves only with --min-insync copies in sync; without the flag that number stays, or
falls with N.`, ring.MaxReplicas),
		example: "  kring replicas 2 --dry-run\n  kring replicas 3 --min-insync 2 --wait",
		registerFlags: func(cmd *cobra.Command) {
			cmd.Flags().Uint32Var(&minInSync, "min-insync", 0, "in-sync copies that a partition needs to serve, 1 to N; 0: unchanged")
		},
		buildRequest: func(args []string) (api.OperationRequest, error) {
			n, err := parse.Uint(args[0], 32)
			if err != nil || n == 0 {
				return api.OperationRequest{}, exit.Usagef("%q copies: write a whole number, 1 to %d", args[0], ring.MaxReplicas)
			}
			return api.OperationRequest{Kind: "set_replication", Replicas: uint32(n), MinInSync: minInSync}, nil
		},
	}.command()
}

func newGroups() *cobra.Command {
	var none bool
	return operationCommand{
		showState: showGroups, use: "groups [SIZE]", short: "Keep each partition within a small group of nodes", minArgs: 0, maxArgs: 1, argNames: "SIZE, or --none",
		long: `Keep the copies of each partition within one group of at least SIZE nodes. Choose the number of copies as SIZE. The
coordinators form the groups across zones. From about nine nodes, a cluster then serves more
writes, and fewer combinations of lost disks lose data. In return, a single node that joins or leaves moves up to 2.5
times as much data. The change itself moves up to half of all copies.
--none ends the groups, and moves nothing.

Without arguments, show the groups and the number of distinct sets of copies. The fewer sets, the larger the gain.`,
		example:       "  kring groups\n  kring groups 3 --dry-run\n  kring groups 3 --wait\n  kring groups --none",
		registerFlags: func(cmd *cobra.Command) { cmd.Flags().BoolVar(&none, "none", false, "end the groups") },
		buildRequest: func(args []string) (api.OperationRequest, error) {
			r := api.OperationRequest{Kind: "set_groups", None: none}
			if none == (len(args) == 1) {
				return r, exit.Usagef("give either SIZE or --none")
			}
			if none {
				return r, nil
			}
			size, err := parse.Uint(args[0], 32)
			if err != nil || size == 0 {
				return r, exit.Usagef("groups of %q nodes: write a whole number, such as 3, or --none", args[0])
			}
			r.GroupSize = uint32(size)
			return r, nil
		},
	}.command()
}
