// Package cause says why a copy moves. It uses no stored state, so a new leader gives the same answer. The package is pure.
package cause

// Cause has the values of ring.Reason, which explains them.
type Cause uint8

// The causes, the most urgent first.
const (
	Repair Cause = iota + 1
	Drain
	Spread
	Balance
)

// Node is what matters about the node of a copy.
type Node struct {
	Zone, Machine string // empty: one of its own
	Lost          bool   // the partition gains an in-sync copy if this one is replaced
	Evacuating    bool   // the node drains or yields
}

// OfMove returns why a partition with the copies inSync replaces one with another. nodeOf must always return the same pointer for a
// node, and nil for a copy whose disk is gone.
func OfMove[Copy any](from, to Copy, inSync []Copy, nodeOf func(Copy) *Node) Cause {
	giver, taker := nodeOf(from), nodeOf(to)
	switch {
	case giver == nil || giver.Lost:
		return Repair
	case giver.Evacuating:
		return Drain
	}
	var zone, machine int // how many more copies the giver's failure domain has than the taker's
	for _, c := range inSync {
		n := nodeOf(c)
		giverZone, giverMachine := giver.sharedDomains(n)
		takerZone, takerMachine := taker.sharedDomains(n)
		zone, machine = zone+giverZone-takerZone, machine+giverMachine-takerMachine
	}
	if max(zone, machine) > 1 {
		return Spread
	}
	return Balance
}

// sharedDomains returns 1 for each failure domain that has both nodes.
func (n *Node) sharedDomains(other *Node) (zone, machine int) {
	if n == nil || other == nil {
		return 0, 0
	}
	if n == other || n.Zone != "" && n.Zone == other.Zone {
		zone = 1
	}
	if n == other || n.Machine != "" && n.Machine == other.Machine {
		machine = 1
	}
	return zone, machine
}
