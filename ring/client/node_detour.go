package client

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	// echoBytes is more than fits in one packet. Some paths carry small packets only, so connections open and then hang.
	echoBytes = 16 << 10
	// pathTimeout is how long a path may take to answer the first check. A check opens a connection, which takes up to six
	// round trips. So every further check of a path may take twice as long, up to pathTimeoutMax: a distant node passes too.
	pathTimeout    = 500 * time.Millisecond
	pathTimeoutMax = 8 * time.Second
	// The pauses between checks of a direct path that has failed.
	pathRetryBase = 500 * time.Millisecond
	pathRetryMax  = 5 * time.Second
	// maxRelayCandidates is how many other nodes are tried one after the other.
	maxRelayCandidates = 3
)

// detourReportDelay is how long a direct path must have failed before Detours reports it. A node that has ended is declared down
// before that.
const detourReportDelay = 3 * time.Second

// Detour is a node that this client cannot reach directly, although the coordinators do.
type Detour struct {
	Node  ring.NodeID
	Via   ring.NodeID // the node that relays the requests; empty: none can, so requests for keys of Node fail
	Since time.Time
}

// detours finds other paths to nodes that do not answer. A firewall rule or a broken link may separate this client from
// one node, while all others reach it. The cluster then sees no reason for a failover.
//
// For each such node, one goroutine checks the direct path until it works again, or until the coordinators declare the
// node down. Meanwhile another asks other nodes to relay the connection. Requests that a change of path interrupts are retried
// as after any broken connection, so each mutation is still applied once.
type detours struct {
	pool    *pool
	ctx     context.Context //nolint:containedctx // the goroutines' lifetime, ended by close
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	active map[ring.NodeID]*detour
}

type detour struct {
	Detour
	address    string
	pathFailed chan struct{} // capacity 1: the present path has failed
}

func (d *detours) init(p *pool) {
	d.pool, d.active = p, map[ring.NodeID]*detour{}
	d.ctx, d.cancel = context.WithCancel(context.Background())
}

// close ends all goroutines.
func (d *detours) close() {
	d.mu.Lock()
	d.cancel()
	d.mu.Unlock()
	d.running.Wait()
}

// startSearch starts to look for another path to n, which has failed to answer.
func (d *detours) startSearch(n *node) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ctx.Err() != nil {
		return
	}
	if known := d.active[n.id]; known != nil {
		select {
		case known.pathFailed <- struct{}{}:
		default: // a wake-up is pending already
		}
		return
	}
	one := &detour{Detour: Detour{Node: n.id, Since: time.Now()}, address: n.address, pathFailed: make(chan struct{}, 1)}
	d.active[n.id] = one
	d.running.Go(func() {
		d.maintainPath(one)
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.active, one.Node)
	})
}

// list returns the nodes without a direct path for at least that long, sorted.
func (d *detours) list(least time.Duration) []Detour {
	d.mu.Lock()
	defer d.mu.Unlock()
	var all []Detour
	for _, one := range d.active {
		if time.Since(one.Since) >= least {
			all = append(all, one.Detour)
		}
	}
	slices.SortFunc(all, func(a, b Detour) int { return strings.Compare(string(a.Node), string(b.Node)) })
	return all
}

// maintainPath keeps a path to the node until the direct one works or the node is no longer up.
func (d *detours) maintainPath(one *detour) {
	p := d.pool
	m := p.liveMember(one.Node, one.address)
	if m != nil && !d.probePath(m, nil, pathTimeout) {
		direct := make(chan struct{})
		d.running.Go(func() {
			defer close(direct)
			d.awaitDirect(one)
		})
		d.relayUntil(one, m, direct)
		if d.ctx.Err() != nil {
			return
		}
		m = p.liveMember(one.Node, one.address)
	}
	p.switchPath(one, m, nil)
}

// awaitDirect returns when the direct path works, the node is no longer up, or the client closes.
func (d *detours) awaitDirect(one *detour) {
	wait, timeout := backoff.Backoff{Base: pathRetryBase, Max: pathRetryMax}, pathTimeout
	for backoff.Sleep(d.ctx, wait.Next()) {
		timeout = min(2*timeout, pathTimeoutMax)
		if m := d.pool.liveMember(one.Node, one.address); m == nil || d.probePath(m, nil, timeout) {
			return
		}
	}
}

// relayUntil keeps a relay to m until done is closed.
func (d *detours) relayUntil(one *detour, m *ring.Member, done <-chan struct{}) {
	wait, timeout := backoff.Backoff{Base: pathRetryBase, Max: pathRetryMax}, pathTimeout
	for {
		via := d.findRelay(m, timeout, done)
		select {
		case <-done:
			return
		default:
		}
		d.pool.switchPath(one, m, via)
		var retry <-chan time.Time
		d.mu.Lock()
		if via == nil {
			one.Via, retry, timeout = "", time.After(wait.Next()), min(2*timeout, pathTimeoutMax)
		} else {
			one.Via = via.id
		}
		d.mu.Unlock()
		select {
		case <-retry:
		case <-one.pathFailed:
		case <-done:
			return
		}
	}
}

// findRelay returns a node that reaches m, or nil. It gives up when done is closed.
func (d *detours) findRelay(m *ring.Member, timeout time.Duration, done <-chan struct{}) *node {
	others := d.pool.directNodes(m.Node)
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	for _, via := range others[:min(len(others), maxRelayCandidates)] {
		select {
		case <-done:
			return nil
		default:
		}
		if d.probePath(m, via, timeout) {
			return via
		}
	}
	return nil
}

// probePath reports whether m answers over a new connection, through via unless that is nil. Both directions must carry
// large packets.
func (d *detours) probePath(m *ring.Member, via *node, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(d.ctx, timeout)
	defer cancel()
	extra := d.pool.dialOptions
	if via != nil {
		extra = append(slices.Clone(extra), grpc.WithContextDialer(relayDialer(via.conn, m.Node)))
	}
	conn, err := dial(m.Address, extra)
	if err != nil {
		return false
	}
	defer conn.Close() // the answer is all that counts
	return probeEcho(ctx, conn)
}

// probeEcho makes a call with a large request and a large answer. A refusal counts as an answer.
func probeEcho(ctx context.Context, conn grpc.ClientConnInterface) bool {
	_, err := kringv1.NewRelayServiceClient(conn).Echo(ctx, &kringv1.EchoRequest{Padding: make([]byte, echoBytes)})
	switch status.Code(err) {
	case codes.DeadlineExceeded, codes.Canceled, codes.Unavailable:
		return false
	}
	return true
}
