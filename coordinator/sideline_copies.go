package coordinator

import (
	"slices"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/ring"
)

// The partition map does not say whether a sidelined copy has the data. Its primary reports that in every heartbeat.

// recordSidelinedCopies sets Condition.Follows in v. Only the report of a partition's present, healthy primary counts. The caller must
// hold mu.
func (h *heartbeatTracker) recordSidelinedCopies(t *ring.Table, v plan.View) {
	h.sidelinedCaughtUp = nil
	if !slices.ContainsFunc(t.Members, func(m ring.Member) bool { return m.Sidelined }) {
		return
	}
	follows := map[ring.NodeID][]ring.PartitionID{}
	for id := range h.nodes {
		for _, s := range h.nodes[id].sidelinedCopies {
			for _, number := range s.GetPartitions() {
				if p := t.Partition(ring.PartitionID(number)); p != nil && p.Primary.Node == id && v[id].Health == plan.Healthy {
					follows[ring.NodeID(s.GetNodeId())] = append(follows[ring.NodeID(s.GetNodeId())], p.ID)
				}
			}
		}
	}
	for id, partitions := range follows {
		if c, member := v[id]; member {
			c.Follows = plan.NewPartitionSet(partitions)
			v[id] = c
		}
	}
	following, behind := v.Standbys(t)
	h.sidelinedCaughtUp = make(map[ring.NodeID]bool, len(following))
	for id := range following {
		h.sidelinedCaughtUp[id] = behind[id] == 0
	}
}

// laggingSidelinedNodes returns the IDs of the sidelined nodes with a sidelined copy that is not known to follow the log.
func (h *heartbeatTracker) laggingSidelinedNodes(t *ring.Table) (ids []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range t.Members {
		if m := &t.Members[i]; m.Sidelined && !h.sidelinedCaughtUp[m.Node] {
			ids = append(ids, string(m.Node))
		}
	}
	return ids
}
