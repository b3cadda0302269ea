package e2e

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring/client"
)

// path is a network on which one address can be cut off, as by a firewall that drops packets.
type path struct {
	address string

	mu   sync.Mutex
	open []net.Conn
	cut  chan struct{} // closed while the address answers
}

func newPath(address string) *path {
	p := &path{address: address, cut: make(chan struct{})}
	close(p.cut)
	return p
}

func (p *path) working() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cut
}

func (p *path) setCut(cut bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if cut {
		p.cut = make(chan struct{})
		return
	}
	close(p.cut)
	for _, conn := range p.open { // TCP cannot continue after lost data
		_ = conn.Close()
	}
	p.open = nil
}

// dial connects to an address. While the path is cut, it waits until ctx ends.
func (p *path) dial(ctx context.Context, address string) (net.Conn, error) {
	if address != p.address {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	select {
	case <-p.working():
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open = append(p.open, conn)
	return &lossy{Conn: conn, path: p}, nil
}

// lossy is a connection on which everything is lost while the path is cut.
type lossy struct {
	net.Conn
	path *path
}

func (l *lossy) Write(b []byte) (int, error) {
	select {
	case <-l.path.working():
		return l.Conn.Write(b)
	default:
		return len(b), nil
	}
}

// TestDetour cuts the path between a client and one node, while the rest of the cluster reaches the node. Every request
// must succeed, and every increment must be applied once.
func TestDetour(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	f := startInProcess(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 1, Partitions: 32})
	n2 := f.Topology().MembersWithRole(local.Node)[1]
	p := newPath(n2.Listen)
	c, err := client.Open(t.Context(), client.Config{
		Seeds:       client.StaticSeeds(f.Topology().MembersWithRole(local.Coordinator)[0].Listen),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(p.dial)},
		Timeout:     healthyWithin,
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	const keys = 64
	total := int64(0)
	// count adds 1 to every counter, all at once.
	count := func() {
		total++
		var running sync.WaitGroup
		for i := range keys {
			running.Go(func() {
				value, _, err := c.Incr(t.Context(), fmt.Appendf(nil, "counter-%d", i), 1)
				if err != nil || value != total {
					t.Errorf("counter %d is %d instead of %d: %v", i, value, total, err)
				}
			})
		}
		running.Wait()
	}
	count()
	p.setCut(true)
	count()
	await.Until(t, "another node relays the requests", func() bool {
		d := c.Detours()
		return len(d) == 1 && string(d[0].Node) == n2.ID && d[0].Via != ""
	})
	count()
	listed, err := c.CountKeys(t.Context(), client.Range{Prefix: []byte("counter-")})
	require.NoError(t, err)
	require.EqualValues(t, keys, listed)
	p.setCut(false)
	await.Until(t, "the direct path is used again", func() bool { return len(c.Detours()) == 0 })
	count()
	value, err := c.Get(t.Context(), []byte("counter-0"))
	require.NoError(t, err)
	require.Equal(t, strconv.FormatInt(total, 10), string(value.Value))
}

// TestDistantNodeIsReachedAgain: a new connection to the only node takes longer than the first check of a path allows.
// After a short break, the client must find that the path works.
func TestDistantNodeIsReachedAgain(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 4})
	p := newPath(f.Topology().FirstWithRole(local.Node).Listen)
	distant := func(ctx context.Context, address string) (net.Conn, error) {
		if address == p.address && !backoff.Sleep(ctx, 800*time.Millisecond) {
			return nil, ctx.Err()
		}
		return p.dial(ctx, address)
	}
	c, err := client.Open(t.Context(), client.Config{
		Seeds: client.StaticSeeds(f.Topology().FirstWithRole(local.Coordinator).Listen), DialOptions: []grpc.DialOption{grpc.WithContextDialer(distant)},
		Timeout: healthyWithin,
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	_, err = c.Put(t.Context(), []byte("a"), []byte("1"))
	require.NoError(t, err)
	p.setCut(true)
	await.Until(t, "the client notices the break", func() bool { return len(c.Detours()) == 1 })
	p.setCut(false)
	await.Until(t, "the path counts as working", func() bool { return len(c.Detours()) == 0 })
}
