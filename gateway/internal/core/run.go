package core

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/proto/kverr"
)

// Frontend serves one protocol.
type Frontend interface {
	// Serve accepts connections from l, with a slot of Core.ConnSlots for each. Once Shutdown has begun, Serve closes l
	// and returns nil, also if it is called only then.
	Serve(l net.Listener) error
	// Shutdown closes the listeners and waits for the requests in flight. If ctx ends first, Shutdown closes all
	// connections and returns the error of ctx.
	Shutdown(ctx context.Context) error
}

// Port is a listener with the frontend that serves it. A frontend may have several ports.
type Port struct {
	Frontend Frontend
	Listener net.Listener
}

// Run serves the ports and sends heartbeats until ctx ends. Then it stops in this order:
//
//  1. Stopping returns true, and Ready returns an error.
//  2. The frontends continue to serve for Limits.ShutdownDelay, so that load balancers notice.
//  3. The heartbeats stop, and the channel of ShuttingDown is closed.
//  4. All frontends shut down at the same time, within Limits.StopTimeout.
//
// If a listener fails, Run stops without the delay and returns the error.
func (c *Core) Run(ctx context.Context, ports ...Port) error {
	var running sync.WaitGroup
	results, failed := make([]error, len(ports)), make(chan struct{}, len(ports))
	for i, p := range ports {
		running.Go(func() {
			if err := p.Frontend.Serve(p.Listener); err != nil {
				results[i] = fmt.Errorf("gateway: cannot accept connections at %s: %w", p.Listener.Addr(), err)
				failed <- struct{}{}
			}
		})
	}
	lasting := context.WithoutCancel(ctx)
	beating, stopBeating := context.WithCancel(lasting)
	if c.config.Heartbeat != nil {
		running.Go(func() { c.runHeartbeats(beating) })
	}
	if c.config.ReportRates != nil {
		running.Go(func() {
			if c.Client.AwaitOpen(beating) {
				c.runRateReports(beating)
			}
		})
	}

	delay := c.Limits.ShutdownDelay
	select {
	case <-ctx.Done():
	case <-failed:
		delay = 0
	}
	c.stopping.Store(true)
	noticed := time.NewTimer(delay)
	defer noticed.Stop()
	select {
	case <-noticed.C:
	case <-failed:
	}
	stopBeating()
	close(c.shuttingDown)
	c.shutDownFrontends(lasting, ports)
	running.Wait()
	c.Traffic.Audit.Flush()
	return errors.Join(results...)
}

// shutDownFrontends calls Shutdown of each frontend once, and waits for all.
func (c *Core) shutDownFrontends(ctx context.Context, ports []Port) {
	ctx, cancel := context.WithTimeout(ctx, c.Limits.StopTimeout)
	defer cancel()
	var closing sync.WaitGroup
	for i, p := range ports {
		if slices.ContainsFunc(ports[:i], func(earlier Port) bool { return earlier.Frontend == p.Frontend }) {
			continue
		}
		closing.Go(func() {
			if err := p.Frontend.Shutdown(ctx); err != nil {
				c.Log.Warn("requests still in flight were cut", "address", p.Listener.Addr().String(), "in_flight", c.RequestSlots.Used(), "error", err)
			}
		})
	}
	closing.Wait()
}

// Stopping reports whether the gateway has begun to stop. Frontends still serve, but should send clients to other
// gateways.
func (c *Core) Stopping() bool { return c.stopping.Load() }

// ShuttingDown returns a channel that is closed when streams must end, just before the frontends shut down.
func (c *Core) ShuttingDown() <-chan struct{} { return c.shuttingDown }

// Ready returns an error unless the gateway can serve keys. It must have the partition map of a formed cluster and the list
// of tokens, must reach a node, and must not be stopping. Ready asks no coordinator, because requests for keys need none.
func (c *Core) Ready() error {
	table := c.Client.Table()
	switch {
	case c.Stopping():
		return kverr.New(kverr.Unavailable, "this gateway is stopping")
	case table == nil:
		return c.Client.NoTableError()
	case !table.Formed():
		return kverr.New(kverr.Unavailable, "the cluster has not formed yet; /v1/cluster says what it waits for")
	case c.accessList() == nil && c.config.Heartbeat != nil:
		return kverr.New(kverr.Unavailable, tokensUnknownMessage)
	}
	if err := checkNodesReachable(table, c.Client.Detours()); err != nil {
		return kverr.New(kverr.Unavailable, err.Error())
	}
	if restoring.ClosesAll(c.Client.Fence()) { // must come last, because a probe can exclude this error
		return restoring.ErrClosed
	}
	return nil
}
