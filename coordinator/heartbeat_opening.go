package coordinator

import (
	"github.com/kringdb/kring/coordinator/plan"
	"github.com/kringdb/kring/ring"
)

// recordOpeningNodes sets Condition.Opening in v. A node's count of open partitions is proof only for the partition map
// that it holds. The caller must hold mu.
func (h *heartbeatTracker) recordOpeningNodes(t *ring.Table, v plan.View) {
	if t.Settings.Replicas > 1 {
		return
	}
	primaries := map[ring.NodeID]uint32{}
	for i := range t.Partitions {
		primaries[t.Partitions[i].Primary.Node]++
	}
	for i := range t.Members {
		m := &t.Members[i]
		b, c := h.nodes[m.Node], v[m.Node]
		isCurrent := b.bootCount == m.Boot && b.tableVersion >= t.Version
		c.Opening = !isCurrent || b.load.GetPartitionsPrimary() < primaries[m.Node]
		v[m.Node] = c
	}
}
