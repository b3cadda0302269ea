package coordinator

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/proto/codec"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

const (
	// forwardedKey marks a call that another coordinator has forwarded. It is answered or refused, never forwarded
	// again.
	forwardedKey       = "kring-forwarded-by"
	forwardTimeout     = 3 * time.Second
	noLeaderRetryDelay = 200 * time.Millisecond
)

// connections holds one connection to each coordinator that this one has called. There are only a few.
type connections struct {
	options []grpc.DialOption

	mu     sync.Mutex
	conns  map[string]*grpc.ClientConn
	closed bool
}

func newConnections(options []grpc.DialOption) *connections {
	all := append(codec.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	return &connections{options: append(all, options...), conns: map[string]*grpc.ClientConn{}}
}

type peerClient struct {
	kringv1.CoordinatorServiceClient
	kringv1.OperationsServiceClient
	kringv1.CoordinatorsServiceClient
	kringv1.AccessServiceClient
	kringv1.BackupControlServiceClient
	kringv1.FenceControlServiceClient
}

func (c *connections) client(address string) (peerClient, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return peerClient{}, kverr.New(kverr.Unavailable, "this coordinator is stopping")
	}
	conn, ok := c.conns[address]
	if !ok {
		var err error
		if conn, err = grpc.NewClient("passthrough:///"+address, c.options...); err != nil {
			return peerClient{}, kverr.Newf(kverr.Internal, "connection to %s: %v", address, err)
		}
		c.conns[address] = conn
	}
	return peerClient{kringv1.NewCoordinatorServiceClient(conn), kringv1.NewOperationsServiceClient(conn),
		kringv1.NewCoordinatorsServiceClient(conn), kringv1.NewAccessServiceClient(conn),
		kringv1.NewBackupControlServiceClient(conn), kringv1.NewFenceControlServiceClient(conn)}, nil
}

func (c *connections) close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	var errs []error
	for _, conn := range c.conns {
		errs = append(errs, conn.Close())
	}
	clear(c.conns)
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("coordinator: connections: %w", err)
	}
	return nil
}

// cancellationGracePeriod is how long a change by an operator waits for its cancellation.
const cancellationGracePeriod = 10 * time.Millisecond

// runOperatorChange is runOnLeader for a change that has no version to compare. While a link is cut, TCP keeps the request, and delivers it when
// its caller has long given up. It could then undo a later command. But its cancellation follows it closely in the same connection.
func runOperatorChange[Request, Response any](
	ctx context.Context, c *Coordinator, method string, req Request,
	here func(context.Context, Request) (Response, error),
	there func(peerClient, context.Context, Request, ...grpc.CallOption) (Response, error),
) (none Response, _ error) {
	if !backoff.Sleep(ctx, cancellationGracePeriod) {
		return none, kverr.New(kverr.Deadline, "the caller has given up, so this attempt changes nothing")
	}
	return runOnLeader(ctx, c, method, req, func(ctx context.Context, req Request) (Response, error) {
		if err := checkNoRollback(ctx, c); err != nil {
			return none, err
		}
		return here(ctx, req)
	}, there)
}

// runOnLeader serves a call here if this coordinator leads. Otherwise it forwards the call to the leader.
func runOnLeader[Request, Response any](
	ctx context.Context, c *Coordinator, method string, req Request,
	here func(context.Context, Request) (Response, error),
	there func(peerClient, context.Context, Request, ...grpc.CallOption) (Response, error),
) (Response, error) {
	var none Response
	if c.consensus.Leading() {
		return here(ctx, req)
	}
	if isForwarded(ctx) {
		return none, kverr.Retry(kverr.NotLeader, noLeaderRetryDelay,
			fmt.Sprintf("coordinator %s is no longer the leader: ask again", c.cfg.ID))
	}
	client, err := c.leaderClient()
	if err != nil {
		return none, err
	}
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	resp, err := there(client, c.forwardingContext(ctx), req)
	err = kverr.FromGRPC(err)
	c.metrics.forwardedCalls.WithLabelValues(method, codeLabel(err)).Inc()
	if err != nil {
		return none, err
	}
	return resp, nil
}

// forwardingContext marks the calls with the returned context as forwarded by this coordinator, to one of its own cluster.
func (c *Coordinator) forwardingContext(ctx context.Context) context.Context {
	return guard.ForCluster(metadata.AppendToOutgoingContext(ctx, forwardedKey, c.cfg.ID), c.fsm.clusterID())
}

// isForwarded reports whether another coordinator has forwarded the call.
func isForwarded(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, forwardedKey)) > 0
}

func (c *Coordinator) leaderClient() (peerClient, error) {
	leader := c.consensus.Leader()
	if leader == "" || leader == c.cfg.ID {
		return peerClient{}, kverr.Retry(kverr.NotLeader, noLeaderRetryDelay, "the coordinators have no leader: "+c.electionText())
	}
	m, ok := c.cfg.Gossip.Member(gossip.RoleCoordinator, leader)
	if !ok || m.GRPCAddress == "" {
		return peerClient{}, kverr.Retry(kverr.NotLeader, noLeaderRetryDelay,
			fmt.Sprintf("coordinator %s leads, and gossip does not know its address yet", leader))
	}
	return c.connections.client(m.GRPCAddress)
}
