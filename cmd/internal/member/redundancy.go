package member

import (
	"fmt"
	"log/slog"
	"slices"

	"github.com/kringdb/kring/coordinator"
	"github.com/kringdb/kring/internal/spare"
	"github.com/kringdb/kring/node"
	"github.com/kringdb/kring/ring"
)

// nodeRedundancy is the redundancy of nodes. The cluster can spare a node if each of its partitions then lacks only that copy.
type nodeRedundancy struct {
	*node.View
	self string
}

func (n *nodeRunner) redundancy() redundancy {
	view := &node.View{}
	if current := n.currentNode(); current != nil {
		view = current.View()
	}
	return nodeRedundancy{View: view, self: n.config.ID}
}

func (r nodeRedundancy) members() (ids []string) {
	if r.Table == nil {
		return nil
	}
	for i := range r.Table.Members {
		ids = append(ids, string(r.Table.Members[i].Node))
	}
	return ids
}

func (r nodeRedundancy) whyNeeded(id string, up map[string]bool) string {
	stays := func(other ring.NodeID) bool { return up[string(other)] && !slices.Contains(r.Silent, string(other)) }
	behind := func(other ring.NodeID) bool { return slices.Contains(r.Behind, string(other)) }
	if why := spare.StopBlocker(r.Table, ring.NodeID(id), stays, behind); why != "" {
		return why
	}
	member := r.Table.Member(ring.NodeID(id))
	if id != r.self || r.Current || member == nil || r.Table.Settings.Replicas < 2 { // another node may well reach the coordinators
		return ""
	}
	if slices.ContainsFunc(r.Table.Partitions, func(p ring.Partition) bool { return p.IsInSync(member.Replica()) }) {
		return "no leading coordinator answers, so no other node could take over its partitions"
	}
	return ""
}

// voterRedundancy is the redundancy of coordinators. The cluster can spare one if a majority remains.
type voterRedundancy []string

func votersOf(c *coordinator.Coordinator, logger *slog.Logger) voterRedundancy {
	ids, err := c.Voters()
	if err != nil { // raft has stopped, so this coordinator is of no use to a majority
		logger.Warn("the voters are unknown", "error", err)
	}
	return ids
}

func (v voterRedundancy) members() []string { return v }

func (v voterRedundancy) whyNeeded(id string, up map[string]bool) string {
	majority := len(v)/2 + 1
	if !slices.Contains(v, id) || len(v)-1 < majority { // one or two coordinators can never spare one
		return ""
	}
	remaining := 0
	for _, other := range v {
		if other != id && up[other] {
			remaining++
		}
	}
	if remaining < majority {
		return fmt.Sprintf("only %d of %d coordinators would remain", remaining, len(v))
	}
	return ""
}
