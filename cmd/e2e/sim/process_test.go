//go:build sim

package sim

import (
	"context"
	"net/netip"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/internal/testkit/memgossip"
	"github.com/kringdb/kring/internal/testkit/memnet"
)

// machine is what outlasts a process.
type machine struct {
	ip         netip.Addr
	clockAhead atomic.Int64 // nanoseconds
	disk       disk
}

// process is one run of a program. It implements system.Machine for all goroutines that descend from spawn.
type process struct {
	*memnet.Host
	machine *machine
	labels  context.Context
	dead    atomic.Bool                   // it has ended, although goroutines may remain; they reach neither disk nor network
	resumed atomic.Pointer[chan struct{}] // nil: it is not paused
	unsaved unsavedWrites

	raftEntries uint64 // see shape
}

// registry finds the process of a goroutine by its labels.
type registry struct{ byLabels sync.Map }

func (r *registry) ofCaller() system.Machine {
	p, ok := r.byLabels.Load(goroutineLabels())
	if !ok {
		panic("this goroutine belongs to no process: time.AfterFunc has started it, or it has set labels of its own")
	}
	return p.(*process)
}

func (w *world) newProcess(name string, m *machine) *process {
	p := &process{Host: w.network.Host(m.ip), machine: m, labels: pprof.WithLabels(context.Background(), pprof.Labels("process", name))}
	known := make(chan struct{})
	p.spawn(func() {
		w.processes.byLabels.Store(goroutineLabels(), p)
		close(known)
	})
	<-known
	return p
}

func (p *process) spawn(f func()) {
	go func() {
		pprof.SetGoroutineLabels(p.labels)
		f()
	}()
}

// pause stops the process wherever it next uses the network, its disk or the clock of its leases. Its timers keep firing.
func (p *process) pause() (resume func()) {
	resumed := make(chan struct{})
	p.resumed.Store(&resumed)
	p.Pause(true)
	return func() {
		p.resumed.Store(nil)
		p.Pause(false)
		close(resumed)
	}
}

func (p *process) awaitResume() {
	if resumed := p.resumed.Load(); resumed != nil {
		<-*resumed
	}
}

func (p *process) ClockAhead() time.Duration { return time.Duration(p.machine.clockAhead.Load()) }

func (p *process) Gossip(address string) (memberlist.Transport, error) {
	return memgossip.Listen(p.Host, address)
}

// ConfigureRaft lets a coordinator take snapshots within a short run. It then restarts from them, and sends them to those that are behind.
func (p *process) ConfigureRaft(c *raft.Config) {
	if p.raftEntries > 0 {
		c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = time.Second, p.raftEntries, p.raftEntries
	}
}
