package plan

import (
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Held returns the nodes for Input.Held. A replacement also waits for the first heartbeat of its successor, which cannot receive
// copies before. They would move to other nodes, and from there to the successor.
func Held(control *state.Control, v View) map[ring.NodeID]bool {
	held, _ := control.Paused()
	for _, op := range control.Open {
		if op.GetKind() != state.OpReplace || !v[ring.NodeID(op.GetOtherNodeId())].Unheard {
			continue
		}
		if held == nil {
			held = map[ring.NodeID]bool{}
		}
		held[ring.NodeID(op.GetNodeId())] = true
	}
	return held
}

// Growing returns the nodes for Input.Growing: those of open joins and undrains.
func Growing(open []*kringv1.Operation) (nodes []ring.NodeID) {
	for _, op := range open {
		if op.GetKind() == state.OpJoin || op.GetKind() == state.OpUndrain {
			nodes = append(nodes, ring.NodeID(op.GetNodeId()))
		}
	}
	return nodes
}
