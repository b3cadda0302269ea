package node

import (
	"time"

	"github.com/kringdb/kring/ring"
)

// View is what a node knows of its cluster at one moment.
type View struct {
	Table  *ring.Table // nil: the node has no partition map yet
	Silent []string    // IDs of the nodes that share partitions with this one and do not answer it
	Behind []string    // IDs of the nodes whose sidelined copies may lack data, as the coordinators last said
	// Current says that the leading coordinator has just answered a heartbeat, and that Table is not older than its map was.
	Current bool
}

// maxViewAgeHeartbeats is the number of heartbeat intervals for which an answer counts as recent.
const maxViewAgeHeartbeats = 3

// View returns what this node knows of its cluster. The caller must not modify the result.
func (n *Node) View() *View {
	last := n.lastHeartbeatResponse.Load()
	v := &View{Table: n.table.Load(), Silent: n.silentPeers()}
	v.Current = last != nil && v.Table != nil && v.Table.Version >= last.tableVersion && time.Since(last.receivedAt) <= maxViewAgeHeartbeats*n.cfg.HeartbeatEvery
	if last != nil {
		v.Behind = last.laggingNodes
	}
	return v
}
