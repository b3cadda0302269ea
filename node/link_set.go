package node

import (
	"context"
	"sync"
	"time"

	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/ring"
)

// linkIdleTimeout is how long a link that is not permanent lasts without use. Its beacons cost about as much in that
// time as a new connection with TLS.
const linkIdleTimeout = 10 * time.Second

// linkSet has the links of a node. The links to its permanentPeers stay open. Others open when either side needs them,
// and end when they are idle. engine.mu must be held for all methods.
type linkSet struct {
	node       *Node
	byPeer     map[ring.Replica]*link
	permanent  map[ring.Replica]bool
	closed     bool // the node stops
	goroutines sync.WaitGroup
}

// needsLink reports whether a frame keeps the links between two nodes open. Empty beacons and their answers do not, because every
// link carries them. A node whose partition map is behind thus answers a primary that it does not know as a permanent
// peer yet.
func needsLink(f *replica.Frame) bool {
	return len(f.Appends)+len(f.Acks)+len(f.Messages)+len(f.Decided) > 0 || f.Beacon != nil && len(f.Beacon.Entries) > 0
}

// address returns the address of a replica; empty: it is no member.
func (s *linkSet) address(r ring.Replica) string {
	if t := s.node.table.Load(); t != nil {
		if m := t.Member(r.Node); m != nil && m.Store == r.Store {
			return m.Address
		}
	}
	return ""
}

// ensureOpen opens the link to a member, or keeps it open.
func (s *linkSet) ensureOpen(r ring.Replica) {
	now := s.node.engine.now()
	if l := s.byPeer[r]; l != nil {
		l.lastUsedAt = now
		return
	}
	address := s.address(r)
	if s.closed || address == "" {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	l := &link{node: s.node, peer: r, address: address, wakeup: make(chan struct{}, 1), cancel: cancel, lastReceivedAt: now, lastUsedAt: now}
	s.byPeer[r] = l
	s.goroutines.Go(func() { l.run(ctx) })
}

// closeLink ends a link. The protocol learns that at once, so a new link can follow before the goroutine has returned.
func (s *linkSet) closeLink(l *link) {
	l.closed = true
	l.cancel()
	delete(s.byPeer, l.peer)
	e := s.node.engine
	e.core.Step(e.now(), &replica.PeerDown{Peer: l.peer})
}

// closeIdle ends the links that are neither permanent nor in use.
func (s *linkSet) closeIdle(now replica.Time) {
	for r, l := range s.byPeer {
		if s.permanent[r] {
			l.lastUsedAt = now // the other node may get the next partition map later
		} else if now-l.lastUsedAt > replica.Time(linkIdleTimeout) {
			s.closeLink(l)
		}
	}
}

// updateLinks follows a new partition map. It makes the links to the given peers permanent, and ends those to former
// addresses.
func (e *engine) updateLinks(neighbours map[ring.Replica]bool) {
	e.withCore(func(replica.Time, *replica.Core) {
		s := &e.links
		for r, l := range s.byPeer {
			if s.address(r) != l.address {
				s.closeLink(l)
			}
		}
		s.permanent = neighbours
		for r := range neighbours {
			s.ensureOpen(r)
		}
	})
}

// ensureLink opens the link to a node that has just connected, so that it is ready for the first answer.
func (e *engine) ensureLink(from ring.Replica) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.links.byPeer[from] == nil {
		e.links.ensureOpen(from)
	}
}

// closeLinks ends all links permanently, and waits for their goroutines.
func (e *engine) closeLinks() {
	e.withCore(func(replica.Time, *replica.Core) {
		e.links.closed = true
		for _, l := range e.links.byPeer {
			e.links.closeLink(l)
		}
	})
	e.links.goroutines.Wait()
}
