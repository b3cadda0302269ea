package member

import (
	"fmt"
	"log/slog"
	"slices"

	"github.com/kringdb/kring/coordinator"
	"github.com/kringdb/kring/internal/wording"
	"github.com/kringdb/kring/node"
	"github.com/kringdb/kring/ring"
)

// copies is the redundancy of nodes. The cluster can spare a node if each of its partitions then lacks only that copy.
type copies struct {
	*node.View
	self string
}

func (n *nodeRunner) redundancy() redundancy {
	view := &node.View{}
	if current := n.current(); current != nil {
		view = current.View()
	}
	return copies{View: view, self: n.config.ID}
}

func (c copies) members() (ids []string) {
	if c.Table == nil {
		return nil
	}
	for i := range c.Table.Members {
		ids = append(ids, string(c.Table.Members[i].Node))
	}
	return ids
}

func (c copies) needs(id string, up map[string]bool) string {
	t := c.Table
	needed := min(int(t.Settings.Replicas), len(t.Members)) - 1
	member := t.Member(ring.NodeID(id))
	if member == nil || needed < 1 {
		return ""
	}
	others := map[ring.Replica]bool{}
	for i := range t.Members {
		m, other := &t.Members[i], string(t.Members[i].Node)
		others[m.Replica()] = other != id && up[other] && m.State != ring.MemberDown && !slices.Contains(c.Silent, other)
	}
	held, short := 0, 0
	for i := range t.Partitions {
		p := &t.Partitions[i]
		if !p.IsInSync(member.Replica()) {
			continue
		}
		held++
		remaining := 0
		for _, r := range p.InSync {
			if others[r] {
				remaining++
			}
		}
		if remaining < needed {
			short++
		}
	}
	switch {
	case short > 0:
		return wording.Plural(short, "partition") + " would lose a second copy"
	case held > 0 && id == c.self && !c.Current: // another node may well reach the coordinators
		return "no leading coordinator answers, so no other node could take over its partitions"
	}
	return ""
}

// voters is the redundancy of coordinators. The cluster can spare one if a majority remains.
type voters []string

func votersOf(c *coordinator.Coordinator, logger *slog.Logger) voters {
	ids, err := c.Voters()
	if err != nil { // raft has stopped, so this coordinator is of no use to a majority
		logger.Warn("the voters are unknown", "error", err)
	}
	return ids
}

func (v voters) members() []string { return v }

func (v voters) needs(id string, up map[string]bool) string {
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
