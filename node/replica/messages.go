package replica

import (
	"github.com/kringdb/kring/node/txn"
	"github.com/kringdb/kring/ring"
)

// The messages of transactions travel in the frames of replication, so they share frames with each other and with entries.
// A message names a partition, and goes to the newest primary that this node knows. If that node does not answer, the message
// goes to another peer. A node that is not the primary forwards a message once. So a single cut link keeps no key locked.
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

// learnRoute notes the primary of a decided configuration.
func (c *Core) learnRoute(config *ring.Partition) {
	if config.Epoch > c.routes[config.ID].epoch {
		c.routes[config.ID] = route{config.Epoch, config.Primary}
	}
}

// send queues a message for the primary of m.To.
func (c *Core) send(m *txn.Message) {
	to := c.routes[m.To].primary
	if to == c.cfg.Self {
		c.local.push(m)
		return
	}
	q := c.peers[to]
	if (q == nil || !c.usable(q)) && !m.Forwarded {
		if other := c.nextRelay(); other != nil {
			q = other
		}
	}
	if q == nil || !q.connected {
		return
	}
	bytes, limit := m.Bytes(), maxMessageBytes
	if bytes >= largeMessageBytes {
		limit = maxLargeMessageBytes
	}
	if q.messageBytes+bytes <= limit {
		q.messages.push(m)
		q.messageBytes += bytes
		c.wakePeer(q)
	}
}

// nextRelay returns the peers that answer, in turn, because some of them may not reach the primary either. It returns nil if
// none answers.
func (c *Core) nextRelay() *peer {
	for range c.order {
		c.relay = (c.relay + 1) % len(c.order)
		if q := c.order[c.relay]; c.usable(q) {
			return q
		}
	}
	return nil
}

// receiveMessage passes a message to its partition, or forwards it.
func (c *Core) receiveMessage(m *txn.Message) {
	if p := c.partitions[m.To]; p != nil && p.table != nil {
		p.table.Receive(m)
		return
	}
	if !m.Forwarded && c.routes[m.To].primary != c.cfg.Self {
		forwarded := *m
		forwarded.Forwarded = true
		c.send(&forwarded)
	}
}

// deliverLocal delivers the messages between partitions of this node.
func (c *Core) deliverLocal() {
	for {
		m, ok := c.local.peek()
		if !ok {
			return
		}
		c.local.pop()
		c.receiveMessage(m)
	}
}

// collectMessages moves messages into f while there is room, and returns the room that is left. The last message may exceed
// it.
func (q *peer) collectMessages(f *Frame, room int) int {
	for room > 0 {
		m, ok := q.messages.peek()
		if !ok {
			break
		}
		q.messages.pop()
		bytes := m.Bytes()
		f.Messages, q.messageBytes, room = append(f.Messages, m), q.messageBytes-bytes, room-bytes
	}
	return room
}
