package replica

import (
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// Stray is a copy that the cluster does not count on. This node has data of the partition, but the newest configuration
// that it knows names it in neither set.
type Stray struct {
	Partition ring.PartitionID
	Epoch     ring.Epoch
}

// Strays returns this node's stray copies. The caller decides whether one may be dropped (Drop), because it knows which
// other copies exist.
func (c *Core) Strays() []Stray {
	var out []Stray
	for _, p := range c.partitionList {
		if c.isStray(p) {
			out = append(out, Stray{Partition: p.id, Epoch: p.config.Epoch})
		}
	}
	return out
}

// isStray reports whether p is a stray copy that is not in use. A copy is in use while entries are applied or a
// snapshot is loaded.
func (c *Core) isStray(p *partition) bool {
	return p.role == roleNone && !p.restarted && !p.config.Primary.IsZero() &&
		!p.config.IsInSync(c.cfg.Self) && !p.config.IsJoining(c.cfg.Self) &&
		p.lastSeq > 0 && p.applying == p.applied && p.incomingSnapshot == nil
}

// dropStrayCopy replaces a stray copy by an empty generation, as if this node had never had data of the partition. The promise
// stays, and so do the grants that earlier acks gave.
//
// No replica can miss the dropped data. A configuration without this node was decided. If a later one has the node
// again, it lists it as a joiner first. Its primary remembers no earlier ack of this node, because stayPrimary continues
// only into the next epoch. The node then joins with what its log says, which is nothing. The records of the drop
// follow the promise in the log. So a crash that keeps them also keeps the promise.
func (c *Core) dropStrayCopy(ev *Drop) {
	p := c.partitions[ev.Partition]
	if p == nil || p.config.Epoch != ev.Epoch || ev.Generation == 0 || !c.isStray(p) {
		ev.Ignored = true
		return
	}
	c.dropTail(p)
	c.emitRecord(p, entry.Record{Kind: entry.RecordOpen, Generation: ev.Generation})
	c.switchGeneration(p, &Installed{Generation: ev.Generation})
}
