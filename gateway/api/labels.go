package api

import (
	"fmt"
	"slices"
	"strings"
)

// silentAfterMillis is the time without a heartbeat after which a gateway counts as not responding.
const silentAfterMillis = 3000

// Describe sets Label, Note and WaitingCopies of each node that has no label, and Silent of each gateway. A gateway calls it for its
// answers. c may be nil. The label is the first of these that applies:
//
//   - "down"
//   - "unknown": no leader answers; the gateway sets this label before
//   - "leaving": the node is stopping
//   - "suspect": it sent no heartbeat for too long, and may be down
//   - "full": its disk is full, so its partitions continue without it
//   - "sidelined": it is slow, so no request waits for it
//   - "drained": it has given all its copies away
//   - "draining"
//   - "up"
func (m *Members) Describe(c *Cluster) {
	for i := range m.Gateways {
		m.Gateways[i].Silent = m.Gateways[i].HeartbeatMillisAgo > silentAfterMillis
	}
	for i := range m.Nodes {
		n := &m.Nodes[i]
		if n.Label != "" {
			continue
		}
		n.Label, n.Note = n.label(), n.note(c)
		if n.Report != nil && CopiesWait(n.Label) {
			n.WaitingCopies = n.Report.JoiningCopies
		}
	}
}

// IsDown reports whether the node has failed. State does not tell, because a draining node keeps its state.
func (n *Node) IsDown() bool {
	return n.State == "down" || n.Report != nil && n.Report.Down != nil && *n.Report.Down
}

// CopiesWait reports whether the joining copies of a node with this label wait. Otherwise they catch up.
func CopiesWait(label string) bool { return label == "down" || label == "full" }

// Severity orders the labels of nodes and the kinds of their problems. The worst has the highest one, and a node that is well has 0.
func Severity(label string) int {
	return slices.Index([]string{"sidelined", "leaving", "full", "suspect", "down"}, label) + 1
}

func (n *Node) label() string {
	var r Report
	if n.Report != nil {
		r = *n.Report
	}
	switch {
	case n.IsDown():
		return "down"
	case r.Leaving:
		return "leaving"
	case r.Suspect:
		return "suspect"
	case n.Standing == "full":
		return "full"
	case n.Sidelined:
		return "sidelined"
	case n.State == "draining" && n.Copies+r.JoiningCopies == 0:
		return "drained"
	}
	return n.State
}

func (n *Node) note(c *Cluster) string {
	var notes []string
	if c != nil && c.Balance != nil {
		notes = c.Balance.describeHeavyPartitions(n.Node)
	}
	switch {
	case n.SidelinedCopies() > 0:
		notes = append(notes, "follows")
	case n.Standing == "reluctant":
		notes = append(notes, n.Standing)
	case n.Primaries == 0 && c != nil && c.Primaries != nil && len(c.Primaries.Zones) > 0 && c.Primaries.Zones[0] != n.Zone:
		notes = append(notes, "other zone")
	}
	return strings.Join(notes, ", ")
}

// describeHeavyPartitions counts the hot and the large partitions of a node.
func (s *Spread) describeHeavyPartitions(node string) (notes []string) {
	count := func(kind string, all int, of func(*HeavyPartition) (isKind, isOwn bool)) {
		listed, own := 0, 0
		for i := range s.Heavy {
			if isKind, isOwn := of(&s.Heavy[i]); isKind {
				listed++
				if isOwn {
					own++
				}
			}
		}
		switch {
		case own > 0 && listed < all: // the list has only the heaviest
			notes = append(notes, fmt.Sprintf("%d+ %s", own, kind))
		case own > 0:
			notes = append(notes, fmt.Sprintf("%d %s", own, kind))
		}
	}
	led := slices.DeleteFunc(slices.Clone(s.Heavy), func(h HeavyPartition) bool { return h.Primary != node })
	count(hotLabel(led), s.HotPartitions, func(h *HeavyPartition) (isKind, isOwn bool) {
		return h.Hot, h.Primary == node
	})
	count("large", s.LargePartitions, func(h *HeavyPartition) (isKind, isOwn bool) { return h.Large, slices.Contains(h.Nodes, node) })
	return notes
}
