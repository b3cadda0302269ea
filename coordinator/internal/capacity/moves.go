package capacity

import (
	"github.com/kringdb/kring/internal/movecost"
	"github.com/kringdb/kring/ring"
)

// MoveShares returns a function for the part of a node's CPU time that moves get while f turns into later. A node whose
// load is not known counts as saturated.
func (f *Forecast) MoveShares(later *Forecast) func(ring.NodeID) float64 {
	return func(id ring.NodeID) float64 {
		end, known := later.loads[id]
		if !known {
			return movecost.MinShare
		}
		return movecost.Share((f.loads[id].cpu.part + end.cpu.part) / 2)
	}
}
