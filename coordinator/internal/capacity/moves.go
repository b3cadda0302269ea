package capacity

import "github.com/kringdb/kring/ring"

// The part of a saturated node's CPU time that moves get beside clients. It is lower if they add to the load, because
// client latency then rises, and the throttle slows them down.
const relievingMoveShare, burdeningMoveShare = 0.4, 0.3

// MoveShares returns a function for the part of a node's CPU time that moves get while f turns into later. A node whose
// load is not known counts as saturated.
func (f *Forecast) MoveShares(later *Forecast) func(ring.NodeID) float64 {
	burdens := later.Peak().GetPercent() > f.Peak().GetPercent()
	return func(id ring.NodeID) float64 {
		end, known := later.loads[id]
		switch {
		case !known:
			return relievingMoveShare
		case burdens:
			return max(1-end.cpu, burdeningMoveShare)
		}
		return 1 - (1-relievingMoveShare)*min((f.loads[id].cpu+end.cpu)/2, 1)
	}
}
