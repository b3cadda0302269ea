package client

import (
	"context"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// NodeBusy contains what causes the most load at one node.
type NodeBusy struct {
	Node ring.NodeID
	Busy *kringv1.GetBusyResponse // nil if there is an error
	Err  error                    // the node did not answer
}

// Busy asks every member that is up for what causes the most load, at most limit rows of each kind. The result has one entry
// for each of these members, in the order of the partition map.
func (c *Client) Busy(ctx context.Context, limit int) []NodeBusy {
	t := c.Table()
	var out []NodeBusy
	var members []*ring.Member
	for i := range t.Members {
		if m := &t.Members[i]; m.State != ring.MemberDown {
			out, members = append(out, NodeBusy{Node: m.Node}), append(members, m)
		}
	}
	var asking sync.WaitGroup
	slots := make(chan struct{}, maxConcurrentNodeCalls)
	for i, m := range members {
		slots <- struct{}{}
		asking.Go(func() {
			defer func() { <-slots }()
			out[i].Busy, out[i].Err = c.fetchBusy(ctx, m, &kringv1.GetBusyRequest{Limit: uint32(max(limit, 0))})
		})
	}
	asking.Wait()
	return out
}

func (c *Client) fetchBusy(ctx context.Context, m *ring.Member, req *kringv1.GetBusyRequest) (*kringv1.GetBusyResponse, error) {
	n, kerr := c.pool.node(m)
	if kerr != nil {
		return nil, kerr
	}
	resp, err := n.client.GetBusy(ctx, req)
	if err != nil {
		return nil, kverr.FromGRPC(err)
	}
	return resp, nil
}

// NoteBusy leaves the rates of a gateway with one node, where Busy finds them. Only gateways call it. If a node fails, it tries
// the next ones.
func (c *Client) NoteBusy(ctx context.Context, req *kringv1.NoteBusyRequest) error {
	const tries, timeout = 3, 500 * time.Millisecond
	var up []*ring.Member
	for t, i := c.Table(), 0; i < len(t.Members); i++ {
		if t.Members[i].State != ring.MemberDown {
			up = append(up, &t.Members[i])
		}
	}
	var err error = kverr.New(kverr.Unavailable, "no node is up")
	for try := 0; try < min(tries, len(up)) && err != nil; try++ {
		n, kerr := c.pool.node(up[(xxhash.Sum64String(req.GetGateway())+uint64(try))%uint64(len(up))])
		if kerr != nil {
			err = kerr
			continue
		}
		call, cancel := context.WithTimeout(ctx, timeout)
		if _, err = n.client.NoteBusy(call, req); err != nil {
			err = kverr.FromGRPC(err)
		}
		cancel()
	}
	return err
}
