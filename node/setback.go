package node

import (
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/ring"
)

// setBackReplicas contains the replicas whose data directory was replaced by an older copy. Guarded by engine.mu.
type setBackReplicas map[ring.Replica]bool

// reportSetBack counts a copy that lacks committed entries, and logs only the first one of each replica. engine.mu must
// be held.
func (n *Node) reportSetBack(found *replica.SetBack) {
	n.metrics.copiesSetBack.Inc()
	if n.loggedSetBacks[found.Replica] {
		return
	}
	if n.loggedSetBacks == nil {
		n.loggedSetBacks = make(setBackReplicas)
	}
	n.loggedSetBacks[found.Replica] = true
	text := "the data directory of an in-sync replica was replaced by an older copy; this node sends it what it lacks"
	if found.Replica == n.self() {
		text = "this node's data directory was replaced by an older copy; the other replicas send it what it lacks"
	}
	n.log.Warn(text, "replica", found.Replica.Node, "partition", found.Partition, "last", found.Last, "committed", found.Committed)
}
