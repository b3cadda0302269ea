package replica

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kringdb/kring/ring"
)

// Status is the state of one partition, for operators and checks.
type Status struct {
	Partition ring.PartitionID
	Epoch     ring.Epoch
	Role      string // "none", "follower", "opening", "primary"
	Last      uint64
	Durable   uint64
	Committed uint64
	Applied   uint64

	Since   Time           // when the replica took its role in this epoch, or when the primary last opened or closed
	Waiting string         // tells operators why it takes no writes or is incomplete here; empty: no reason
	Silent  []ring.NodeID  // a primary's in-sync members that do not answer
	Joiners []JoinerStatus // only a primary has them
}

// JoinerStatus is the progress of a joiner.
type JoinerStatus struct {
	Replica  ring.Replica
	Match    uint64 // it has the log up to here; the goal is Status.Last
	Snapshot bool   // the log no longer holds its next entry, so it fetches a snapshot
	Silent   bool
}

// Status returns the state of every partition that this node knows.
func (c *Core) Status() []Status {
	out := make([]Status, 0, len(c.partitions))
	for _, p := range c.partitionList {
		s := Status{
			Partition: p.id, Epoch: p.config.Epoch, Role: p.role.String(),
			Last: p.lastSeq, Durable: p.durableSeq, Committed: p.committed, Applied: p.applied,
			Since: p.stateChangedAt, Waiting: c.waitReason(p),
		}
		for i := range p.members {
			switch m := &p.members[i]; {
			case p.config.IsJoining(m.peer.replica):
				s.Joiners = append(s.Joiners, JoinerStatus{
					Replica: m.peer.replica, Match: m.match, Snapshot: m.needsSnapshot, Silent: c.isSilent(m.peer),
				})
			case c.isSilent(m.peer):
				s.Silent = append(s.Silent, m.peer.replica.Node)
			}
		}
		out = append(out, s)
	}
	return out
}

// waitReason returns what p waits for before it can fulfil its role; empty if nothing.
func (c *Core) waitReason(p *partition) string {
	switch {
	case p.role == roleNone && p.restarted && p.config.Primary == c.cfg.Self:
		return "its primary has restarted: waits for a new epoch from the coordinators"
	case p.role == roleOpening:
		if m := c.silentMember(p); m != nil {
			return fmt.Sprintf("in-sync replica %s does not answer", m.peer.replica.Node)
		}
		if p.awaitingLogEnds {
			return c.logEndWaitReason(p)
		}
		if m := p.blockingSetBackMember(); m != nil {
			return fmt.Sprintf("the data directory of in-sync replica %s was replaced by an older copy: start that node with an empty one", m.peer.replica.Node)
		}
		if p.applied < p.openSeq {
			return "brings the in-sync replicas to its log"
		}
		return "waits until no lease of an earlier primary can be in use"
	case p.role == rolePrimary && p.isClosedForHandover():
		return "is being handed over"
	case p.role == rolePrimary:
		if m := c.silentMember(p); m != nil {
			return fmt.Sprintf("in-sync replica %s does not answer", m.peer.replica.Node)
		}
		if p.config.Short(c.cfg.MinInSync) {
			return "too few replicas are in sync"
		}
	case p.incomingSnapshot != nil:
		return "fetches a snapshot"
	}
	return ""
}

// Counts returns the number of partitions of which this node is the open primary, and of those in which it has any
// role.
func (c *Core) Counts() (primaries, held int) {
	for _, p := range c.partitionList {
		if p.role == rolePrimary {
			primaries++
		}
		if p.role != roleNone {
			held++
		}
	}
	return primaries, held
}

// Silent returns the nodes that share partitions with this one and have answered nothing for Config.SilentAfter, sorted
// by ID.
func (c *Core) Silent() []ring.NodeID {
	var out []ring.NodeID
	for _, q := range c.peerList {
		if c.isSilent(q) && c.sharesPartitionWith(q) && !c.isReachableWithOtherStore(q) && !slices.Contains(out, q.replica.Node) {
			out = append(out, q.replica.Node)
		}
	}
	slices.Sort(out)
	return out
}

// isReachableWithOtherStore reports whether q's node answers with another disk. Then only q's disk is gone, not the node.
func (c *Core) isReachableWithOtherStore(q *peer) bool {
	return slices.ContainsFunc(c.peerList, func(other *peer) bool {
		return other != q && other.replica.Node == q.replica.Node && c.isReachable(other)
	})
}

// sharesPartitionWith reports whether q is a member or the primary of a partition that this node holds.
func (c *Core) sharesPartitionWith(q *peer) bool {
	for _, p := range c.partitionList {
		if p.role == roleFollower && p.primary == q {
			return true
		}
		if m := p.member(q); m != nil {
			return true
		}
	}
	return false
}

// NeedsLog reports whether the log should be kept for longer than usual. This is so if a partition of this node has a
// joiner or too few in-sync replicas, because another replica will need older entries.
func (c *Core) NeedsLog() bool {
	for _, p := range c.partitionList {
		if p.role != roleNone && (len(p.config.Joining) > 0 || len(p.config.InSync) < c.cfg.Replicas) {
			return true
		}
	}
	return false
}

// Configurations returns the newest known configuration of every partition that this node knows, sorted by partition.
// If only the epoch is known, the configuration has no primary. The result shares no memory with the core.
func (c *Core) Configurations() []ring.Partition {
	out := make([]ring.Partition, 0, len(c.partitions))
	for _, p := range c.partitionList {
		if p.config.Epoch > 0 {
			out = append(out, p.config.Clone())
		}
	}
	slices.SortFunc(out, func(a, b ring.Partition) int { return cmp.Compare(a.ID, b.ID) })
	return out
}
