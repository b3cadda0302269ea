package node

import (
	"context"
	"time"

	"github.com/kringdb/kring/node/internal/survey"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// largestKeyMillis is how long the node looks for the largest key of a partition.
const largestKeyMillis = 500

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
		LargestKey: func(ctx context.Context, id ring.PartitionID) ([]byte, error) {
			found, err := n.usage.measure(ctx, &kringv1.GetUsageRequest{Partitions: []uint32{uint32(id)}, Millis: largestKeyMillis})
			if len(found.GetLargest()) == 0 {
				return nil, err
			}
			return found.GetLargest()[0].GetName(), nil
		},
	})
}
