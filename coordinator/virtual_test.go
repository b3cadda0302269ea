package coordinator

import (
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/raft-wal/types"

	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/testkit/memgossip"
	"github.com/kringdb/kring/internal/testkit/memnet"
)

// virtualHost has all sockets of a test on virtual time. Its disk is the real one.
type virtualHost struct {
	*memnet.Host
	ports atomic.Int64 // the ports that reserve has returned
}

// currentHost is nil outside such a test. Tests on real time are parallel, so they run after all of them.
var currentHost atomic.Pointer[virtualHost]

func simulatedHost() system.Machine {
	if h := currentHost.Load(); h != nil {
		return h
	}
	return nil
}

func (*virtualHost) ClockAhead() time.Duration         { return 0 }
func (*virtualHost) LogFiles(disk types.VFS) types.VFS { return disk }

func (h *virtualHost) Gossip(address string) (memberlist.Transport, error) {
	return memgossip.Listen(h.Host, address)
}

// virtually runs a test of a cluster on virtual time, with a network in memory. Time stands still while a goroutine waits for a mutex.
// So a test in which a disk hangs needs real time, or the simulation of clusters.
func virtually(t *testing.T, test func(*testing.T)) {
	today := time.Now()
	defer currentHost.Store(nil)
	bubble.Run(t, func(t *testing.T) {
		<-time.After(time.Until(today)) // a bubble begins in the year 2000
		h := &virtualHost{Host: memnet.New(0).Host(netip.MustParseAddr("127.0.0.1"))}
		currentHost.Store(h)
		t.Cleanup(func() {
			h.End()
			<-time.After(testDeadline) // the last probes of gossip end
		})
		test(t)
	})
}
