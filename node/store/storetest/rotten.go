package storetest

import (
	"fmt"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

// Rotten is a store whose damage only shows when its log is read.
type Rotten struct{ store.Store }

// Recovered reports a partition with entries.
func (Rotten) Recovered() []entry.Recovered { return []entry.Recovered{{Partition: 2, Last: 7}} }

// Entries fails with store.ErrCorrupt.
func (Rotten) Entries(ring.PartitionID, uint64, uint64, int) ([][]byte, error) {
	return nil, fmt.Errorf("block 3: %w", store.ErrCorrupt)
}
