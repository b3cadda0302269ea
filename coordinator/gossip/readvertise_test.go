package gossip

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestAdvertisedNameChanges: at the start of c2, the name server still returns the address of its last run, where nothing
// listens any more. Once the server returns the right one, the others see c2 there, as the same single member.
func TestAdvertisedNameChanges(t *testing.T) {
	var answer atomic.Pointer[string]
	server := func(ip string) { answer.Store(&ip) }
	server("127.0.0.66")
	a := start(t, named("c1"))
	third := start(t, named("c3", a.Addr()))
	b := start(t, func(c *Config) {
		named("c2", a.Addr())(c)
		c.AdvertiseAddr = "c2.test:0"
		c.resolver = func(_ context.Context, address string) ([]string, error) {
			host, port, err := net.SplitHostPort(address)
			if host != "c2.test" {
				return []string{address}, err
			}
			if ip := *answer.Load(); ip != "" {
				return []string{net.JoinHostPort(ip, port)}, err
			}
			return nil, errors.New("no such host")
		}
	})
	old, boot := b.Addr(), b.BootID()
	host, port, err := net.SplitHostPort(old)
	require.NoError(t, err)
	require.Equal(t, "127.0.0.66", host)
	until(t, a.Gossip, "the old address", func(m map[string]Member) bool { return m["c2"].Address == old })

	server("")
	require.NoError(t, b.checkAdvertisedName(t.Context()))
	require.Equal(t, old, b.Addr(), "a name server that fails changes nothing")
	server("127.0.0.1")
	require.NoError(t, b.checkAdvertisedName(t.Context()))
	right := net.JoinHostPort("127.0.0.1", port)
	require.Equal(t, right, b.Addr())
	require.NotEqual(t, boot, b.BootID())
	for _, p := range []*peer{a, third, b} {
		until(t, p.Gossip, "the new address", func(m map[string]Member) bool {
			return len(m) == 3 && m["c2"].Alive && m["c2"].Address == right && m["c1"].Alive && m["c3"].Alive
		})
	}
	_, displaced := b.Displaced()
	require.False(t, displaced)

	now := b.BootID()
	require.NoError(t, b.checkAdvertisedName(t.Context()))
	require.Equal(t, now, b.BootID(), "the address is the same")
	require.NoError(t, b.SetFreshSeen(7))
	until(t, a.Gossip, "updates", func(m map[string]Member) bool { return m["c2"].FreshSeen == 7 })
}

// TestMembersThatEndMeanwhile: after a change of the address, members that are gone do not stay alive.
func TestMembersThatEndMeanwhile(t *testing.T) {
	v := newView(testLogger(), nil)
	v.NotifyJoin(node(t, "n1", 1))
	v.NotifyJoin(node(t, "n2", 2))
	v.markDeadExcept(nil)
	for _, m := range v.members() {
		require.False(t, m.Alive)
	}
}

// TestJoinAddressesAreContactedTogether: an address that takes long to resolve does not delay the others.
func TestJoinAddressesAreContactedTogether(t *testing.T) {
	a := start(t, named("c1"))
	joined, waited := make(chan struct{}), make(chan bool, 1)
	b := start(t, func(c *Config) {
		named("c2", "slow.test:7102", a.Addr())(c)
		c.resolver = func(ctx context.Context, address string) ([]string, error) {
			if address != "slow.test:7102" {
				return []string{address}, nil
			}
			select {
			case <-joined:
			case <-ctx.Done():
			}
			select {
			case waited <- ctx.Err() == nil:
			default:
			}
			return nil, errors.New("no such host")
		}
	})
	until(t, b.Gossip, "the other address", alive("c1", "c2"))
	close(joined)
	require.True(t, <-waited)
}
