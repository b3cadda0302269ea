package client

import (
	"sync"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// scanRoute is a node with those partitions of a scan of which it is the primary. It is never modified.
type scanRoute struct {
	primary    ring.NodeID
	partitions []*kringv1.ScanRequest_Partition
}

// scanRoutes are the routes of all partitions in one partition map. All scans without a hash tag begin with them.
type scanRoutes struct {
	table   *ring.Table
	routes  []scanRoute
	batcher scanBatcher
}

// partitionIDs returns all possible IDs in order. They must not be modified.
var partitionIDs = sync.OnceValue(func() []ring.PartitionID {
	ids := make([]ring.PartitionID, ring.MaxPartitions)
	for i := range ids {
		ids[i] = ring.PartitionID(i)
	}
	return ids
})

func routesOf(t *ring.Table, ids []ring.PartitionID) (routes []scanRoute) {
	index := map[ring.NodeID]int{}
	for _, id := range ids {
		p := &t.Partitions[id]
		i, ok := index[p.Primary.Node]
		if !ok {
			i, routes = len(routes), append(routes, scanRoute{primary: p.Primary.Node})
			index[p.Primary.Node] = i
		}
		routes[i].partitions = append(routes[i].partitions, &kringv1.ScanRequest_Partition{Id: uint32(id), Epoch: uint64(p.Epoch)})
	}
	return routes
}

// allScanRoutes returns the routes of all partitions in t.
func (c *Client) allScanRoutes(t *ring.Table) *scanRoutes {
	all := c.scanRoutes.Load()
	if all == nil || all.table != t {
		all = &scanRoutes{table: t, routes: routesOf(t, partitionIDs()[:len(t.Partitions)]), batcher: scanBatcher{timeout: c.nodeScanTimeout()}}
		c.scanRoutes.Store(all)
	}
	return all
}

func (c *Client) primaryOf(t *ring.Table, r *scanRoute) (*node, *kverr.Error) {
	m := t.Member(r.primary)
	if m == nil {
		return nil, kverr.Newf(kverr.Unavailable, "the address of node %s is not known yet", r.primary)
	}
	return c.pool.node(m)
}
