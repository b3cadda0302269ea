package replica

import (
	"slices"

	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/ring"
)

// The messages of transactions travel in the frames of replication, so they share frames with each other and with entries.
// A message names a partition, and goes to the newest primary that this node knows. If that node does not answer, the message
// goes to another peer. A node that is not the primary forwards a message once. So a single cut link keeps no key locked.
// If there is no connection yet, the message waits for it (dial.go).
//
// Any message may be dropped. Package txn repeats what it needs.

// Limits of the messages that wait for one peer. Large messages leave room for those that release locks.
const (
	maxMessageBytes      = 64 << 20
	maxLargeMessageBytes = 48 << 20
	largeMessageBytes    = 1 << 10
)

// route is the primary of a partition in an epoch.
type route struct {
	epoch   ring.Epoch
	primary ring.Replica
}

// router carries the messages of one node's transactions.
type router struct {
	self        ring.Replica
	core        *Core                      // has the peers and the partitions
	routes      map[ring.PartitionID]route // covers all partitions
	localQueue  fifo[*txn.Message]         // messages for partitions of this node; empty between two steps
	relayCursor int                        // index in Core.peerList of the peer that nextRelay checked last
}

// updateRoute records the primary of a decided configuration.
func (r *router) updateRoute(config *ring.Partition) {
	if config.Epoch > r.routes[config.ID].epoch {
		r.routes[config.ID] = route{config.Epoch, config.Primary}
	}
}

// send queues a message for the primary of m.To.
func (r *router) send(m *txn.Message) {
	to := r.routes[m.To].primary
	if to == r.self {
		r.localQueue.push(m)
		return
	}
	if waits, alone := r.core.dial(to); waits != nil {
		r.enqueue(waits, m)
		if alone {
			return
		}
	}
	q := r.core.peers[to]
	if (q == nil || !r.core.isReachable(q)) && !m.Forwarded {
		if other := r.nextRelay(); other != nil {
			q = other
		}
	}
	if q != nil && q.connected {
		r.enqueue(q, m)
	}
}

// enqueue adds m to the messages that wait for q, unless they have reached their limit.
func (r *router) enqueue(q *peer, m *txn.Message) {
	bytes, limit := m.Bytes(), maxMessageBytes
	if bytes >= largeMessageBytes {
		limit = maxLargeMessageBytes
	}
	if q.messageBytes+bytes <= limit {
		q.messages.push(m)
		q.messageBytes += bytes
		r.core.wakePeer(q)
	}
}

// nextRelay returns the peers that answer, in turn, because some of them may not reach the primary either. It returns nil if
// none answers.
func (r *router) nextRelay() *peer {
	for range r.core.peerList {
		r.relayCursor = (r.relayCursor + 1) % len(r.core.peerList)
		if q := r.core.peerList[r.relayCursor]; r.core.isReachable(q) {
			return q
		}
	}
	return nil
}

// receive passes a message to its partition, or forwards it.
func (r *router) receive(m *txn.Message) {
	if p := r.core.partitions[m.To]; p != nil && p.txnTable != nil {
		p.txnTable.Receive(m)
		return
	}
	if !m.Forwarded && r.routes[m.To].primary != r.self {
		forwarded := *m
		forwarded.Forwarded = true
		r.send(&forwarded)
	}
}

// deliverLocal delivers the messages between partitions of this node.
func (r *router) deliverLocal() {
	for {
		m, ok := r.localQueue.peek()
		if !ok {
			return
		}
		r.localQueue.pop()
		r.receive(m)
	}
}

// collectMessages moves messages into f while there is room, and returns the room that is left. The last message may exceed
// it. Messages pass a large one that waits for the link, unless they are about the same share of a transaction.
func (q *peer) collectMessages(f *Frame, room int, link *frameBudget) int {
	var large []*txn.Message // large messages that have not left
	if link.Room != nil {
		large = slices.Clip(link.Unfinished.Messages)
	}
	var waiting []*txn.Message
	for m, ok := q.messages.peek(); ok && room > 0; m, ok = q.messages.peek() {
		bytes := m.Bytes()
		kind := messageTrafficClass(bytes)
		fits := link.hasRoom(kind)
		if kind == trafficLargeMessage || !fits {
			q.bulkMessageAt = f.SentAt
		}
		if kind == trafficSmallMessage && !fits {
			break
		}
		q.messages.pop()
		switch follows, repeats := followsOrRepeats(large, m); {
		case repeats:
			q.messageBytes -= bytes
		case follows || !fits:
			large, waiting = append(large, m), append(waiting, m)
		default:
			f.Messages, q.messageBytes, room = append(f.Messages, m), q.messageBytes-bytes, room-bytes
			link.consume(kind, bytes)
		}
	}
	q.messages.prepend(waiting)
	return room
}
