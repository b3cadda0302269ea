package node

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/testkit/memnet"
)

// fabric gives names to the hosts of a network in memory.
type fabric struct {
	network *memnet.Network

	mu        sync.Mutex
	hosts     map[string]netip.Addr
	healFuncs map[[2]string]func() // they heal the cut links: from, to
}

func newFabric() *fabric {
	return &fabric{network: memnet.New(0), hosts: map[string]netip.Addr{}, healFuncs: map[[2]string]func(){}}
}

func (f *fabric) address(host string) netip.Addr {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, known := f.hosts[host]; !known {
		f.hosts[host] = netip.AddrFrom4([4]byte{127, 99, 0, byte(len(f.hosts) + 1)})
	}
	return f.hosts[host]
}

func (f *fabric) listen(t testing.TB, host string) net.Listener {
	ip := f.address(host)
	l, err := f.network.Host(ip).Listen(netip.AddrPortFrom(ip, 0).String())
	require.NoError(t, err)
	return l
}

func (f *fabric) dialOptions(host string) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithContextDialer(f.dialer(host))}
}

func (f *fabric) dialer(host string) func(context.Context, string) (net.Conn, error) {
	return f.network.Host(f.address(host)).Dial
}

// setCut cuts or restores the traffic from one host to another.
func (f *fabric) setCut(from, to string, cut bool) {
	link, source, destination := [2]string{from, to}, f.address(from), f.address(to)
	f.mu.Lock()
	defer f.mu.Unlock()
	switch heal := f.healFuncs[link]; {
	case cut && heal == nil:
		f.healFuncs[link] = f.network.Cut(source, destination)
	case !cut && heal != nil:
		heal()
		delete(f.healFuncs, link)
	}
}

// reset breaks all connections of a host. Data that waits behind a cut link never arrives.
func (f *fabric) reset(host string) { f.network.Reset(f.address(host)) }

// isolate cuts or restores all traffic to and from a host.
func (f *fabric) isolate(host string, cut bool) {
	others := []string{clientHost}
	f.mu.Lock()
	for name := range f.hosts {
		others = append(others, name)
	}
	f.mu.Unlock()
	for _, other := range others {
		f.setCut(host, other, cut)
		f.setCut(other, host, cut)
	}
}
