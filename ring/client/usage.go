package client

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	// A node may read for usageReads of the time that is left. If it has not answered after usageWaits, another replica gets
	// the rest of the time.
	usageReads = 0.6
	usageWaits = 0.75
	// The parts in the answers of all nodes take about usageBytes, within the bounds for one node.
	usageBytes                      = 4 << 20
	leastUsageBytes, mostUsageBytes = 16 << 10, 1 << 20
)

// UsageGap says that some partitions are missing from the answers of Usage.
type UsageGap struct {
	Node       ring.NodeID // their primary
	Partitions int
	Err        error // why the primary did not count them; UpgradeFirst: its release cannot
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
	u := &usageCall{client: c, table: c.Table(), prefix: prefix, within: within, add: add, gaps: map[ring.NodeID]UsageGap{}}
	byPrimary, missing, all := map[ring.NodeID][]uint32{}, 0, len(u.table.Partitions)
	for i := range u.table.Partitions {
		p := &u.table.Partitions[i]
		byPrimary[p.Primary.Node] = append(byPrimary[p.Primary.Node], uint32(p.ID))
	}
	for primary, ids := range byPrimary {
		u.asking.Go(func() { u.ask(ctx, []ring.NodeID{primary}, ids, nil) })
	}
	u.asking.Wait()
	var gaps []UsageGap
	for _, primary := range slices.Sorted(maps.Keys(u.gaps)) {
		gaps, missing = append(gaps, u.gaps[primary]), missing+u.gaps[primary].Partitions
	}
	if missing == all && all > 0 {
		return nil, gaps[0].Err
	}
	return gaps, nil
}

// usageCall is one call of Usage.
type usageCall struct {
	client *Client
	table  *ring.Table
	prefix []byte
	within [][]byte
	asking sync.WaitGroup

	mu   sync.Mutex
	add  func(*kringv1.GetUsageResponse)
	gaps map[ring.NodeID]UsageGap
}

// ask lets the last node of asked count partitions, and passes those that it does not count to further replicas. The first
// node of asked is their primary, and failure is its error.
func (u *usageCall) ask(ctx context.Context, asked []ring.NodeID, ids []uint32, failure error) {
	node := asked[len(asked)-1]
	resp, err := u.request(ctx, node, ids)
	u.mu.Lock()
	defer u.mu.Unlock()
	if err == nil {
		u.add(resp)
		ids = slices.DeleteFunc(ids, func(id uint32) bool { return !slices.Contains(resp.GetSkipped(), id) })
		err = kverr.Newf(kverr.Unavailable, "node %s is slow, or its partitions have just moved: try again", node)
	}
	if failure == nil {
		failure = err
	}
	next := map[ring.NodeID][]uint32{}
	for _, id := range ids {
		inSync := u.table.Partitions[id].InSync
		others := slices.DeleteFunc(slices.Clone(inSync), func(r ring.Replica) bool { return slices.Contains(asked, r.Node) })
		if len(others) == 0 {
			u.gaps[asked[0]] = UsageGap{Node: asked[0], Partitions: u.gaps[asked[0]].Partitions + 1, Err: failure}
			continue
		}
		other := others[int(id)%len(others)].Node
		next[other] = append(next[other], id)
	}
	for other, ids := range next {
		u.asking.Go(func() { u.ask(ctx, append(slices.Clone(asked), other), ids, failure) })
	}
}

func (u *usageCall) request(ctx context.Context, id ring.NodeID, partitions []uint32) (*kringv1.GetUsageResponse, error) {
	m := u.table.Member(id)
	if m == nil || m.State == ring.MemberDown {
		return nil, kverr.Newf(kverr.Unavailable, "node %s is down", id)
	}
	n, kerr := u.client.pool.node(m)
	if kerr != nil {
		return nil, kerr
	}
	deadline, _ := ctx.Deadline()
	left := float64(max(time.Until(deadline), 0))
	ctx, cancel := context.WithTimeout(ctx, time.Duration(usageWaits*left))
	defer cancel()
	resp, err := kringv1.NewUsageServiceClient(n.conn).GetUsage(ctx, &kringv1.GetUsageRequest{
		Partitions: partitions, Prefix: u.prefix, Within: u.within, Millis: uint32(time.Duration(usageReads * left).Milliseconds()),
		MaxBytes: uint32(min(max(usageBytes/len(u.table.Members), leastUsageBytes), mostUsageBytes)),
	})
	switch code := status.Code(err); {
	case err == nil:
		return resp, nil
	case code == codes.Unimplemented:
		return nil, kverr.Newf(kverr.UpgradeFirst, "the release of node %s cannot measure keys: upgrade it", id)
	case code == codes.DeadlineExceeded:
		return nil, kverr.Newf(kverr.Unavailable, "node %s did not answer in time", id)
	}
	return nil, nodeError(err)
}
