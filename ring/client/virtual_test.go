package client

import (
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/testkit/memnet"
)

// virtualHost has all sockets of a test on virtual time.
type virtualHost struct{ *memnet.Host }

func (*virtualHost) ClockAhead() time.Duration { return 0 }

// currentHost is nil outside such a test.
var currentHost atomic.Pointer[virtualHost]

// SimulatedHost is the argument of system.Simulate for the tests of this package.
func SimulatedHost() system.Machine {
	if h := currentHost.Load(); h != nil {
		return h
	}
	return nil
}

// virtually runs a test on virtual time, with a network in memory. The result of a call whose deadline passes depends on how
// far the call has come. On virtual time, it always gets as far as it can.
func virtually(t *testing.T, test func(*testing.T)) {
	defer currentHost.Store(nil)
	bubble.Run(t, func(t *testing.T) {
		h := &virtualHost{memnet.New(0).Host(netip.MustParseAddr("127.0.0.1"))}
		currentHost.Store(h)
		t.Cleanup(h.End)
		test(t)
	})
}
