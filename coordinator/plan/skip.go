package plan

import (
	"cmp"
	"slices"

	"github.com/kringdb/kring/ring"
)

// skip records why the planner leaves work on a partition undone. The reports of operations only read it, so a new rule
// that skips a partition records its reason here.
type skip struct {
	absent   wait // a copy does not answer, so no other one may leave
	behind   wait // a sidelined copy lacks data, so no other one may leave
	unplaced wait // the target lacks a copy, or keeps one on a draining node
	refused  wait // the receiver of a planned move does not take it now
}

func (s skip) incomplete() wait { return cmp.Or(s.absent, s.behind) }

// skips returns the records of the last look, by partition. It omits the empty ones.
func (m *Plan) skips() map[ring.PartitionID]skip {
	all := map[ring.PartitionID]skip{}
	for i := range m.seen {
		if s := &m.seen[i].skip; *s != (skip{}) {
			all[ring.PartitionID(i)] = *s
		}
	}
	return all
}

// refusals returns the members that do not get every copy that they should, with the reasons.
func (m *Plan) refusals() map[ring.NodeID]wait {
	all := map[ring.NodeID]wait{}
	for i := range m.members {
		if why := m.refusal(&m.members[i]); why.blocks() {
			all[why.node] = why
		}
	}
	return all
}

func (m *Plan) refusal(c *planMember) wait {
	switch {
	case c.absence().blocks():
		return c.absence()
	case c.lowDisk || c.noSpace || m.cramped[c.Node]:
		return wait{kind: waitDiskSpace, node: c.Node}
	case c.Sidelined:
		return wait{kind: waitSidelined, node: c.Node}
	}
	return wait{}
}

// lag returns why a joiner on c does not catch up.
func (c *planMember) lag() wait {
	if c.noSpace {
		return wait{kind: waitDiskSpace, node: c.Node}
	}
	return wait{kind: waitSidelinedBehind, node: c.Node}
}

func (c *planMember) absence() wait { return absence(c.Node, c.standing) }

// absence returns why a node does not answer.
func absence(node ring.NodeID, standing ring.Standing) wait {
	switch {
	case standing < ring.StandingAway:
		return wait{}
	case standing == ring.StandingAway:
		return wait{kind: waitUnreachable, node: node}
	}
	return wait{kind: waitDown, node: node}
}

// absentCopy returns the first copy of p that does not answer. It omits the joiners that the plan gives up.
func (m *Plan) absentCopy(p *ring.Partition) wait {
	for _, r := range slices.Concat(p.InSync, p.Joining) {
		c := m.byNode[r.Node]
		if c == nil || !c.absence().blocks() {
			continue
		}
		if givenUp := c.gone || c.drains(); !givenUp || p.IsInSync(r) {
			return c.absence()
		}
	}
	return wait{}
}

// unplacedCopy returns why no further node takes a copy of p, if its target needs one.
func (m *Plan) unplacedCopy(p *ring.Partition, target *partitionTarget) wait {
	if len(target.holders) >= int(m.settings.Replicas) && !slices.ContainsFunc(target.holders, m.drains) {
		return wait{}
	}
	for i := range m.members {
		c := &m.members[i]
		if why := m.refusal(c); why.blocks() && !c.drains() && !slices.Contains(target.holders, c.Replica()) {
			return why
		}
	}
	return wait{kind: waitNoReceiver}
}
