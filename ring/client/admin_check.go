package client

import (
	"context"
	"sync"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// NodeCheck is the state of one node's background check.
type NodeCheck struct {
	Node  ring.NodeID
	State *kringv1.CheckState // nil if there is an error
	Err   error               // the node did not answer
}

// Check asks every member for the state of its background check, in which it reads all its data and compares it with
// other replicas. With start, each member begins a check now, unless a requested one is running. The result has one
// entry for each member, in the order of the partition map.
func (c *Client) Check(ctx context.Context, start bool) []NodeCheck {
	t := c.Table()
	out := make([]NodeCheck, len(t.Members))
	var asking sync.WaitGroup
	places := make(chan struct{}, maxConcurrentNodeCalls)
	for i := range t.Members {
		places <- struct{}{}
		asking.Go(func() {
			defer func() { <-places }()
			out[i].Node = t.Members[i].Node
			out[i].State, out[i].Err = c.fetchCheckState(ctx, &t.Members[i], start)
		})
	}
	asking.Wait()
	return out
}

func (c *Client) fetchCheckState(ctx context.Context, m *ring.Member, start bool) (state *kringv1.CheckState, err error) {
	if m.State == ring.MemberDown {
		return nil, kverr.Newf(kverr.Unavailable, "node %s is down", m.Node)
	}
	n, kerr := c.pool.node(m)
	if kerr != nil {
		return nil, kerr
	}
	if service := kringv1.NewCheckServiceClient(n.conn); start {
		state, err = service.StartCheck(ctx, &kringv1.StartCheckRequest{})
	} else {
		state, err = service.GetCheck(ctx, &kringv1.GetCheckRequest{})
	}
	switch other := state.GetReplica().GetNodeId(); {
	case err != nil:
		return nil, kverr.FromGRPC(err)
	case other != string(m.Node):
		return nil, kverr.Newf(kverr.Unavailable, "node %s has its address now", other)
	}
	return state, nil
}
