package inspect

import (
	"cmp"
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/coordinators"
	"github.com/kringdb/kring/cmd/internal/output"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const coordinatorsHelp = `List the coordinators, their votes and their progress. Decisions need a majority of the voters.

  votes     yes; "not yet": it was added and is catching up;
            no: it runs and was not added
  applied   the newest decision that it has, as it reports;
            - if it does not answer`

func newCoordinators() *cobra.Command {
	var format string
	cmd := coordinators.ClientCommand(&cobra.Command{
		Use: "coordinators", Short: "List coordinators", Long: coordinatorsHelp,
		Example: "  kring coordinators\n  kring coordinators --coordinator 10.0.0.1:7100,10.0.0.2:7100 -o json",
		Args:    cli.RangeArgs(0, 0, "no arguments"),
	}, func(ctx context.Context, cmd *cobra.Command, c *coordinators.Client, _ []string) error {
		list, err := coordinators.List(ctx, c)
		if err != nil {
			return err
		}
		if format == output.JSON {
			return output.WriteJSON(cmd.OutOrStdout(), coordinatorViews(list))
		}
		return output.WriteTable(cmd.OutOrStdout(), []string{"ID", "ADDRESS", "RAFT", "STATE", "VOTES", "APPLIED"}, coordinatorRows(list))
	})
	cli.CheckedOutputFlag(cmd, &format)
	return cmd
}

// coordinatorView is a coordinator in JSON.
type coordinatorView struct {
	ID          string `json:"id"`
	Address     string `json:"address,omitempty"`
	RaftAddress string `json:"raft_address"`
	Leader      bool   `json:"leader"`
	Voter       bool   `json:"voter"`
	Member      bool   `json:"member"`
	Alive       bool   `json:"alive"`
	Leaving     bool   `json:"leaving"`
	ReplacedBy  string `json:"replaced_by,omitempty"`
	Applied     uint64 `json:"applied,omitempty"`
}

func coordinatorViews(list []*kringv1.CoordinatorStatus) []coordinatorView {
	out := make([]coordinatorView, len(list))
	for i, s := range list {
		out[i] = coordinatorView{
			ID: s.GetId(), Address: s.GetAddress(), RaftAddress: s.GetRaftAddress(), Leader: s.GetLeader(), Voter: s.GetVoter(),
			Member: s.GetMember(), Alive: s.GetAlive(), Leaving: s.GetLeaving(), ReplacedBy: s.GetReplacedBy(), Applied: s.GetAppliedIndex(),
		}
	}
	return out
}

func coordinatorRows(list []*kringv1.CoordinatorStatus) [][]string {
	var rows [][]string
	for _, s := range list {
		state, votes, applied := "up", "no", "-"
		switch {
		case !s.GetAlive():
			state = "down"
		case s.GetLeader():
			state = "leader"
		}
		switch {
		case s.GetLeaving() && !s.GetMember():
			state = "removed"
		case s.GetReplacedBy() != "":
			state += ", leaves when " + s.GetReplacedBy() + " votes"
		case s.GetLeaving():
			state += ", leaves"
		}
		switch {
		case s.GetVoter():
			votes = "yes"
		case s.GetMember():
			votes = "not yet"
		}
		if s.GetAppliedIndex() > 0 {
			applied = strconv.FormatUint(s.GetAppliedIndex(), 10)
		}
		rows = append(rows, []string{s.GetId(), cmp.Or(s.GetAddress(), "-"), s.GetRaftAddress(), state, votes, applied})
	}
	return rows
}
