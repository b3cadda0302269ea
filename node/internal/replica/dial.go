package replica

import (
	"slices"
	"time"

	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/ring"
)

// Any two primaries may share a transaction, but most pairs of a large cluster share no partition. With Config.DialsOnDemand,
// the caller connects to such a peer only when a message needs it. No rule depends on this file: messages may get lost, arrive
// late or arrive twice.

const (
	// For relayFallbackDelay after the first message, messages only wait for the connection. Later ones also go through a relay, because
	// the link may be cut. That includes the first repetition of a message, which package txn sends after 200 ms.
	relayFallbackDelay = 150 * time.Millisecond
	// After dialTimeout, no message waits for the connection any longer.
	dialTimeout = 2 * time.Second
	// peerIdleTimeout is how long ticks still check a peer that has no connection and shares no partition.
	peerIdleTimeout = 5 * time.Second
)

// dialState says whether this node needs a peer.
type dialState struct {
	inPeerList    bool // the peer is in Core.peerList
	lastNeededAt  Time // when it last had a connection or a message, or was found to share a partition
	dialing       bool // a message has needed a connection, and none has come up since
	dialStartedAt Time // when dialing was set
}

// dial asks for a connection to a replica that has none. It returns the peer if a message should wait for that connection.
// alone means that the message needs no relay.
func (c *Core) dial(to ring.Replica) (waits *peer, alone bool) {
	if !c.cfg.DialsOnDemand || to.IsZero() {
		return nil, false
	}
	q := c.ensurePeer(to)
	if q.connected {
		return nil, false
	}
	c.Out.Dials = append(c.Out.Dials, to)
	d := &q.dialState
	d.lastNeededAt = c.now
	if !d.dialing {
		d.dialing, d.dialStartedAt = true, c.now
	}
	if c.now-d.dialStartedAt >= Time(dialTimeout) {
		return nil, false
	}
	return q, c.now-d.dialStartedAt < Time(relayFallbackDelay)
}

// dropIdlePeers drops the messages that have waited too long for a connection, and removes idle peers from c.peerList.
// They stay in c.peers, so that the numbers of their starts and beacons never go back.
func (c *Core) dropIdlePeers() {
	if !c.cfg.DialsOnDemand {
		return
	}
	c.peerList = slices.DeleteFunc(c.peerList, func(q *peer) bool {
		d := &q.dialState
		if d.dialing && c.now-d.dialStartedAt >= Time(dialTimeout) {
			q.messages, q.messageBytes = fifo[*txn.Message]{}, 0
		}
		if q.connected || c.now-d.lastNeededAt >= Time(peerIdleTimeout) && c.sharesPartitionWith(q) {
			d.lastNeededAt = c.now
		}
		if c.now-d.lastNeededAt < Time(peerIdleTimeout) {
			return false
		}
		d.inPeerList, q.connectGraceUsed = false, false // its next connection gets time to answer
		return true
	})
}
