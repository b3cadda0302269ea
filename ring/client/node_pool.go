package client

import (
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// pool holds a node for every member that requests were sent to, as long as the partition map has that member at that
// address.
type pool struct {
	limits      nodeLimits
	windows     linkWindows
	gates       *admission.Gates
	dialOptions []grpc.DialOption
	logger      *slog.Logger
	framesSent  *atomic.Uint64

	nodes atomic.Pointer[map[ring.NodeID]*node] // never modified; replaced with mu held

	detours detours

	mu            sync.Mutex
	reconciledMap *ring.Table // the map of the last reconcile
	routingMap    *ring.Table // the map of the last withdrawMisrouted
	closed        bool
	closing       sync.WaitGroup
}

func newPool(l nodeLimits, extra []grpc.DialOption, logger *slog.Logger, frames *atomic.Uint64) *pool {
	p := &pool{limits: l, dialOptions: extra, logger: logger, framesSent: frames, gates: admission.NewGates()}
	p.windows = linkWindows{send: admission.NewLink(), receive: admission.NewLink()}
	p.nodes.Store(&map[ring.NodeID]*node{})
	p.detours.init(p)
	return p
}

// node returns the node for m. It opens no connection: the first request does that.
func (p *pool) node(m *ring.Member) (*node, *kverr.Error) {
	if n := (*p.nodes.Load())[m.Node]; n != nil && n.address == m.Address {
		return n, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, errClosed
	}
	// The caller's map may be older than the one that reconcile has applied. The latter decides.
	if p.reconciledMap != nil {
		if m = p.reconciledMap.Member(m.Node); m == nil {
			return nil, errNodeGone
		}
	}
	if n := (*p.nodes.Load())[m.Node]; n != nil && n.address == m.Address {
		return n, nil
	}
	n, err := p.connect(m, nil)
	if err != nil {
		return nil, kverr.New(kverr.Unavailable, err.Error())
	}
	p.replace(m.Node, n)
	return n, nil
}

// connect returns a new node for m. If via is not nil, that node relays the connection. Called with mu held.
func (p *pool) connect(m *ring.Member, via *node) (*node, error) {
	var relay flow.Dialer
	if via != nil {
		relay = relayDialer(via.conn, m.Node)
	}
	n, err := newNode(m, p, relay)
	if err != nil {
		return nil, err
	}
	if via != nil {
		n.relayNode = via.id
	}
	troubled := func() { p.detours.startSearch(n) }
	n.smallStream.onFailure, n.largeStream.onFailure = troubled, troubled
	n.withdrawMisrouted(p.routingMap, time.Now())
	return n, nil
}

// liveMember returns the member with this ID and address if the coordinators report it as up, or nil.
func (p *pool) liveMember(id ring.NodeID, address string) *ring.Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reconciledMap == nil {
		return nil
	}
	m := p.reconciledMap.Member(id)
	if m == nil || m.Address != address || m.State == ring.MemberDown {
		return nil
	}
	// The map does not say whether a draining node is down. If it is, its copies leave the in-sync sets.
	if m.State == ring.MemberDraining && !slices.ContainsFunc(p.reconciledMap.Partitions, func(q ring.Partition) bool { return q.IsInSync(m.Replica()) }) {
		return nil
	}
	return m
}

// directNodes returns the nodes but one to which connections are direct and not known to fail.
func (p *pool) directNodes(except ring.NodeID) []*node {
	p.mu.Lock()
	defer p.mu.Unlock()
	var all []*node
	for i := range p.reconciledMap.Members {
		m := &p.reconciledMap.Members[i]
		if m.Node == except || m.State == ring.MemberDown {
			continue
		}
		n := (*p.nodes.Load())[m.Node]
		if n == nil && !p.closed { // no request has needed it yet
			var err error
			if n, err = p.connect(m, nil); err != nil {
				continue
			}
			p.replace(m.Node, n)
		}
		if n != nil && n.relayNode == "" && !n.isRefusing() {
			all = append(all, n)
		}
	}
	return all
}

// switchPath makes requests to m go through via, or directly if via is nil. m is nil if the node is no longer up. A direct
// connection that works is kept.
func (p *pool) switchPath(one *detour, m *ring.Member, via *node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := (*p.nodes.Load())[one.Node]
	if p.closed || n == nil || n.address != one.address {
		return
	}
	if via == nil && n.relayNode == "" && !n.isRefusing() {
		return
	}
	if m == nil { // the next request connects to it again
		p.replace(one.Node, nil)
		return
	}
	next, err := p.connect(m, via)
	if err != nil {
		p.logger.Warn("no other path to a node", "node", one.Node, "error", err)
		return
	}
	p.replace(one.Node, next)
	if via != nil {
		p.logger.Warn("the direct path to a node fails or is slow; another one relays its requests", "node", one.Node, "address", one.address, "via", via.id)
	} else if n.relayNode != "" {
		p.logger.Info("a node can be reached directly again", "node", one.Node, "address", one.address)
	}
}

// reconcile closes the connections of members that have left the partition map or moved to another address.
func (p *pool) reconcile(t *ring.Table) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	p.reconciledMap = t
	for id, n := range *p.nodes.Load() {
		if m := t.Member(id); m == nil || m.Address != n.address {
			p.replace(id, nil)
		}
	}
}

// withdrawMisrouted withdraws requests that wait at a node for partitions for which t names another primary; see
// batchStream.withdrawMisrouted.
func (p *pool) withdrawMisrouted(t *ring.Table, now time.Time) (count int, waits bool) {
	p.mu.Lock()
	p.routingMap = t
	nodes := *p.nodes.Load()
	p.mu.Unlock()
	for _, n := range nodes {
		back, left := n.withdrawMisrouted(t, now)
		count, waits = count+back, waits || left
	}
	return count, waits
}

// replace stores n under id, or removes the entry if n is nil. It closes the former node. Called with mu held.
func (p *pool) replace(id ring.NodeID, n *node) {
	old := *p.nodes.Load()
	next := maps.Clone(old)
	if n == nil {
		delete(next, id)
	} else {
		next[id] = n
	}
	p.nodes.Store(&next)
	if former := old[id]; former != nil {
		p.closing.Go(func() {
			if err := former.close(); err != nil {
				p.logger.Warn("closing a node's connection", "node", id, "address", former.address, "error", err)
			}
		})
	}
}

// close closes all nodes and waits until they have ended.
func (p *pool) close() error {
	p.mu.Lock()
	p.closed = true
	nodes := *p.nodes.Load()
	p.nodes.Store(&map[ring.NodeID]*node{})
	p.mu.Unlock()
	p.detours.close()
	errs := make([]error, 0, len(nodes))
	for _, n := range nodes {
		errs = append(errs, n.close())
	}
	p.closing.Wait()
	return errors.Join(errs...)
}
