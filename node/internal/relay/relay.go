// Package relay passes a connection through this node, for a client that cannot reach another node directly.
package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/node/internal/host"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	// maxRelays bounds the connections that a node relays at a time. Each holds about 100 KiB.
	maxRelays        = 64
	relayBufferBytes = 32 << 10
	dialTimeout      = time.Second
	maxEchoBytes     = 64 << 10
	busyRetryAfter   = time.Second
)

// Server relays connections.
type Server struct {
	host.Host
	Dial    func(ctx context.Context, address string) (net.Conn, error)
	Go      func(func())    // starts a goroutine for which the node waits when it stops
	Closing <-chan struct{} // closed: the node ends all connections

	activeRelays atomic.Int64
}

type relayStream = grpc.BidiStreamingServer[kringv1.RelayRequest, kringv1.RelayResponse]

// Connect relays a connection to another node. The caller cannot choose an address: only the partition map can.
func (s *Server) Connect(stream relayStream) error {
	if err := s.CheckCluster(stream.Context()); err != nil {
		return err
	}
	defer s.activeRelays.Add(-1)
	if s.activeRelays.Add(1) > maxRelays {
		return kverr.ToGRPC(kverr.Retry(kverr.Busy, busyRetryAfter, "this node has reached its limit of relayed connections"))
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	conn, err := s.dialMember(stream.Context(), ring.NodeID(first.GetNodeId()))
	if err != nil {
		return kverr.ToGRPC(err)
	}
	if err := stream.Send(&kringv1.RelayResponse{}); err != nil {
		return errors.Join(err, conn.Close())
	}
	back, out := make(chan error, 1), make(chan error, 1)
	s.Go(func() { back <- copyToClient(stream, conn) })
	s.Go(func() { out <- copyToNode(stream, conn) }) // ends when this method returns
	select {
	case err = <-back:
		return kverr.ToGRPC(errors.Join(err, conn.Close()))
	case err = <-out:
	case <-s.Closing:
		err = kverr.New(kverr.Unavailable, "this node is stopping")
	}
	err = errors.Join(err, conn.Close())
	return kverr.ToGRPC(errors.Join(err, <-back))
}

// dialMember connects to the node that the partition map has under this ID.
func (s *Server) dialMember(ctx context.Context, id ring.NodeID) (net.Conn, error) {
	t := s.Table()
	if t == nil {
		return nil, kverr.New(kverr.Unavailable, "this node has no partition map yet")
	}
	m := t.Member(id)
	if m == nil || id == s.Self().Node {
		return nil, kverr.Newf(kverr.BadRequest, "%q is no other node of this cluster", id)
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := s.Dial(ctx, m.Address)
	if err != nil {
		return nil, kverr.Newf(kverr.Unavailable, "node %s cannot be reached from here: %v", id, err)
	}
	return conn, nil
}

// copyToNode sends what the client sends to the other node. It returns nil when the client has closed the connection.
func copyToNode(stream relayStream, conn net.Conn) error {
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if _, err := conn.Write(m.GetData()); err != nil {
			return kverr.New(kverr.Unavailable, err.Error())
		}
	}
}

// copyToClient sends what the other node sends to the client. It returns nil when the node has closed the connection.
func copyToClient(stream relayStream, conn net.Conn) error {
	buffer := make([]byte, relayBufferBytes)
	for {
		count, err := conn.Read(buffer)
		if count > 0 { // the message is encoded before Send returns, so the buffer can be used again
			if err := stream.Send(&kringv1.RelayResponse{Data: buffer[:count]}); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return kverr.New(kverr.Unavailable, err.Error())
		}
	}
}

// Echo returns the padding of the request.
func Echo(req *kringv1.EchoRequest) (*kringv1.EchoResponse, error) {
	if len(req.GetPadding()) > maxEchoBytes {
		return nil, kverr.ToGRPC(kverr.Newf(kverr.BadRequest, "the padding has %d bytes: give at most %d", len(req.GetPadding()), maxEchoBytes))
	}
	return &kringv1.EchoResponse{Padding: req.GetPadding()}, nil
}
