package replica

import (
	"time"

	"github.com/kringdb/kring/ring"
)

// Cause is why a primary takes no writes.
type Cause uint8

// The causes, with the numbers that they have in heartbeats.
const (
	CauseNone    Cause = iota
	CauseNoEpoch       // it has restarted, and the coordinators have not raised its epoch
	CauseSilent        // an in-sync replica does not answer, and cannot be removed
	CauseLogEnd        // it has restarted, and a silent in-sync replica may have a longer log (rule 27)
	CauseSetBack       // a data directory was replaced by an older copy
	CauseOpening       // it brings the in-sync replicas to its log
	CauseShort         // too few replicas are in sync (rule 30)
)

// Stall is a partition of which this node is the primary, and which takes no writes.
type Stall struct {
	Partition ring.PartitionID
	Cause     Cause
	Node      ring.NodeID // the replica that the cause is about; empty: none
}

// openStallThreshold is how long an opening may take before it counts as a stall. It includes the wait for earlier leases.
const openStallThreshold = 2 * time.Second

// Stalls returns the partitions that take no writes here. It omits the short pauses of handovers and failovers.
func (c *Core) Stalls() []Stall {
	var out []Stall
	for _, p := range c.partitionList {
		if cause, node := c.stallOf(p); cause != CauseNone {
			out = append(out, Stall{Partition: p.id, Cause: cause, Node: node})
		}
	}
	return out
}

func (c *Core) stallOf(p *partition) (Cause, ring.NodeID) {
	switch {
	case p.restarted && p.config.Primary == c.cfg.Self:
		return CauseNoEpoch, ""
	case p.role == roleOpening && c.now-p.stateChangedAt >= Time(openStallThreshold):
		return c.stallOfOpening(p)
	case p.role != rolePrimary:
	case p.config.Short(c.cfg.MinInSync):
		return CauseShort, ""
	case p.blockedReason != "":
		if m := c.silentMember(p); m != nil {
			return CauseSilent, m.peer.replica.Node
		}
	}
	return CauseNone, ""
}

func (c *Core) stallOfOpening(p *partition) (Cause, ring.NodeID) {
	if p.awaitingLogEnds {
		if m := c.memberOwingLogEnd(p); m != nil {
			return CauseLogEnd, m.peer.replica.Node
		}
		if p.memberWithNewestLog() == nil && p.memberCommittedBeyondLog() != nil {
			return CauseSetBack, c.cfg.Self.Node
		}
	}
	if m := p.blockingSetBackMember(); m != nil {
		return CauseSetBack, m.peer.replica.Node
	}
	if m := c.silentMember(p); m != nil {
		return CauseSilent, m.peer.replica.Node
	}
	return CauseOpening, ""
}
