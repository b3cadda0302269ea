package plan

import (
	"slices"
	"sync"

	"github.com/kringdb/kring/ring"
)

// PreferredCache caches the preferred nodes for one set of members: computing them takes milliseconds.
type PreferredCache struct {
	mu     sync.Mutex
	ids    []ring.NodeID
	owners []ring.NodeID
}

// All returns the preferred node of every partition of t, which must have formed. The result must not be modified.
func (c *PreferredCache) All(t *ring.Table) ([]ring.NodeID, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var ids []ring.NodeID
	for i := range t.Members {
		if t.Members[i].State != ring.MemberDraining {
			ids = append(ids, t.Members[i].Node)
		}
	}
	if !slices.Equal(ids, c.ids) || len(c.owners) != len(t.Partitions) {
		owners, err := t.PreferredOwners()
		if err != nil {
			return nil, err
		}
		c.ids, c.owners = ids, owners
	}
	return c.owners, nil
}
