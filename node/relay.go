package node

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"google.golang.org/grpc"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	// maxRelays bounds the connections that a node relays at a time. Each holds about 100 KiB.
	maxRelays     = 64
	relayBuffer   = 32 << 10
	relayTimeout  = time.Second // for the connection to the other node
	maxEchoBytes  = 64 << 10
	relayBusyWait = time.Second
)

// Connect relays a connection to another node. The caller cannot choose an address: only the partition map can.
func (n *Node) Connect(stream grpc.BidiStreamingServer[kringv1.RelayRequest, kringv1.RelayResponse]) error {
	if err := n.checkCluster(stream.Context()); err != nil {
		return err
	}
	defer n.relays.Add(-1)
	if n.relays.Add(1) > maxRelays {
		return kverr.ToGRPC(kverr.Retry(kverr.Busy, relayBusyWait, "this node has reached its limit of relayed connections"))
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	conn, err := n.dialMember(stream.Context(), ring.NodeID(first.GetNodeId()))
	if err != nil {
		return kverr.ToGRPC(err)
	}
	if err := stream.Send(&kringv1.RelayResponse{}); err != nil {
		return errors.Join(err, conn.Close())
	}
	back, out := make(chan error, 1), make(chan error, 1)
	n.receiving.Go(func() { back <- relayBack(stream, conn) })
	n.receiving.Go(func() { out <- relayOut(stream, conn) }) // ends when this method returns
	select {
	case err = <-back:
		return kverr.ToGRPC(errors.Join(err, conn.Close()))
	case err = <-out:
	case <-n.parting:
		err = kverr.New(kverr.Unavailable, "this node is stopping")
	}
	err = errors.Join(err, conn.Close())
	return kverr.ToGRPC(errors.Join(err, <-back))
}

// dialMember connects to the node that the partition map has under this ID.
func (n *Node) dialMember(ctx context.Context, id ring.NodeID) (net.Conn, error) {
	t := n.table.Load()
	if t == nil {
		return nil, kverr.New(kverr.Unavailable, "this node has no partition map yet")
	}
	m := t.Member(id)
	if m == nil || id == n.cfg.ID {
		return nil, kverr.Newf(kverr.BadRequest, "%q is no other node of this cluster", id)
	}
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	conn, err := n.dialRelayed(ctx, m.Address)
	if err != nil {
		return nil, kverr.Newf(kverr.Unavailable, "node %s cannot be reached from here: %v", id, err)
	}
	return conn, nil
}

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// relayOut sends what the client sends to the other node. It returns nil when the client has closed the connection.
func relayOut(stream grpc.BidiStreamingServer[kringv1.RelayRequest, kringv1.RelayResponse], conn net.Conn) error {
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

// relayBack sends what the other node sends to the client. It returns nil when the node has closed the connection.
func relayBack(stream grpc.BidiStreamingServer[kringv1.RelayRequest, kringv1.RelayResponse], conn net.Conn) error {
	buffer := make([]byte, relayBuffer)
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
func (n *Node) Echo(_ context.Context, req *kringv1.EchoRequest) (*kringv1.EchoResponse, error) {
	if len(req.GetPadding()) > maxEchoBytes {
		return nil, kverr.ToGRPC(kverr.Newf(kverr.BadRequest, "the padding has %d bytes: give at most %d", len(req.GetPadding()), maxEchoBytes))
	}
	return &kringv1.EchoResponse{Padding: req.GetPadding()}, nil
}
