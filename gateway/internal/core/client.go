package core

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
	"github.com/kringdb/kring/ring/ringpb"
)

// Client is the gateway's way to its cluster. A gateway listens before it has found that cluster, so that operators see
// at /readyz what is missing. Until then, Backend is nil.
//
// The methods that this file declares work at any time. Call the others only after one of these has proven that there
// is a Backend: Core.Rights has accepted a request for keys, Table has returned a map, or AwaitOpen has returned true.
type Client struct {
	Backend // written once, before isOpen

	isOpen         atomic.Bool
	opened         chan struct{}          // closed after isOpen is set
	notReadyReason atomic.Pointer[string] // why the last attempt of Open has failed
	fetchCluster   FetchCluster

	// The fence that the nodes obey while the coordinators are rolled back; otherwise nil.
	nodesFence atomic.Pointer[kringv1.Fence]
}

// FetchCluster asks a coordinator for the state of the cluster.
type FetchCluster func(ctx context.Context) (*kringv1.GetClusterResponse, error)

func newClient(b Backend, fetchCluster FetchCluster) *Client {
	c := &Client{opened: make(chan struct{}), fetchCluster: fetchCluster}
	if b != nil {
		c.setBackend(b)
	}
	return c
}

func (c *Client) setBackend(b Backend) {
	c.Backend = b
	c.isOpen.Store(true)
	close(c.opened)
}

// Open gives each attempt at most openAttemptTimeout, and waits for openRetryDelay after a failure.
const (
	openAttemptTimeout = 2 * time.Second
	openRetryDelay     = 200 * time.Millisecond
)

// Open calls open until it returns a Backend, and then uses that one. If ctx ends first, Open returns its error. Call
// it at most once, and only without Config.Client.
func (c *Client) Open(ctx context.Context, open func(context.Context) (Backend, error)) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, openAttemptTimeout)
		backend, err := open(attempt)
		cancel()
		if err == nil {
			c.setBackend(backend)
			return nil
		}
		c.notReadyReason.Store(new(err.Error()))
		if !backoff.Sleep(ctx, openRetryDelay) {
			return fmt.Errorf("gateway: ended before the cluster was found: %w", ctx.Err())
		}
	}
}

// AwaitOpen waits until there is a Backend. It returns false if ctx ends first.
func (c *Client) AwaitOpen(ctx context.Context) bool {
	select {
	case <-c.opened:
		return true
	case <-ctx.Done():
		return false
	}
}

// ifOpen returns the result of a call, or the zero value while there is no Backend.
func ifOpen[T any](c *Client, call func(Backend) T) (result T) {
	if c.isOpen.Load() {
		result = call(c.Backend)
	}
	return result
}

// Table returns the newest partition map, or nil before the first one.
func (c *Client) Table() *ring.Table { return ifOpen(c, Backend.Table) }

// CoordinatorsTable returns the newest partition map from the coordinators, or nil before the first one.
func (c *Client) CoordinatorsTable() *ring.Table { return ifOpen(c, Backend.CoordinatorsTable) }

// Detours returns the nodes that the gateway does not reach directly.
func (c *Client) Detours() []client.Detour { return ifOpen(c, Backend.Detours) }

// Stats returns the figures of the client.
func (c *Client) Stats() client.Stats { return ifOpen(c, Backend.Stats) }

// WatchStats returns the figures of the client's watches.
func (c *Client) WatchStats() client.WatchStats { return ifOpen(c, Backend.WatchStats) }

// Backups returns the calls for backups and restores.
func (c *Client) Backups() (client.Backups, error) {
	if err := c.checkOpen(); err != nil {
		return client.Backups{}, err
	}
	return c.Backend.Backups()
}

// Cluster asks a coordinator for the state of the cluster.
func (c *Client) Cluster(ctx context.Context) (*kringv1.GetClusterResponse, error) {
	if c.fetchCluster != nil {
		return c.fetchCluster(ctx)
	}
	if err := c.checkOpen(); err != nil {
		return nil, err
	}
	return c.Backend.Cluster(ctx)
}

// Fence returns the latest fence that the gateway knows. It is only a hint: the nodes decide about each write.
func (c *Client) Fence() ring.Fence {
	if table := c.Table(); table != nil {
		return role.NewerFence(ringpb.ToFence(c.nodesFence.Load()), table.Settings.Fence)
	}
	return ring.Fence{}
}

// NoTableError returns the error of a gateway that has no partition map. It says why the map is missing.
func (c *Client) NoTableError() error {
	return kverr.Retry(kverr.Unavailable, time.Second, "this gateway holds no partition map: "+c.reason())
}

// checkOpen returns an error while there is no Backend.
func (c *Client) checkOpen() error {
	if c.isOpen.Load() {
		return nil
	}
	return kverr.Retry(kverr.Unavailable, time.Second, "this gateway has not found its cluster yet: "+c.reason())
}

// reason says why the gateway has no partition map.
func (c *Client) reason() string {
	if reason := c.notReadyReason.Load(); reason != nil && !c.isOpen.Load() {
		return *reason
	}
	return "no coordinator has answered yet"
}
