package replica

import "github.com/kringdb/kring/ring"

// Position says how far an open primary is.
type Position struct {
	Partition ring.PartitionID
	Epoch     ring.Epoch
	SeqFloor  uint64
	Applied   uint64 // entries up to here are visible
	Taken     uint64 // TakeApplies has returned the entries up to here; no later one is visible
	Joiners   bool
	// Unsettled means that Taken covers the decision of a transaction whose other partitions may lack their writes.
	Unsettled bool
	// FirstUnconfirmed is the entry of the first such decision whose writes another partition still lacks; 0: none.
	FirstUnconfirmed uint64
}

func (p *partition) position() Position {
	return Position{
		Partition: p.id, Epoch: p.config.Epoch, SeqFloor: p.config.SeqFloor, Applied: p.applied, Taken: p.applying,
		Joiners: len(p.config.Joining) > 0, Unsettled: !p.txnTable.SettledAt(p.applying),
		FirstUnconfirmed: p.txnTable.FirstUnconfirmedAt(p.applying),
	}
}

// PositionOf returns the position of a partition, or false unless this node is its open primary. The node may have been
// replaced without knowing it. Its position is then old, but still committed.
func (c *Core) PositionOf(id ring.PartitionID) (Position, bool) {
	p := c.partitions[id]
	if p == nil || p.role != rolePrimary {
		return Position{}, false
	}
	return p.position(), true
}

// LeasedPositions returns the positions of the partitions for which this node holds a lease. No other primary can have
// made a later entry visible.
func (c *Core) LeasedPositions(now Time) []Position {
	c.now = max(c.now, now)
	var out []Position
	for _, p := range c.partitionList {
		if p.role == rolePrimary && c.hasValidLease(p) {
			out = append(out, p.position())
		}
	}
	return out
}
