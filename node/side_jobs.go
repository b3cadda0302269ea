package node

import (
	"time"

	"github.com/kringdb/kring/node/internal/host"
	"github.com/kringdb/kring/node/internal/survey"
	"github.com/kringdb/kring/node/internal/usage"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// createSideJobs gives each package of node/internal what it needs of n.
func (n *Node) createSideJobs() {
	h := host.Host{
		Store: n.cfg.Store, Log: n.log, Self: n.self, ClusterID: n.clusterID, CheckCluster: n.checkCluster,
		Table: n.table.Load, Formed: n.formed, PartitionCount: n.partitionCount,
	}
	n.usage = &usage.Server{Host: h, Draining: n.draining.Load}
	// JOBS
	n.surveyor = newSurveyor(n)
}

// newSurveyor gives package survey what it needs of n.
func newSurveyor(n *Node) *survey.Surveyor {
	measurer, _ := n.cfg.Store.(store.Measurer)
	return survey.New(survey.Config{
		Store: measurer, Log: n.log, Answered: func() { wake(n.beat) },
		Primaries: func() (ids []ring.PartitionID) {
			t, self := n.table.Load(), n.self()
			for i := 0; t != nil && i < len(t.Partitions); i++ {
				if t.Partitions[i].Primary == self {
					ids = append(ids, t.Partitions[i].ID)
				}
			}
			return ids
		},
		BusyKeys: func() (keys []*kringv1.HeavyKey) {
			for _, row := range n.partitionMeter.Keys(time.Now()) {
				keys = append(keys, &kringv1.HeavyKey{Partition: uint32(ring.PartitionOf(row.GetKey(), max(n.partitionCount(), 1))), Key: row.GetKey()})
			}
			return keys
		},
		LargestKey: n.usage.LargestKey,
	})
}
