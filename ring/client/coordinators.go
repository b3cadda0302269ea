package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// Pauses after every seed has failed once, and bounds on the time of one call to one coordinator.
const (
	seedsBackoffBase      = 20 * time.Millisecond
	seedsBackoffMax       = time.Second
	maxCoordinatorTimeout = 2 * time.Second
	minCoordinatorTimeout = 20 * time.Millisecond
	// leaderRetryDelay is how long heartbeats avoid a leader that did not answer. Other coordinators that reach it forward
	// them. If each heartbeat tried the leader first, all of them would be late.
	leaderRetryDelay = 10 * time.Second
)

// CoordinatorsConfig says how to reach the coordinators.
type CoordinatorsConfig struct {
	Seeds       func() []string   // see Config.Seeds. Required
	DialOptions []grpc.DialOption // added to every connection; they override Security
	Security    Security
	Logger      *slog.Logger // nil: slog.Default
	// ClusterID is the only cluster whose coordinators are accepted. Empty: any, until SetCluster is called.
	ClusterID string
}

// Coordinators calls any coordinator that answers. It first tries the one that answered last. If that one fails or
// exceeds its share of the remaining time, it tries the next seed. Coordinators is safe for concurrent use. Connections
// open at the first call, and all calls share them.
type Coordinators struct {
	minCallTimeout adaptiveTimeout

	cfg   CoordinatorsConfig
	seeds *seedList

	mu                 sync.Mutex
	conns              map[string]*seedConn
	preferredAddress   string    // tried first: it answered last, is the leader, or follows one that failed
	lastUnreachable    string    // the last one that gave no answer
	retryUnreachableAt time.Time // when preferLeader may choose lastUnreachable again
	acceptedClusterID  string    // the only one that is accepted; empty: any
	closed             bool
	newestMapVersion   uint64         // the newest map version that an answer named
	versionListeners   []func(uint64) // called with every version that an answer names
}

// coordinatorAPI has the calls of both services of a coordinator.
type coordinatorAPI struct {
	kringv1.CoordinatorServiceClient
	kringv1.OperationsServiceClient
	kringv1.AccessServiceClient
	kringv1.BackupControlServiceClient
	kringv1.FenceControlServiceClient
}

func newCoordinatorAPI(conn connection) coordinatorAPI {
	return coordinatorAPI{kringv1.NewCoordinatorServiceClient(conn), kringv1.NewOperationsServiceClient(conn), kringv1.NewAccessServiceClient(conn),
		kringv1.NewBackupControlServiceClient(conn), kringv1.NewFenceControlServiceClient(conn)}
}

// seedConn is a connection and the number of calls that use it now. It is closed once it is idle and its address is no
// longer a seed.
type seedConn struct {
	conn     connection
	refCount int
}

// NewCoordinators returns a Coordinators that has no open connections yet.
func NewCoordinators(cfg CoordinatorsConfig) (*Coordinators, error) {
	if cfg.Seeds == nil {
		return nil, errors.New("client: Seeds is missing: give a function that returns the coordinators' gRPC addresses, " +
			"such as client.StaticSeeds(\"10.0.0.1:7100\")")
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	if err := checkSeeds(cfg.Seeds()); err != nil {
		return nil, err
	}
	secure, err := cfg.Security.DialOptions()
	if err != nil {
		return nil, err
	}
	seeds := newSeedList(cfg.Seeds, cfg.Logger)
	seeds.security = cfg.Security
	c := &Coordinators{seeds: seeds, conns: map[string]*seedConn{}, acceptedClusterID: cfg.ClusterID}
	// A Client uses these options for its connections to nodes, too.
	cfg.DialOptions = slices.Concat(secure, cfg.DialOptions, guard.NameCluster(c.clusterID))
	c.cfg = cfg
	return c, nil
}

// SetCluster makes Coordinators accept only the coordinators of this cluster. The seeds may name those of several
// clusters: an answer from another one counts as none, and the next seed is tried.
func (c *Coordinators) SetCluster(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.acceptedClusterID = id
}

func (c *Coordinators) clusterID() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.acceptedClusterID
}

// checkCluster returns WrongCluster if an answer is from another cluster.
func (c *Coordinators) checkCluster(id string) error {
	if own := c.clusterID(); own != "" && id != "" && id != own {
		return kverr.Newf(kverr.WrongCluster, "it belongs to cluster %s, not to %s", id, own)
	}
	return nil
}

// Register announces the start of a node; see CoordinatorService. It retries until ctx ends, but returns final errors
// at once, such as WrongStore, and WrongCluster if no seed belongs to the node's cluster.
func (c *Coordinators) Register(ctx context.Context, req *kringv1.RegisterRequest) (*kringv1.RegisterResponse, error) {
	resp, err := callWithFailover(ctx, c, coordinatorAPI.Register, req, nil)
	c.observeMapVersion(resp.GetTableVersion())
	return resp, err
}

// Heartbeat reports to the leader. The first heartbeat goes through any coordinator. Later ones go to the leader's
// address that the answer names, if that is a seed. ctx should end before the next heartbeat is due.
func (c *Coordinators) Heartbeat(ctx context.Context, req *kringv1.HeartbeatRequest) (*kringv1.HeartbeatResponse, error) {
	resp, err := callWithFailover(ctx, c, coordinatorAPI.Heartbeat, req, nil)
	c.preferLeader(resp.GetLeaderAddress())
	c.observeMapVersion(resp.GetTableVersion())
	return resp, err
}

// ChangePartition requests a new configuration. It may be repeated after a lost answer. If the first request was
// decided, the repeat fails with StaleEpoch or Conflict, because the epoch has risen. So check the partition map for
// what was decided.
func (c *Coordinators) ChangePartition(
	ctx context.Context, req *kringv1.ChangePartitionRequest,
) (*kringv1.ChangePartitionResponse, error) {
	resp, err := callWithFailover(ctx, c, coordinatorAPI.ChangePartition, req, nil)
	c.observeMapVersion(resp.GetTableVersion())
	return resp, err
}

// ChangePartitions requests many new configurations at once. Each has its own result, and the same applies to it as for
// ChangePartition. The returned error concerns the call and does not say what was decided.
func (c *Coordinators) ChangePartitions(
	ctx context.Context, req *kringv1.ChangePartitionsRequest,
) (*kringv1.ChangePartitionsResponse, error) {
	resp, err := callWithFailover(ctx, c, coordinatorAPI.ChangePartitions, req, nil)
	c.observeMapVersion(resp.GetTableVersion())
	return resp, err
}

// RecoverPartitions makes an old copy the only one of each partition that has lost all in-sync copies; see
// CoordinatorService. After a lost answer, check the partition map, as with ChangePartitions.
func (c *Coordinators) RecoverPartitions(
	ctx context.Context, req *kringv1.RecoverPartitionsRequest,
) (*kringv1.RecoverPartitionsResponse, error) {
	resp, err := changeWithFailover(ctx, c, coordinatorAPI.RecoverPartitions, req)
	c.observeMapVersion(resp.GetTableVersion())
	return resp, err
}

// Locate returns where a key or a partition is stored.
func (c *Coordinators) Locate(ctx context.Context, req *kringv1.LocateRequest) (*kringv1.LocateResponse, error) {
	resp, err := callWithFailover(ctx, c, coordinatorAPI.Locate, req, nil)
	c.observeMapVersion(resp.GetTableVersion())
	return resp, err
}

// GetCluster returns health and load as the leader sees them. If no coordinator reaches a leader, it returns what one
// of them knows. Then no coordinator is marked as leader, and WaitingFor says why.
func (c *Coordinators) GetCluster(ctx context.Context) (*kringv1.GetClusterResponse, error) {
	var resort *kringv1.GetClusterResponse // the newest of the answers without a leader
	ask := func(
		cc coordinatorAPI, ctx context.Context, req *kringv1.GetClusterRequest, opts ...grpc.CallOption,
	) (*kringv1.GetClusterResponse, error) {
		resp, err := cc.GetCluster(ctx, req, opts...)
		if err == nil {
			err = c.checkCluster(resp.GetSettings().GetClusterId())
		}
		if err != nil || slices.ContainsFunc(resp.GetCoordinators(), (*kringv1.CoordinatorInfo).GetLeader) {
			return resp, err
		}
		if resort == nil || resp.GetTableVersion() > resort.GetTableVersion() {
			resort = resp
		}
		return nil, kverr.Newf(kverr.NotLeader, "it reaches no leader: it waits for %s", resp.GetWaitingFor())
	}
	lastResort := func() (*kringv1.GetClusterResponse, bool) { return resort, resort != nil }
	return callWithFailover(ctx, c, ask, &kringv1.GetClusterRequest{}, lastResort)
}

// subscribeMapVersion registers f. It calls f at once with the newest map version that an answer has named, and then with every
// version that a later answer names.
func (c *Coordinators) subscribeMapVersion(f func(version uint64)) {
	c.mu.Lock()
	c.versionListeners = append(c.versionListeners, f)
	named := c.newestMapVersion
	c.mu.Unlock()
	f(named)
}

// observeMapVersion records a version of the partition map that an answer named; 0: none.
func (c *Coordinators) observeMapVersion(version uint64) {
	c.mu.Lock()
	c.newestMapVersion = max(c.newestMapVersion, version)
	cachedRings := c.versionListeners
	c.mu.Unlock()
	for _, f := range cachedRings {
		f(version)
	}
}

// Close closes all connections. Calls in progress end with an error, and later calls fail.
func (c *Coordinators) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	var errs []error
	for address, s := range c.conns {
		errs = append(errs, s.conn.Close())
		delete(c.conns, address)
	}
	return errors.Join(errs...)
}

// callWithFailover calls one coordinator after another until one returns success or a final error, or ctx ends. WrongCluster is
// final only if every seed returns it: another one may belong to the right cluster. If lastResort is not nil,
// callWithFailover calls it after each round in which no coordinator answered, and returns its result if it has one.
func callWithFailover[Request, Response any](
	ctx context.Context, c *Coordinators,
	call func(coordinatorAPI, context.Context, Request, ...grpc.CallOption) (Response, error),
	req Request, lastResort func() (Response, bool),
) (Response, error) {
	var none Response
	b := backoff.Backoff{Base: seedsBackoffBase, Max: seedsBackoffMax}
	for {
		seeds := c.orderedSeeds(ctx)
		err := error(nil)
		if len(seeds) == 0 {
			err = c.seeds.noAddressError()
		}
		foreignSeeds := 0
		for i, address := range seeds {
			var resp Response
			limit, began := max(timeoutPerCoordinator(ctx, len(seeds)-i), c.minCallTimeout.get()), time.Now()
			resp, err = callCoordinator(ctx, c, address, limit, call, req)
			c.minCallTimeout.observe(time.Since(began), err, len(seeds))
			if err == nil {
				c.prefer(address)
				return resp, nil
			}
			if kverr.CodeOf(err) == kverr.WrongCluster {
				foreignSeeds++
			}
			if !shouldTryNextCoordinator(err) || errors.Is(err, errClosed) || foreignSeeds == len(seeds) {
				return none, err
			}
			// The next call starts there too. Otherwise, a coordinator that hangs would use up every short deadline.
			c.prefer(seeds[(i+1)%len(seeds)])
			c.recordFailure(address, err)
			if ctx.Err() != nil {
				break
			}
		}
		c.seeds.markStale()
		if lastResort != nil {
			if resp, ok := lastResort(); ok {
				return resp, nil
			}
		}
		if !backoff.Sleep(ctx, b.Next()) {
			return none, kverr.Newf(kverr.CodeOf(ctx.Err()), "no coordinator answered in time; the last failure: %v", err)
		}
	}
}

// timeoutPerCoordinator returns how long one coordinator may take if this many are left to be tried before ctx ends.
func timeoutPerCoordinator(ctx context.Context, left int) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return maxCoordinatorTimeout
	}
	share := time.Until(deadline) / time.Duration(left)
	return min(max(share, minCoordinatorTimeout), maxCoordinatorTimeout)
}

// callCoordinator makes one call to one coordinator. limit ends a call that hangs early enough to try another coordinator.
func callCoordinator[Request, Response any](
	ctx context.Context, c *Coordinators, address string, limit time.Duration,
	call func(coordinatorAPI, context.Context, Request, ...grpc.CallOption) (Response, error),
	req Request,
) (Response, error) {
	var none Response
	conn, release, err := c.acquireConn(address)
	if err != nil {
		return none, err
	}
	defer release()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	resp, err := call(newCoordinatorAPI(conn), ctx, req)
	if err != nil {
		e := *kverr.As(kverr.FromGRPC(err))
		if !isRequestError(e.Code) {
			e.Message = fmt.Sprintf("coordinator %s: %s", address, e.Message)
		}
		return none, &e
	}
	return resp, nil
}

// isRequestError reports whether an error concerns the request itself, so that every coordinator would return it.
func isRequestError(code kverr.Code) bool {
	switch code {
	case kverr.BadRequest, kverr.NotFound, kverr.Conflict, kverr.IdempotencyMismatch:
		return true
	}
	return false
}

// shouldTryNextCoordinator reports whether another coordinator, or the same one later, may answer.
func shouldTryNextCoordinator(err error) bool {
	switch kverr.CodeOf(err) {
	case kverr.NotLeader, kverr.Unavailable, kverr.Busy, kverr.Deadline, kverr.Canceled, kverr.WrongCluster:
		return true
	}
	return false
}

// orderedSeeds returns the current seeds, the preferred one first. It closes idle connections to former seeds.
func (c *Coordinators) orderedSeeds(ctx context.Context) []string {
	seeds := c.seeds.addresses(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	for address, s := range c.conns {
		if s.refCount == 0 && !slices.Contains(seeds, address) {
			delete(c.conns, address)
			if err := s.conn.Close(); err != nil {
				c.cfg.Logger.Warn("closing a former coordinator's connection", "address", address, "error", err)
			}
		}
	}
	if i := slices.Index(seeds, c.preferredAddress); i > 0 {
		seeds[0], seeds[i] = seeds[i], seeds[0]
	}
	return seeds
}

// acquireConn returns the connection to address, and a function that releases it after the call.
func (c *Coordinators) acquireConn(address string) (connection, func(), error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return connection{}, nil, errClosed
	}
	s := c.conns[address]
	if s == nil {
		conn, err := newConnection(address, nil, c.cfg.DialOptions)
		if err != nil {
			return connection{}, nil, kverr.New(kverr.Unavailable, err.Error())
		}
		s = &seedConn{conn: conn}
		c.conns[address] = s
	}
	s.refCount++
	return s.conn, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		s.refCount--
	}, nil
}

func (c *Coordinators) prefer(address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.preferredAddress = address
}

// preferLeader makes the next call try the leader first, unless it recently gave no answer. Empty: the leader is
// unknown.
func (c *Coordinators) preferLeader(address string) {
	c.mu.Lock()
	known := address == "" || address == c.preferredAddress || address == c.lastUnreachable && time.Now().Before(c.retryUnreachableAt)
	c.mu.Unlock()
	if !known && slices.Contains(c.cfg.Seeds(), address) {
		c.prefer(address)
	}
}

// recordFailure records a coordinator that gave no answer. NotLeader does not count, because that coordinator may become
// leader at any moment.
func (c *Coordinators) recordFailure(address string, err error) {
	if kverr.CodeOf(err) == kverr.NotLeader {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastUnreachable, c.retryUnreachableAt = address, time.Now().Add(leaderRetryDelay)
}
