package client

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// fakeRelay relays every connection to one node.
type fakeRelay struct {
	kringv1.UnimplementedRelayServiceServer
	to      *fakeNode
	refuses atomic.Bool
	asked   atomic.Int64 // connections that were requested
	running sync.WaitGroup
}

func (r *fakeRelay) Connect(stream grpc.BidiStreamingServer[kringv1.RelayRequest, kringv1.RelayResponse]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	r.asked.Add(1)
	if r.refuses.Load() || first.GetNodeId() != string(r.to.id) {
		return errors.New("the fake relay does not reach that node")
	}
	conn, err := new(net.Dialer).DialContext(stream.Context(), "tcp", r.to.address)
	if err != nil {
		return err
	}
	defer conn.Close()
	r.running.Go(func() { // ends when the client or this method ends the stream
		defer conn.Close()
		for {
			m, err := stream.Recv()
			if err != nil {
				return
			}
			if _, err := conn.Write(m.GetData()); err != nil {
				return
			}
		}
	})
	// The first answer is empty, and says that the connection is open.
	for buffer, n := make([]byte, relayBufferBytes), 0; err == nil; n, err = conn.Read(buffer) {
		if err := stream.Send(&kringv1.RelayResponse{Data: buffer[:n]}); err != nil {
			return err
		}
	}
	return err
}

// brokenPath is a cluster in which n1 is the primary of all partitions. While cut is set, the client cannot connect to n1.
// n2 can relay its connections.
type brokenPath struct {
	client      *Client
	coordinator *fakeCoordinator
	table       *ring.Table
	relay       *fakeRelay
	cut         atomic.Bool
}

func newBrokenPath(t *testing.T) *brokenPath {
	t.Helper()
	n1 := startNode(t, "n1", echo)
	b := &brokenPath{relay: &fakeRelay{to: n1}}
	t.Cleanup(b.relay.running.Wait)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer(append(codec.ServerOptions(), grpc.WaitForHandlers(true))...)
	kringv1.RegisterRelayServiceServer(server, b.relay)
	serve(t, server, l)
	table := tableOf(1, n1, &fakeNode{id: "n2", address: l.Addr().String()})
	b.table = led(table, table.Member("n1"))
	b.coordinator = startCoordinator(t, b.table)
	b.cut.Store(true)
	dialer := grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		if address == n1.address && b.cut.Load() {
			return nil, errors.New("the path is cut")
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	})
	b.client = open(t, Config{DialOptions: []grpc.DialOption{dialer}}, b.coordinator)
	return b
}

// read repeats a get until it succeeds or stop is called. The channel is closed at its end.
func (b *brokenPath) read(t *testing.T) (done <-chan struct{}, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for ctx.Err() == nil {
			if _, err := b.client.Get(ctx, []byte("k")); err == nil {
				return
			}
		}
	}()
	stop = func() {
		cancel()
		<-ended
	}
	t.Cleanup(stop)
	return ended, stop
}

// awaitRead waits until a get has succeeded.
func (b *brokenPath) awaitRead(t *testing.T) {
	t.Helper()
	done, _ := b.read(t)
	await.Until(t, "a get succeeds", func() bool {
		select {
		case <-done:
			return true
		default:
			return false
		}
	})
}

// awaitDetour waits until the client reports that it cannot reach n1, and that via relays its requests.
func (b *brokenPath) awaitDetour(t *testing.T, via ring.NodeID) {
	t.Helper()
	await.Until(t, "the client reports the detour", func() bool {
		found := b.client.pool.detours.list(0)
		return len(found) == 1 && found[0].Node == "n1" && found[0].Via == via
	})
}

// awaitNoDetour waits until the client no longer looks for another path.
func (b *brokenPath) awaitNoDetour(t *testing.T) {
	t.Helper()
	await.Until(t, "the detour ends", func() bool { return len(b.client.pool.detours.list(0)) == 0 })
}

func TestDetourLastsUntilTheDirectPathWorks(t *testing.T) {
	t.Parallel()
	b := newBrokenPath(t)
	b.awaitRead(t)
	b.awaitDetour(t, "n2")

	b.cut.Store(false)
	b.awaitNoDetour(t)
	await.Until(t, "the connection is direct", func() bool { return (*b.client.pool.nodes.Load())["n1"].relayNode == "" })
	b.awaitRead(t)
}

func TestDetourWithoutARelayEndsWhenTheNodeIsDown(t *testing.T) {
	t.Parallel()
	b := newBrokenPath(t)
	b.relay.refuses.Store(true)
	_, stop := b.read(t)
	await.Until(t, "the client asks n2 to relay", func() bool { return b.relay.asked.Load() > 0 })
	b.awaitDetour(t, "")
	stop()
	b.declareDown()
	b.awaitNoDetour(t)
}

// declareDown gives the client a partition map in which n1 is down.
func (b *brokenPath) declareDown() {
	down := *b.table.Member("n1")
	down.State = ring.MemberDown
	next := *b.table
	next.Version, next.Members = next.Version+1, []ring.Member{down, *b.table.Member("n2")}
	b.coordinator.set(&next)
}

// Nothing checks a relayed connection after its detour, so it would fail permanently when the relay leaves.
func TestRelayedConnectionEndsWithItsDetour(t *testing.T) {
	t.Parallel()
	b := newBrokenPath(t)
	b.awaitRead(t)
	b.awaitDetour(t, "n2")
	relay := (*b.client.pool.nodes.Load())["n2"]

	b.declareDown()
	b.awaitNoDetour(t)
	require.NotContains(t, *b.client.pool.nodes.Load(), ring.NodeID("n1"))

	b.client.pool.detours.startSearch(relay)
	b.awaitNoDetour(t)
	require.Same(t, relay, (*b.client.pool.nodes.Load())["n2"], "a direct connection that works stays")
}

func TestOnlyADrainingNodeWithCopiesNeedsAPath(t *testing.T) {
	m := ring.Member{Node: "n1", Store: 1, Address: "a", State: ring.MemberDraining}
	p := &pool{reconciledMap: &ring.Table{Members: []ring.Member{m}, Partitions: []ring.Partition{{InSync: []ring.Replica{m.Replica()}}}}}
	require.NotNil(t, p.liveMember("n1", "a"))
	p.reconciledMap.Partitions[0].InSync = nil
	require.Nil(t, p.liveMember("n1", "a"))
}
