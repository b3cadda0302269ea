package replica

import "github.com/kringdb/kring/ring"

// IsPrimaryFor reports whether joiner may get a snapshot of the partition from this node. The node must be the primary, at
// or past the given epoch, and joiner must still be catching up.
func (c *Core) IsPrimaryFor(id ring.PartitionID, epoch ring.Epoch, joiner ring.Replica) bool {
	p := c.partitions[id]
	return p != nil && p.isPrimary() && p.config.Epoch >= epoch && p.config.IsJoining(joiner)
}

// Ahead counts the partitions for which this node has promised a newer epoch than t has.
func (c *Core) Ahead(t *ring.Table) int {
	count := 0
	for _, p := range c.partitionList {
		if in := t.Partition(p.id); in != nil && p.config.Epoch > in.Epoch {
			count++
		}
	}
	return count
}

// OpensAt returns the earliest time at which a Tick can open a partition that only waits for earlier leases to end. The
// time may be in the past. The result is 0 if there is no such partition.
func (c *Core) OpensAt() (at Time) {
	for _, p := range c.activePartitions {
		if p.role == roleOpening && p.applied >= p.openSeq && (at == 0 || p.leaseGrantedUntil < at) {
			at = p.leaseGrantedUntil
		}
	}
	return at
}
