package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/redact"
	"github.com/kringdb/kring/proto/guard"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client/internal/credit"
	"github.com/kringdb/kring/ring/client/internal/near"
)

// formationQueryTimeout bounds the request that asks why a cluster has not formed.
const formationQueryTimeout = time.Second

// Client is a client of one cluster. It is safe for concurrent use, and one per process is enough.
//
// For each request, the client finds the key's partition and looks up its primary in the cached partition map. It sends
// the request on that node's batch stream. Where the rules allow it (see classifyRetry), it retries until the deadline.
type Client struct {
	cfg            Config
	coordinators   *Coordinators
	cachedRing     *CachedRing
	refresher      *refresher
	pool           *pool
	preferredNodes preferredCache
	scanRoutes     atomic.Pointer[scanRoutes]
	commitPoints   commitPoints // indexed by partition; made by Open
	retrySlots     *retrySlots
	contendedKeys  contendedKeys
	feeds          *feedManager
	restoreWindows credit.Windows
	reporter       *callReporter // nil in a gateway
	nearChooser    *near.Chooser // nil: the client has no zone

	requestIDPrefix  [8]byte // first half of every request ID of this client
	requestIDCounter atomic.Uint64

	requests, attempts, withdrawnCount, primaryLookups, framesSent atomic.Uint64
	inFlight                                                       atomic.Int64

	closed    <-chan struct{} // closed by Close, once all streams have ended
	cancel    context.CancelFunc
	running   sync.WaitGroup
	closeOnce sync.Once
	closeErr  error
}

// Open connects to a cluster. It returns once the client holds the partition map of a formed cluster. If ctx ends
// before that, the error names every seed that failed, or what the cluster waits for.
//
// Open fails at once if a seed is malformed. It also fails at once, with kverr.WrongCluster, if all seeds belong to
// another cluster than Config.ClusterID. ctx bounds only Open itself; Close ends the client.
func Open(ctx context.Context, cfg Config) (*Client, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	c, err := newClient(cfg.withDefaults())
	if err != nil {
		return nil, err
	}
	if err := c.awaitFormed(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	// The number of partitions never changes once a cluster has formed.
	c.commitPoints = make(commitPoints, len(c.cachedRing.Table().Partitions))
	return c, nil
}

// newClient creates a client and starts to follow the partition map.
func newClient(cfg Config) (*Client, error) {
	coordinators, err := NewCoordinators(CoordinatorsConfig{
		Seeds: cfg.Seeds, DialOptions: cfg.DialOptions, Security: cfg.Security, Logger: cfg.Logger,
	})
	if err != nil {
		return nil, err
	}
	cachedRing, err := NewCachedRing(CachedRingConfig{Coordinators: coordinators, ClusterID: cfg.ClusterID, Logger: cfg.Logger})
	if err != nil {
		return nil, err
	}
	c := &Client{
		cfg: cfg, coordinators: coordinators, cachedRing: cachedRing, refresher: newRefresher(coordinators, cachedRing),
		retrySlots: newRetrySlots(cfg.MaxWaiting),
	}
	if _, err := rand.Read(c.requestIDPrefix[:]); err != nil {
		return nil, fmt.Errorf("client: no randomness for request ids: %w", err)
	}
	l := nodeLimits{maxRequests: int64(cfg.MaxInFlight), maxBytes: int64(cfg.MaxInFlightBytes), largeValueBytes: cfg.LargeValue, silenceTimeout: defaultSilenceTimeout}
	if cfg.Zone != "" || cfg.Beside != "" {
		c.nearChooser = near.NewChooser(cfg.Zone, cfg.Beside)
	}
	nodeOptions := coordinators.cfg.DialOptions
	if !slices.ContainsFunc(nodeOptions, guard.IsAsGateway) {
		c.reporter = &callReporter{client: c, wake: make(chan struct{}, 1)}
		c.reporter.nodeIndex.Store(uint32(c.requestIDPrefix[0])) // spreads the clients over the nodes
		nodeOptions = append(slices.Clip(nodeOptions), guard.AsReportingClient())
	}
	c.pool = newPool(l, nodeOptions, cfg.Logger, &c.framesSent)
	c.feeds = newFeedManager(c)

	running, cancel := context.WithCancel(context.Background())
	c.cancel, c.closed = cancel, running.Done()
	c.running.Go(func() {
		if err := cachedRing.Run(running, c.pool.reconcile); err != nil {
			cfg.Logger.Error("following the partition map has ended", "error", err)
		}
	})
	c.running.Go(func() { c.refresher.run(running) })
	c.running.Go(func() { c.feeds.run(running) })
	c.running.Go(func() { c.withdrawMisroutedLoop(running) })
	if c.reporter != nil {
		c.running.Go(func() { c.reporter.run(running) })
	}
	return c, nil
}

// withdrawMisroutedLoop watches the partition map. When it names another primary for a partition, withdrawMisroutedLoop withdraws the
// requests that wait at the old one, so that they are retried. The old primary may hang or be unreachable, and once
// deposed it can no longer serve them. If several maps arrive at once, withdrawMisroutedLoop uses only the newest. A node that
// has released the partition gets time to answer; see batchStream.withdrawMisrouted.
func (c *Client) withdrawMisroutedLoop(ctx context.Context) {
	var seen *ring.Table
	again := time.NewTimer(0)
	defer again.Stop()
	again.Stop()
	for {
		changed := c.cachedRing.Changed()
		if t := c.cachedRing.Table(); t != nil && t != seen {
			seen = t
			c.withdrawMisrouted(t, again)
			if c.nearChooser != nil {
				c.nearChooser.ApplyMap(t)
			}
			continue
		}
		select {
		case <-changed:
		case <-again.C:
			c.withdrawMisrouted(seen, again)
		case <-ctx.Done():
			return
		}
	}
}

// withdrawMisrouted withdraws requests according to t. If some must be withdrawn later, it starts the timer for that.
func (c *Client) withdrawMisrouted(t *ring.Table, again *time.Timer) {
	count, waits := c.pool.withdrawMisrouted(t, time.Now())
	c.withdrawnCount.Add(uint64(count))
	if waits {
		again.Reset(handoverGracePeriod / 4)
	}
}

// awaitFormed waits for the first partition map of a formed cluster.
func (c *Client) awaitFormed(ctx context.Context) error {
	for {
		changed := c.cachedRing.Changed()
		if t := c.cachedRing.Table(); t != nil && t.Formed() {
			return nil
		}
		err := c.cachedRing.Err()
		if c.cachedRing.allSeedsForeign.Load() {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return c.notFormedError(ctx, err)
		}
	}
}

// notFormedError explains why Open got no partition map of a formed cluster before ctx ended.
func (c *Client) notFormedError(ctx context.Context, last error) error {
	code := kverr.CodeOf(ctx.Err())
	if c.cachedRing.Table() == nil {
		if last == nil {
			last = errors.New("none has been reached yet")
		}
		return kverr.Newf(code, "no coordinator of the seeds %q sent the partition map: %v",
			redact.Addresses(c.cfg.Seeds()), last)
	}
	ask, cancel := context.WithTimeout(context.WithoutCancel(ctx), formationQueryTimeout)
	defer cancel()
	cluster, err := c.coordinators.GetCluster(ask)
	if err != nil {
		return kverr.Newf(code, "the cluster has not formed yet, and no coordinator says what it waits for: %v", err)
	}
	return kverr.Newf(code, "the cluster has not formed yet: waiting for %s", cluster.GetWaitingFor())
}

// Table returns the partition map that routes requests now. It is the newest from the coordinators, updated with newer
// configurations that nodes have reported.
func (c *Client) Table() *ring.Table { return c.cachedRing.Table() }

// CoordinatorsTable returns the newest partition map from the coordinators, without what nodes have reported. The same
// version is the same map in every client. It may be older than Table, which routes requests.
func (c *Client) CoordinatorsTable() *ring.Table {
	c.cachedRing.mu.Lock()
	defer c.cachedRing.mu.Unlock()
	return c.cachedRing.coordinatorMap
}

// Coordinators returns the Coordinators that this client uses.
func (c *Client) Coordinators() *Coordinators { return c.coordinators }

// Detours returns the nodes that the coordinators reach and this client does not reach directly, sorted by their IDs.
func (c *Client) Detours() []Detour { return c.pool.detours.list(detourReportDelay) }

// Stats returns the counters since Open, and current values.
func (c *Client) Stats() Stats {
	s := Stats{
		Requests:       c.requests.Load(),
		Attempts:       c.attempts.Load(),
		Withdrawn:      c.withdrawnCount.Load(),
		MasterRequests: c.primaryLookups.Load(),
		TableUpdates:   c.cachedRing.Updates(),
		WatchConnected: c.cachedRing.Connected(),
		InFlight:       int(c.inFlight.Load()),
		Waiting:        c.retrySlots.inUse(),
		WaitRefused:    c.retrySlots.refusedCount.Load(),
		Frames:         c.framesSent.Load(),
		SendWindow:     c.pool.windows.send.Limit(),
		ReceiveWindow:  c.pool.windows.receive.Limit(),
	}
	if t := c.cachedRing.Table(); t != nil {
		s.TableVersion = t.Version
	}
	if c.nearChooser != nil {
		s.Zone, s.ZoneReads = c.nearChooser.Zone(), zoneReadsOf(c.nearChooser)
	}
	return s
}

// Close ends all streams and connections. Of the calls in progress, mutations that were sent to a node fail with
// kverr.OutcomeUnknown. The others fail with kverr.Canceled, as do later calls. Close may be called again.
func (c *Client) Close() error {
	c.closeOnce.Do(func() {
		c.reporter.report(context.Background(), lastCallReportTimeout)
		// The streams end first, so that nothing new is sent. Then callers in a pause wake up and fail. The
		// coordinators' connections close last, once the cached ring no longer uses them.
		c.closeErr = c.pool.close()
		c.cancel()
		c.running.Wait()
		c.closeErr = errors.Join(c.closeErr, c.coordinators.Close())
	})
	return c.closeErr
}
