// Package virtual runs tests of clients and servers on virtual time, with a network in memory.
//
// The result of a call whose deadline passes depends on how far the call has come. On real time, that depends on the load
// of the machine. Virtual time passes only while all goroutines wait, so the call always gets as far as it can.
package virtual

import (
	"net/netip"
	"os"
	"os/signal"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/testkit/memnet"
)

// host has all sockets of a test.
type host struct{ *memnet.Host }

func (*host) ClockAhead() time.Duration { return 0 }

// current is nil outside Run.
var current atomic.Pointer[host]

func init() {
	system.Simulate(func() system.Machine {
		if h := current.Load(); h != nil {
			return h
		}
		return nil
	})
}

// Run runs test on virtual time. Meanwhile, package system listens and dials in memory, at 127.0.0.1. So the test must
// open all its sockets through that package, and must not be parallel.
func Run(t *testing.T, test func(*testing.T)) {
	// The first use of package signal creates channels for the whole process, which must not belong to a bubble.
	_, stop := signal.NotifyContext(t.Context(), os.Interrupt)
	stop()
	defer current.Store(nil)
	bubble.Run(t, func(t *testing.T) {
		h := &host{memnet.New(0).Host(netip.MustParseAddr("127.0.0.1"))}
		current.Store(h)
		t.Cleanup(h.End)
		test(t)
	})
}
