package coordinator

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// diskReplacements records when nodes last asked to replace their disk. When another node asks, the copies on such a node do
// not count as complete. Nodes whose disks are damaged at the same time must not vouch for each other. The partition
// map shows only later that they are down.
type diskReplacements struct {
	mu          sync.Mutex
	requestedAt map[ring.NodeID]time.Time
}

func newDiskReplacements() *diskReplacements {
	return &diskReplacements{requestedAt: make(map[ring.NodeID]time.Time)}
}

func (r *diskReplacements) recordRequest(id ring.NodeID, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requestedAt[id] = now
}

// requestedSince reports whether the node has asked for another disk after it was last heard.
func (r *diskReplacements) requestedSince(id ring.NodeID, heard time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.requestedAt[id].After(heard)
}

// checkDiskReplacement refuses to replace the disk of a member while it is unclear whether other complete copies exist. The
// other copies of a partition may be only on nodes that are up in the partition map, but not certainly healthy. These
// nodes will be heard again, or be down soon. Then the state decides (replaceStore).
func (c *Coordinator) checkDiskReplacement(t *ring.Table, m *kringv1.Member, now time.Time) error {
	old := t.Member(ring.NodeID(m.GetNodeId()))
	if old == nil || uint64(old.Store) == m.GetStoreId() {
		return nil
	}
	c.diskReplacements.recordRequest(old.Node, now)
	v := c.heartbeats.healthView(t, c.gossipLiveness(), now)
	whole := func(r ring.Replica) bool {
		other := t.Member(r.Node)
		b, heard := c.heartbeats.lastHeartbeat(other)
		return heard && v[r.Node].Health == plan.Healthy && !c.diskReplacements.requestedSince(r.Node, b.receivedAt)
	}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		if !p.IsInSync(old.Replica()) {
			continue
		}
		others := state.LivingBeside(t, p, old.Replica())
		if len(others) > 0 && !slices.ContainsFunc(others, whole) {
			return kverr.Retry(kverr.Unavailable, c.cfg.SilentAfter, fmt.Sprintf("node %s has one of the last copies of partition %d, and it is "+
				"not certain that the others, on %s, are complete: ask again", old.Node, p.ID, state.NodesOf(others)))
		}
	}
	return nil
}
