package node

import (
	"sync/atomic"

	"github.com/kringdb/kring/internal/spare"
	"github.com/kringdb/kring/ring"
)

// Ready reports whether this node has its copies, so that another node may stop. After a start, the node waits until no
// partition lacks a copy that can be made now. Once the node has all its copies, it stays ready.
func (n *Node) Ready() bool { return n.isClusterFormed() && n.catchUp.isDone(n.table.Load(), n.self()) }

// catchUp records when this node has had its copies for the first time since its start.
type catchUp struct{ completed atomic.Bool }

// isDone reports whether the catch-up is over, or cannot continue now, according to the partition map t of a formed cluster.
func (c *catchUp) isDone(t *ring.Table, self ring.Replica) bool {
	if c.completed.Load() {
		return true
	}
	ok, final := spare.CaughtUp(t, self)
	if final {
		c.completed.Store(true)
	}
	return ok
}
