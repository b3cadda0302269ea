package plan

import (
	"cmp"
	"slices"

	"github.com/kringdb/kring/ring"
)

// skipReasons records why the planner leaves work on a partition undone. The reports of operations only read it, so a new rule
// that skips a partition records its reason here.
type skipReasons struct {
	unreachableCopy waitReason // a copy does not answer, so no other one may leave
	laggingCopy     waitReason // a sidelined copy lacks data, so no other one may leave
	unplacedCopy    waitReason // the target lacks a copy, or keeps one on a draining node
	blockedReceiver waitReason // the receiver of a planned move does not take it now
}

func (s skipReasons) removalBlocker() waitReason { return cmp.Or(s.unreachableCopy, s.laggingCopy) }

// skipsByPartition returns the records of the last refresh, by partition. It omits the empty ones.
func (m *Plan) skipsByPartition() map[ring.PartitionID]skipReasons {
	all := map[ring.PartitionID]skipReasons{}
	for i := range m.diffs {
		if s := &m.diffs[i].skipReasons; *s != (skipReasons{}) {
			all[ring.PartitionID(i)] = *s
		}
	}
	return all
}

// receiveBlockers returns the members that do not get every copy that they should, with the reasons.
func (m *Plan) receiveBlockers() map[ring.NodeID]waitReason {
	all := map[ring.NodeID]waitReason{}
	for i := range m.members {
		if why := m.receiveBlocker(&m.members[i]); why.blocks() {
			all[why.node] = why
		}
	}
	return all
}

func (m *Plan) receiveBlocker(c *planMember) waitReason {
	switch {
	case c.unreachableReason().blocks():
		return c.unreachableReason()
	case c.lowDisk || c.noSpace || m.nodesWithoutRoom[c.Node]:
		return waitReason{kind: waitDiskSpace, node: c.Node}
	case c.Sidelined:
		return waitReason{kind: waitSidelined, node: c.Node}
	}
	return waitReason{}
}

// lagReason returns why a joiner on m does not catch up.
func (m *planMember) lagReason() waitReason {
	if m.noSpace {
		return waitReason{kind: waitDiskSpace, node: m.Node}
	}
	return waitReason{kind: waitSidelinedBehind, node: m.Node}
}

func (m *planMember) unreachableReason() waitReason { return unreachableReason(m.Node, m.standing) }

// unreachableReason returns why a node does not answer.
func unreachableReason(node ring.NodeID, standing ring.Standing) waitReason {
	switch {
	case standing < ring.StandingAway:
		return waitReason{}
	case standing == ring.StandingAway:
		return waitReason{kind: waitUnreachable, node: node}
	}
	return waitReason{kind: waitDown, node: node}
}

// unreachableCopyReason returns the first copy of p that does not answer. It omits the joiners that the plan gives up.
func (m *Plan) unreachableCopyReason(p *ring.Partition) waitReason {
	for _, r := range slices.Concat(p.InSync, p.Joining) {
		c := m.byNode[r.Node]
		if c == nil || !c.unreachableReason().blocks() {
			continue
		}
		if givenUp := c.copiesLost || c.isDraining(); !givenUp || p.IsInSync(r) {
			return c.unreachableReason()
		}
	}
	return waitReason{}
}

// unplacedCopyReason returns why no further node takes a copy of p, if its target needs one.
func (m *Plan) unplacedCopyReason(p *ring.Partition, target *partitionTarget) waitReason {
	if len(target.holders) >= int(m.settings.Replicas) && !slices.ContainsFunc(target.holders, m.isDraining) {
		return waitReason{}
	}
	for i := range m.members {
		c := &m.members[i]
		if why := m.receiveBlocker(c); why.blocks() && !c.isDraining() && !slices.Contains(target.holders, c.Replica()) {
			return why
		}
	}
	return waitReason{kind: waitNoReceiver}
}
