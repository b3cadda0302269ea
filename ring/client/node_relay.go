package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"

	"google.golang.org/grpc"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const relayBufferBytes = 32 << 10

// relayDialer returns a dialer for connections to a node that go through another node. between is the connection to that
// one. The client encrypts and authenticates such a connection as if it were direct.
func relayDialer(between grpc.ClientConnInterface, to ring.NodeID) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, _ string) (net.Conn, error) {
		carry, cancel := context.WithCancel(context.WithoutCancel(ctx))
		stop := context.AfterFunc(ctx, cancel) // ctx ends only the dialing
		stream, err := kringv1.NewRelayServiceClient(between).Connect(carry)
		if err == nil {
			err = stream.Send(&kringv1.RelayRequest{NodeId: string(to)})
		}
		if err == nil || errors.Is(err, io.EOF) {
			_, err = stream.Recv()
		}
		if err == nil && !stop() {
			err = ctx.Err()
		}
		if err != nil {
			cancel()
			return nil, fmt.Errorf("relay to node %s: %w", to, kverr.FromGRPC(err))
		}
		near, far := net.Pipe()
		r := &relayConn{Conn: near, cancel: cancel}
		r.running.Go(func() { r.shutdown(copyToRelay(stream, far)) })
		r.running.Go(func() { r.shutdown(copyFromRelay(stream, far)) })
		return r, nil
	}
}

// relayConn is a connection that another node relays.
type relayConn struct {
	net.Conn // one end of a pipe; the stream has the other one
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

// shutdown ends both directions after one of them has ended. gRPC reads from the pipe that it is closed, and needs no reason.
func (r *relayConn) shutdown(error) {
	r.cancel()
	_ = r.Conn.Close() // a pipe's Close never fails
}

// Close implements net.Conn.
func (r *relayConn) Close() error {
	r.shutdown(nil)
	r.running.Wait()
	return nil
}

func copyToRelay(stream grpc.BidiStreamingClient[kringv1.RelayRequest, kringv1.RelayResponse], from io.Reader) error {
	buffer := make([]byte, relayBufferBytes)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return err
		}
		if err := stream.Send(&kringv1.RelayRequest{Data: buffer[:n]}); err != nil {
			return err
		}
	}
}

func copyFromRelay(stream grpc.BidiStreamingClient[kringv1.RelayRequest, kringv1.RelayResponse], to io.Writer) error {
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		if _, err := to.Write(m.GetData()); err != nil {
			return err
		}
	}
}
