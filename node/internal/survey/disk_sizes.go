package survey

import (
	"sync"

	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

// diskSizes stands in for the sizes that are not measured yet. Answers and the accounts of moves ask for them often,
// and cannot pause. Each estimate reads index blocks in every level, so it is kept until the partition may have
// doubled.
type diskSizes struct {
	store store.Measurer

	mu    sync.Mutex
	known map[ring.PartitionID]diskSize
}

type diskSize struct {
	bytes uint64
	churn store.Churn // the store's churn before the estimate
}

// get returns about the space of a partition on disk.
func (d *diskSizes) get(id ring.PartitionID) uint64 {
	churn := d.store.Churn(id)
	d.mu.Lock()
	old, found := d.known[id]
	d.mu.Unlock()
	if found && old.churn.Generation == churn.Generation && churn.Written-old.churn.Written < old.bytes {
		return old.bytes
	}
	bytes := d.store.Size(id)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.known[id] = diskSize{bytes, churn}
	return bytes
}
