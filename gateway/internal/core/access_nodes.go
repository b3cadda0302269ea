package core

import (
	"context"
	"sync"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
)

// AskAccess asks the node at address for the list of tokens that it uses. The error may be one of gRPC.
type AskAccess func(ctx context.Context, address string, request *kringv1.GetAccessRequest) (*kringv1.GetAccessResponse, error)

const (
	fetchAccessTimeout         = 3 * time.Second // covers a new connection to one node, and its answer
	maxConcurrentAccessFetches = 32
)

// fetchAccessFromNodes asks the nodes for the list of tokens. Only the leading coordinator sends it with heartbeats. Without a
// leader, the nodes still have it.
func (c *Core) fetchAccessFromNodes(ctx context.Context) {
	table := c.Client.CoordinatorsTable()
	if c.config.FetchAccess == nil || table == nil || !table.Formed() {
		return
	}
	var asking sync.WaitGroup
	places := make(chan struct{}, maxConcurrentAccessFetches)
	answers := make([]*kringv1.KnownAccess, len(table.Members))
	for i := range table.Members {
		places <- struct{}{}
		asking.Go(func() {
			defer func() { <-places }()
			answers[i] = c.fetchAccessFromNode(ctx, table, table.Members[i].Address)
		})
	}
	asking.Wait()
	if known := newestIfMajority(answers); known != nil && c.latestAccessList.CompareAndSwap(nil, access.NewList(known.GetList(), nil)) {
		c.Log.Info("no coordinator leads: using the list of tokens that the nodes know", "version", known.GetList().GetVersion())
	}
}

// fetchAccessFromNode returns the list of tokens that a node knows; nil: it knows none, or does not answer.
func (c *Core) fetchAccessFromNode(ctx context.Context, table *ring.Table, address string) *kringv1.KnownAccess {
	ctx, cancel := context.WithTimeout(ctx, fetchAccessTimeout)
	defer cancel()
	resp, err := c.config.FetchAccess(ctx, address, &kringv1.GetAccessRequest{ClusterId: table.Settings.ClusterID})
	if err != nil {
		c.Log.Debug("a node does not send the list of tokens", "address", address, "error", err)
	}
	return resp.GetAccess()
}

// newestIfMajority returns the newest list of tokens that nodes know. It returns nil unless more than half of all nodes know a
// list: a single node may have been cut off when the tokens changed.
func newestIfMajority(answers []*kringv1.KnownAccess) *kringv1.KnownAccess {
	known := 0
	for _, a := range answers {
		if a != nil {
			known++
		}
	}
	if 2*known <= len(answers) {
		return nil
	}
	return access.Newest(answers...)
}
