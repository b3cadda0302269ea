package main

import (
	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/parse"
)

func newGroups() *cobra.Command {
	var none bool
	return operate{
		use: "groups SIZE", short: "Keep each partition within a small group of nodes", least: 0, most: 1, what: "SIZE, or --none",
		long: `Keep the copies of each partition within one group of at least SIZE nodes. Choose the number of copies as SIZE. The
coordinators form the groups across zones; "kring members" shows them. From about nine nodes, a cluster then serves more
writes, and fewer combinations of lost disks lose data. In return, a single node that joins or leaves moves up to twice
as much data. The change itself moves up to half of all copies. --none ends the groups, and moves nothing.`,
		example:  "  kring groups 3 --dry-run\n  kring groups 3 --wait\n  kring groups --none",
		register: func(cmd *cobra.Command) { cmd.Flags().BoolVar(&none, "none", false, "end the groups") },
		request: func(args []string) (api.OperationRequest, error) {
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
