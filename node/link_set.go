package node

import (
	"context"
	"sync"
	"time"

	"github.com/kringdb/kring/node/replica"
	"github.com/kringdb/kring/ring"
)

// linkIdle is how long a link to another node than a neighbour lasts without use. Its beacons cost about as much in that time as
// a new connection with TLS.
const linkIdle = 10 * time.Second

// linkSet has the links of a node. The links to its neighbours are permanent. Others open when either side needs them, and end when
// they are idle. engine.mu must be held for all methods.
type linkSet struct {
	node      *Node
	all       map[ring.Replica]*link
	permanent map[ring.Replica]bool
	closed    bool // the node stops
	running   sync.WaitGroup
}

// needsLink reports whether a frame keeps the links between two nodes open. Empty beacons and their answers do not, because every
// link carries them. A node whose partition map is behind thus answers a primary that it does not know as a neighbour yet.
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

// use opens the link to a member, or keeps it open.
func (s *linkSet) use(r ring.Replica) {
	now := s.node.engine.now()
	if l := s.all[r]; l != nil {
		l.used = now
		return
	}
	address := s.address(r)
	if s.closed || address == "" {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	l := &link{node: s.node, peer: r, address: address, due: make(chan struct{}, 1), cancel: cancel, heard: now, used: now}
	s.all[r] = l
	s.running.Go(func() { l.run(ctx) })
}

// end ends a link. The protocol learns that at once, so a new link can follow before the goroutine has returned.
func (s *linkSet) end(l *link) {
	l.ended = true
	l.cancel()
	delete(s.all, l.peer)
	e := s.node.engine
	e.core.Step(e.now(), &replica.PeerDown{Peer: l.peer})
}

// endIdle ends the links that are neither permanent nor in use.
func (s *linkSet) endIdle(now replica.Time) {
	for r, l := range s.all {
		if s.permanent[r] {
			l.used = now // the other node may get the next partition map later
		} else if now-l.used > replica.Time(linkIdle) {
			s.end(l)
		}
	}
}

// keepLinks follows a new partition map. It makes the links to the neighbours permanent, and ends those to former addresses.
func (e *engine) keepLinks(neighbours map[ring.Replica]bool) {
	e.do(func(replica.Time, *replica.Core) {
		s := &e.links
		for r, l := range s.all {
			if s.address(r) != l.address {
				s.end(l)
			}
		}
		s.permanent = neighbours
		for r := range neighbours {
			s.use(r)
		}
	})
}

// expect opens the link to a node that has just connected, so that it is ready for the first answer.
func (e *engine) expect(from ring.Replica) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.links.all[from] == nil {
		e.links.use(from)
	}
}

// closeLinks ends all links permanently, and waits for their goroutines.
func (e *engine) closeLinks() {
	e.do(func(replica.Time, *replica.Core) {
		e.links.closed = true
		for _, l := range e.links.all {
			e.links.end(l)
		}
	})
	e.links.running.Wait()
}
