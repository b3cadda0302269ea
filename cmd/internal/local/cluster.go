// Package local runs a cluster on this machine, for `kring dev`, benchmarks and tests.
//
// A Topology lists the members with their directories and ports. It is saved beside their data, so that a restarted
// cluster is the same as before. A Cluster runs the members in this process (InProcess), or as processes that can be
// killed, paused and restarted (Processes).
//
// Each running `kring dev` has a state file in a directory of its user (DevState), and a socket beside it (DevServer).
// The commands of `kring dev` send their orders there, and so do the gateways for the dashboard.
package local

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/rest"
)

// Runner starts members.
type Runner interface {
	// Start starts m and returns when it runs, before it is ready.
	Start(t *Topology, m Member) (Handle, error)
}

// Handle is one run of a member.
type Handle interface {
	// Stop requests a clean stop and waits for it up to grace.
	Stop(grace time.Duration) error
	// Kill ends the member at once, without notice to the other members, and returns when it has ended.
	Kill() error
	// Done returns a channel that is closed when the member has ended, for any reason.
	Done() <-chan struct{}
	// Err returns why the member ended unexpectedly. It is nil while the member runs, and after Stop or Kill.
	Err() error
	// Pid returns the member's process id, or 0 if the member runs in this process.
	Pid() int
}

// stopGrace limits the clean stop of one member.
const stopGrace = 10 * time.Second

var errStopping = errors.New("the cluster is stopping")

// Cluster is a set of members, some of which run. Its methods may be called concurrently.
type Cluster struct {
	topology atomic.Pointer[Topology]
	runner   Runner

	mu      sync.Mutex
	handles map[string]Handle // newest run of each member, by member id; it may have ended
	closed  bool
}

// New returns a cluster in which no member runs yet.
func New(t *Topology, runner Runner) *Cluster {
	c := &Cluster{runner: runner, handles: make(map[string]Handle)}
	c.topology.Store(t)
	return c
}

// Topology returns the current members and settings of the cluster.
func (c *Cluster) Topology() *Topology { return c.topology.Load() }

// StartAll starts every member. If one fails to start, StartAll closes the cluster.
func (c *Cluster) StartAll() error {
	for _, m := range c.Topology().Members {
		if err := c.Start(m.ID); err != nil {
			return errors.Join(err, c.Close())
		}
	}
	return nil
}

// Start starts a member that does not run.
func (c *Cluster) Start(id string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.start(c.Topology(), c.Topology(), id)
}

// StartElsewhere starts stopped members on other ports. Each of them gets the addresses that the others had before.
func (c *Cluster) StartElsewhere(ids ...string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ids {
		if isRunning(c.handles[id]) {
			return fmt.Errorf("%s runs already", id)
		}
	}
	before := c.Topology()
	moved, err := before.WithNewPorts(ids...)
	if err != nil {
		return err
	}
	c.topology.Store(moved)
	var failures []error
	for _, id := range ids {
		failures = append(failures, c.start(before, moved, id))
	}
	return errors.Join(failures...)
}

// start starts the member with its addresses from now. The member gets the other members' addresses from known. The
// caller holds mu.
func (c *Cluster) start(known, now *Topology, id string) error {
	m, ok := now.Member(id)
	switch {
	case c.closed:
		return errStopping
	case !ok:
		return c.unknownMemberError(id)
	case isRunning(c.handles[id]):
		return fmt.Errorf("%s runs already", id)
	}
	h, err := c.runner.Start(known, m)
	if err != nil {
		return fmt.Errorf("start %s: %w", id, err)
	}
	c.handles[id] = h
	return nil
}

// Handle returns the newest run of a member, or nil if it never ran.
func (c *Cluster) Handle(id string) Handle {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.handles[id]
}

// Running reports whether the member runs.
func (c *Cluster) Running(id string) bool { return isRunning(c.Handle(id)) }

func isRunning(h Handle) bool {
	if h == nil {
		return false
	}
	select {
	case <-h.Done():
		return false
	default:
		return true
	}
}

// Kill ends a member at once, as a crash would.
func (c *Cluster) Kill(id string) error {
	h, err := c.runningHandle(id)
	if err != nil {
		return err
	}
	return h.Kill()
}

// Stop ends a member cleanly.
func (c *Cluster) Stop(id string) error {
	h, err := c.runningHandle(id)
	if err != nil {
		return err
	}
	return h.Stop(stopGrace)
}

func (c *Cluster) runningHandle(id string) (Handle, error) {
	h := c.Handle(id)
	if _, ok := c.Topology().Member(id); !ok {
		return nil, c.unknownMemberError(id)
	}
	if !isRunning(h) {
		return nil, fmt.Errorf("%s does not run", id)
	}
	return h, nil
}

func (c *Cluster) unknownMemberError(id string) error {
	ids := make([]string, len(c.Topology().Members))
	for i, m := range c.Topology().Members {
		ids[i] = m.ID
	}
	return fmt.Errorf("there is no member %q: there are %v", id, ids)
}

// WaitHealthy waits until every running member is ready, and the first gateway reports every partition open with all
// its copies. If a member ends unexpectedly, WaitHealthy returns an error at once.
func (c *Cluster) WaitHealthy(ctx context.Context) error {
	client, err := rest.New([]string{c.Topology().MembersWithRole(Gateway)[0].Endpoint()})
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := c.cancelOnMemberFailure(ctx)
	defer cancel()
	// After a member was killed and started, the coordinators report its old state until the member's first report. So
	// each member is asked first.
	for _, m := range c.Topology().Members {
		if !c.Running(m.ID) {
			continue
		}
		if err := AwaitReady(ctx, m.Endpoint()+"/readyz?exclude=restore"); err != nil {
			return errors.Join(c.CrashError(), fmt.Errorf("%s is not ready: %w", m.ID, err))
		}
	}
	if err := client.Wait(ctx, client.Health); err != nil {
		return errors.Join(c.CrashError(), err)
	}
	return nil
}

// cancelOnMemberFailure returns a context that also ends when a member that runs now ends unexpectedly.
func (c *Cluster) cancelOnMemberFailure(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	for _, m := range c.Topology().Members {
		h := c.Handle(m.ID)
		if !isRunning(h) {
			continue
		}
		go func() {
			select {
			case <-h.Done():
				if h.Err() != nil {
					cancel()
				}
			case <-ctx.Done():
			}
		}()
	}
	return ctx, cancel
}

// CrashError returns an error if a member has ended unexpectedly.
func (c *Cluster) CrashError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var failures []error
	for _, m := range c.Topology().Members {
		if h := c.handles[m.ID]; h != nil && !isRunning(h) {
			if err := h.Err(); err != nil {
				failures = append(failures, fmt.Errorf("%s ended: %w", m.ID, err))
			}
		}
	}
	return errors.Join(failures...)
}

// Close stops all running members. Gateways stop first, so that no request is cut off. Nodes stop next, while the
// coordinators still run and learn of it. Coordinators stop last.
func (c *Cluster) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	var failures []error
	for _, role := range []Role{Gateway, Node, Coordinator} {
		failures = append(failures, c.stopAll(role))
	}
	return errors.Join(failures...)
}

func (c *Cluster) stopAll(role Role) error {
	members := c.Topology().MembersWithRole(role)
	failures := make([]error, len(members))
	var stopping sync.WaitGroup
	for i, m := range members {
		if h := c.Handle(m.ID); isRunning(h) {
			stopping.Go(func() { failures[i] = h.Stop(stopGrace) })
		}
	}
	stopping.Wait()
	return errors.Join(failures...)
}
