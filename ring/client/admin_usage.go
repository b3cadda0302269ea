package client

import (
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	// A node may read for usageReadFraction of the time that is left. If it has not answered after usageTimeoutFraction, another replica gets
	// the rest of the time. With 0.6, nodes that pause for clients read too little for an error under 10%.
	usageReadFraction    = 0.7
	usageTimeoutFraction = 0.8
	// The parts in the answers of all nodes take about totalUsageBytes, within the bounds for one node.
	totalUsageBytes              = 4 << 20
	minUsageBytes, maxUsageBytes = 16 << 10, 1 << 20
)

// UsageGap says that some partitions are missing from the answers of Usage.
type UsageGap struct {
	Node       ring.NodeID // their primary
	Partitions int
	Err        error // why the primary did not count them
}

// Usage asks the nodes which keys with a prefix take the space, and calls add for each answer, one at a time. If within is not
// empty, only keys that begin with one of its members count. Each member must begin with prefix.
//
// The nodes read for a part of the time that ctx or Config.Timeout allows, and estimate the rest. If a primary fails or is slow,
// another in-sync replica counts its partitions. The gaps have the partitions that no replica has counted. If that is all of
// them, Usage returns an error. On a secure cluster, only members may call it.
func (c *Client) Usage(ctx context.Context, prefix []byte, within [][]byte, add func(*kringv1.GetUsageResponse)) ([]UsageGap, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.cfg.Timeout)
		defer cancel()
	}
	u := &usageCall{
		client: c, table: c.Table(), prefix: prefix, allowedPrefixes: within,
		pendingByNode: map[ring.NodeID][]uint32{}, failures: map[ring.NodeID]error{}, missingByPrimary: map[ring.NodeID]int{},
	}
	u.triedNodes = make([][]ring.NodeID, len(u.table.Partitions))
	for id := range u.table.Partitions {
		u.assign(uint32(id))
	}
	u.run(ctx, add)
	var gaps []UsageGap
	missing := 0
	for _, primary := range slices.Sorted(maps.Keys(u.missingByPrimary)) {
		gaps, missing = append(gaps, UsageGap{primary, u.missingByPrimary[primary], u.failures[primary]}), missing+u.missingByPrimary[primary]
	}
	if missing > 0 && missing == len(u.table.Partitions) {
		return nil, gaps[0].Err
	}
	return gaps, nil
}

// usageCall is one call of Usage.
type usageCall struct {
	client          *Client
	table           *ring.Table
	prefix          []byte
	allowedPrefixes [][]byte

	triedNodes       [][]ring.NodeID          // the replicas to which each partition was assigned
	pendingByNode    map[ring.NodeID][]uint32 // partitions for the next request to each node
	failures         map[ring.NodeID]error    // the first one of each node
	missingByPrimary map[ring.NodeID]int      // partitions that have no replica left, by primary
}

// assign gives a partition to the next replica that is up: first to its primary.
func (u *usageCall) assign(id uint32) {
	p := &u.table.Partitions[id]
	for i := -1; i < len(p.InSync); i++ {
		node := p.Primary.Node
		if i >= 0 {
			node = p.InSync[(int(id)+i)%len(p.InSync)].Node
		}
		if m := u.table.Member(node); m == nil || m.State == ring.MemberDown {
			u.failures[node] = kverr.Newf(kverr.Unavailable, "node %s is down", node)
		} else if !slices.Contains(u.triedNodes[id], node) {
			u.triedNodes[id], u.pendingByNode[node] = append(u.triedNodes[id], node), append(u.pendingByNode[node], id)
			return
		}
	}
	u.missingByPrimary[p.Primary.Node]++
}

// run sends requests until no partition waits. Each node has one request at a time, because nodes limit these calls.
func (u *usageCall) run(ctx context.Context, add func(*kringv1.GetUsageResponse)) {
	type answer struct {
		node ring.NodeID
		resp *kringv1.GetUsageResponse
		err  error
	}
	answers, running := make(chan answer), map[ring.NodeID][]uint32{}
	for len(u.pendingByNode)+len(running) > 0 {
		for node, ids := range u.pendingByNode {
			if running[node] == nil {
				running[node] = ids
				delete(u.pendingByNode, node)
				go func() {
					resp, err := u.request(ctx, node, ids)
					answers <- answer{node, resp, err}
				}()
			}
		}
		a := <-answers
		left := running[a.node]
		delete(running, a.node)
		if a.err == nil {
			add(a.resp)
			left = slices.DeleteFunc(left, func(id uint32) bool { return !slices.Contains(a.resp.GetSkipped(), id) })
			a.err = kverr.Newf(kverr.Unavailable, "node %s is slow, or its partitions have just moved: try again", a.node)
		}
		if len(left) > 0 && u.failures[a.node] == nil {
			u.failures[a.node] = a.err
		}
		for _, id := range left {
			u.assign(id)
		}
	}
}

func (u *usageCall) request(ctx context.Context, id ring.NodeID, partitions []uint32) (*kringv1.GetUsageResponse, error) {
	n, kerr := u.client.pool.node(u.table.Member(id))
	if kerr != nil {
		return nil, kerr
	}
	deadline, _ := ctx.Deadline()
	left := float64(max(time.Until(deadline), 0))
	ctx, cancel := context.WithTimeout(ctx, time.Duration(usageTimeoutFraction*left))
	defer cancel()
	resp, err := kringv1.NewUsageServiceClient(n.conn).GetUsage(ctx, &kringv1.GetUsageRequest{
		Partitions: partitions, Prefix: u.prefix, Within: u.allowedPrefixes, Millis: uint32(time.Duration(usageReadFraction * left).Milliseconds()),
		MaxBytes: uint32(min(max(totalUsageBytes/len(u.table.Members), minUsageBytes), maxUsageBytes)),
	})
	switch code := status.Code(err); {
	case err == nil:
		return resp, nil
	case code == codes.DeadlineExceeded:
		return nil, kverr.Newf(kverr.Unavailable, "node %s did not answer in time", id)
	}
	return nil, nodeError(err)
}
