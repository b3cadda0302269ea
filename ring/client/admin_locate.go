package client

import (
	"context"
	"slices"
	"sync"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// Locate returns where key is stored, according to the client's partition map. It sends no request.
func (c *Client) Locate(key []byte) Location {
	t := c.Table()
	l, err := t.Locate(key, c.preferredNodes.owners(t))
	if err != nil {
		// Open has waited for a formed cluster, and after that the cached ring accepts only maps of formed clusters.
		panic("client: " + err.Error())
	}
	return l
}

// Preferred returns the node that the consistent-hash ring prefers for each partition, indexed by partition. It is nil
// if no member of the partition map could be preferred. It must not be modified.
func (c *Client) Preferred() []ring.NodeID { return c.preferredNodes.owners(c.Table()) }

// Cluster returns health and load as the leader of the coordinators sees them.
func (c *Client) Cluster(ctx context.Context) (*kringv1.GetClusterResponse, error) {
	return c.coordinators.GetCluster(ctx)
}

// RecoverPartitions makes an old copy the only one of each partition that has lost all in-sync copies. Acknowledged
// writes that this copy lacks are lost permanently. Only an operator should request it.
func (c *Client) RecoverPartitions(
	ctx context.Context, req *kringv1.RecoverPartitionsRequest,
) (*kringv1.RecoverPartitionsResponse, error) {
	return c.coordinators.RecoverPartitions(ctx, req)
}

// preferredCache caches the preferred nodes for one set of members, because they take milliseconds to compute.
type preferredCache struct {
	mu         sync.Mutex
	members    []ring.Member
	partitions int
	nodes      []ring.NodeID
}

// owners returns the preferred node of every partition of t.
func (p *preferredCache) owners(t *ring.Table) []ring.NodeID {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.partitions == len(t.Partitions) && slices.EqualFunc(p.members, t.Members, samePreference) {
		return p.nodes
	}
	nodes, err := t.PreferredOwners()
	if err != nil {
		nodes = nil // no node to prefer: all are draining
	}
	p.members, p.partitions, p.nodes = t.Members, len(t.Partitions), nodes
	return nodes
}

// samePreference reports whether a and b count the same for the consistent-hash ring.
func samePreference(a, b ring.Member) bool {
	return a.Node == b.Node && (a.State == ring.MemberDraining) == (b.State == ring.MemberDraining)
}

// maxConcurrentNodeCalls bounds how many nodes are called at the same time.
const maxConcurrentNodeCalls = 16

// NodeCopies is one node's report on its copies.
type NodeCopies struct {
	Node   ring.NodeID
	Copies []*kringv1.CountCopiesResponse_Copy // one for each partition, as the node lists them
	Err    error                               // the node did not answer; Copies is empty
}

// CountCopies makes every member count its copies of the given partitions, or of all partitions if none is given. This
// audit reads the disks. The result has one entry per member, in the order of the partition map. Members that do not
// answer have an error.
func (c *Client) CountCopies(ctx context.Context, partitions ...ring.PartitionID) []NodeCopies {
	t := c.Table()
	req := &kringv1.CountCopiesRequest{}
	for _, id := range partitions {
		req.Partitions = append(req.Partitions, uint32(id))
	}
	counts := make([]NodeCopies, len(t.Members))
	var counting sync.WaitGroup
	places := make(chan struct{}, maxConcurrentNodeCalls)
	for i := range t.Members {
		places <- struct{}{}
		counting.Go(func() {
			defer func() { <-places }()
			counts[i] = c.countCopies(ctx, &t.Members[i], req)
		})
	}
	counting.Wait()
	return counts
}

func (c *Client) countCopies(ctx context.Context, m *ring.Member, req *kringv1.CountCopiesRequest) NodeCopies {
	n, kerr := c.pool.node(m)
	if kerr != nil {
		return NodeCopies{Node: m.Node, Err: kerr}
	}
	resp, err := n.client.CountCopies(ctx, req)
	if other := resp.GetNodeId(); err == nil && other != string(m.Node) {
		return NodeCopies{Node: m.Node, Err: kverr.Newf(kverr.Unavailable, "node %s has its address now", other)}
	}
	return NodeCopies{Node: m.Node, Copies: resp.GetCopies(), Err: kverr.FromGRPC(err)}
}
