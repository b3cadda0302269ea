package coordinator

import (
	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/ring"
)

// recordOpeningNodes sets Condition.Opening in v. It ignores a count of open partitions from an earlier start, or from
// a node with an older partition map. The caller must hold mu.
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
