// Package coordinators calls the coordinators' own gRPC service, to list and change the coordinators and to back up their
// state. It needs no gateway, so it works when the rest of the cluster is down.
package coordinators

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

const (
	attemptTimeout      = 20 * time.Second // limits one call to one coordinator; a backup takes the longest
	leaderSearchTimeout = 3 * time.Second  // see List; the leader waits 1 s for a coordinator that is cut off
	retryDelay          = 100 * time.Millisecond
)

// Client calls the coordinators in turn until one of them answers.
type Client struct {
	// OnWait receives the reason why no coordinator has answered yet, at most once in a call. It may be nil.
	OnWait func(error)

	addresses  []string
	conns      []*grpc.ClientConn
	lostAnswer atomic.Bool
}

// Open returns a client for the coordinators at these gRPC addresses, "IP:PORT". It connects at the first call.
// extra comes last, so it can set the credentials.
func Open(addresses []string, extra ...grpc.DialOption) (*Client, error) {
	if len(addresses) == 0 {
		return nil, errors.New("no coordinator's address: write the IP:PORT of --listen of one of them")
	}
	c := &Client{addresses: addresses}
	options := append(codec.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	options = append(append(options, grpc.WithChainUnaryInterceptor(c.observeChange)), extra...)
	for _, a := range addresses {
		_, _, err := net.SplitHostPort(a)
		if err == nil {
			var conn *grpc.ClientConn
			if conn, err = grpc.NewClient("passthrough:///"+a, options...); err == nil {
				c.conns = append(c.conns, conn)
				continue
			}
		}
		return nil, errors.Join(fmt.Errorf("coordinator's address %q: write IP:PORT: %w", a, err), c.Close())
	}
	return c, nil
}

// observeChange records whether a call that may change something has reached a coordinator, and got no clear answer.
func (c *Client) observeChange(ctx context.Context, method string, req, resp any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	var receiver peer.Peer
	err := invoke(ctx, method, req, resp, conn, append(options, grpc.Peer(&receiver))...)
	reads := strings.HasPrefix(path.Base(method), "List") || strings.HasPrefix(path.Base(method), "Get")
	switch kverr.CodeOf(kverr.FromGRPC(err)) {
	case kverr.Unavailable, kverr.Deadline, kverr.Canceled, kverr.OutcomeUnknown:
		c.lostAnswer.CompareAndSwap(false, !reads && receiver.Addr != nil)
	}
	return err
}

// HasLostAnswer reports whether a coordinator may have made a change without confirming it.
func (c *Client) HasLostAnswer() bool { return c.lostAnswer.Load() }

// Close ends the connections.
func (c *Client) Close() error {
	var errs []error
	for _, conn := range c.conns {
		errs = append(errs, conn.Close())
	}
	return errors.Join(errs...)
}

// Call sends req to one coordinator after the other, repeatedly, until one gives a final answer or ctx ends. The
// request must be safe to repeat.
func Call[Request, Response any](
	ctx context.Context, c *Client, req Request,
	method func(kringv1.CoordinatorsServiceClient, context.Context, Request, ...grpc.CallOption) (Response, error),
) (Response, error) {
	return callAny(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (Response, error) {
		return method(kringv1.NewCoordinatorsServiceClient(conn), ctx, req)
	})
}

// CallAccess is Call for the service that manages tokens.
func CallAccess[Request, Response any](
	ctx context.Context, c *Client, req Request,
	method func(kringv1.AccessServiceClient, context.Context, Request, ...grpc.CallOption) (Response, error),
) (Response, error) {
	return callAny(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (Response, error) {
		return method(kringv1.NewAccessServiceClient(conn), ctx, req)
	})
}

// List returns the state of each coordinator, as the leader sees it. A coordinator that is cut off answers with its own, older view.
// List returns such a view only if no other coordinator names a leader.
func List(ctx context.Context, c *Client) ([]*kringv1.CoordinatorStatus, error) {
	req := &kringv1.ListCoordinatorsRequest{}
	first, err := Call(ctx, c, req, kringv1.CoordinatorsServiceClient.ListCoordinators)
	if err != nil || HasLeader(first.GetCoordinators()) || len(c.conns) == 1 {
		return first.GetCoordinators(), err
	}
	ctx, cancel := context.WithTimeout(ctx, leaderSearchTimeout)
	defer cancel()
	lists := make(chan []*kringv1.CoordinatorStatus, len(c.conns))
	for _, conn := range c.conns {
		go func() {
			resp, err := kringv1.NewCoordinatorsServiceClient(conn).ListCoordinators(ctx, req)
			if err != nil {
				resp = first
			}
			lists <- resp.GetCoordinators()
		}()
	}
	for range c.conns {
		if list := <-lists; HasLeader(list) {
			return list, nil
		}
	}
	return first.GetCoordinators(), nil
}

// HasLeader reports whether a result of List is the leader's view.
func HasLeader(list []*kringv1.CoordinatorStatus) bool {
	return slices.ContainsFunc(list, (*kringv1.CoordinatorStatus).GetLeader)
}

// Cluster returns the state of the cluster.
func Cluster(ctx context.Context, c *Client) (*kringv1.GetClusterResponse, error) {
	return callAny(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (*kringv1.GetClusterResponse, error) {
		return kringv1.NewCoordinatorServiceClient(conn).GetCluster(ctx, &kringv1.GetClusterRequest{})
	})
}

func callAny[Response any](
	ctx context.Context, c *Client, method func(context.Context, *grpc.ClientConn) (Response, error),
) (Response, error) {
	var none Response
	var last error
	for waited := false; ; waited = true {
		for i, conn := range c.conns {
			try, cancel := context.WithTimeout(ctx, attemptTimeout)
			resp, err := method(try, conn)
			cancel()
			if err == nil {
				return resp, nil
			}
			err = kverr.FromGRPC(err)
			if ctx.Err() == nil || last == nil {
				last = fmt.Errorf("coordinator at %s: %w", c.addresses[i], err)
			}
			if !kverr.Retryable(kverr.CodeOf(err)) {
				return none, last
			}
		}
		if !waited && c.OnWait != nil && ctx.Err() == nil {
			c.OnWait(last)
		}
		if !backoff.Sleep(ctx, retryDelay) {
			return none, last
		}
	}
}

// Backup returns the coordinators' state as the content of a backup file.
func Backup(ctx context.Context, c *Client) ([]byte, error) {
	return Call(ctx, c, &kringv1.BackupRequest{}, func(
		client kringv1.CoordinatorsServiceClient, ctx context.Context, req *kringv1.BackupRequest, options ...grpc.CallOption,
	) ([]byte, error) {
		stream, err := client.Backup(ctx, req, options...)
		if err != nil {
			return nil, err
		}
		var b []byte
		for {
			piece, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				return b, nil
			}
			if err != nil {
				return nil, err
			}
			b = append(b, piece.GetData()...)
		}
	})
}
