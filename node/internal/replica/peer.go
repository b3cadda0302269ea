package replica

import (
	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/ring"
)

// peer is what this node knows about the node of another replica.
type peer struct {
	replica            ring.Replica
	bootCount          uint64
	connected          bool        // frames can be sent to it
	lastAnsweredAt     Time        // when it last answered, or when the first connection after that answer came up
	connectGraceUsed   bool        // a connection since its last answer has set lastAnsweredAt; later ones do not
	silent             bool        // each tick updates it
	lagging            bool        // updated each tick: it has not acked everything that this disk has synced
	laggingSince       Time        // when it began to lag without a new ack; 0: it does not lag
	diskStuck          bool        // updated each tick: it has lagged for too long
	aheadDuringStallAt Time        // value of Core.syncProgressAt when this peer had synced more than this node, whose disk hangs
	retired            bool        // its data directory is refused permanently, so it has nothing to report
	handoverCount      int         // partitions handed to it by this node
	standing           ring.Member // see Standings
	sidelined          bool        // standing.Aside()
	leaving            bool        // its last beacon said so
	delays             peerDelays
	answerDelay        answerDelay
	transit            Transit
	// Updated each tick: the longest time for which a partition has waited for its turn on the link.
	queueDelay Time
	dialState  dialState

	nearSource    nearLeaseSource
	nearRequester nearLeaseRequester

	sendQueue         []*partition // this node is the primary and has something to send; member.sendScheduled is set
	sendQueueBuffer   []*partition // the other buffer of sendQueue
	ackQueue          []*partition // this node is a follower and has an ack to send; partition.ackPending is set
	pendingRejections []Ack        // answers to appends since the last Collect that this node could not take
	wakePending       bool         // already in Out.Wake since the last Collect

	messages      fifo[*txn.Message]
	messageBytes  int
	messagesFirst bool // the last frame had no room for messages
	bulkMessageAt Time // when a large message last left, or a message last waited for room

	nextBeaconAt      Time
	beaconDue         bool
	beaconNumber      uint64
	beacons           [outstandingBeacons]sentBeacon // index: number modulo outstandingBeacons
	ackedBeaconSentAt Time                           // when the newest beacon that has an answer was sent
	pendingBeaconAck  *BeaconAck

	logReader logReader // reads entries for members that are far behind
}

// outstandingBeacons is how many beacons are remembered until their answers arrive. An answer to an older one grants
// nothing.
const outstandingBeacons = 8

// sentBeacon is what the sender remembers of a beacon. The answer can extend only the leases of listed partitions (rule
// 15).
type sentBeacon struct {
	number  uint64
	sentAt  Time
	entries []BeaconEntry
}

func (c *Core) ensurePeer(r ring.Replica) *peer {
	q := c.peers[r]
	if q == nil {
		q = &peer{replica: r, nextBeaconAt: c.now, lastAnsweredAt: c.now}
		c.peers[r] = q
	}
	if !q.dialState.inPeerList {
		q.dialState = dialState{inPeerList: true, lastNeededAt: c.now}
		c.updatePeerStanding(q)
		c.peerList = append(c.peerList, q)
	}
	return q
}

// wakePeer tells the caller to call Collect for q.
func (c *Core) wakePeer(q *peer) {
	if !q.wakePending && q.connected {
		q.wakePending = true
		c.Out.Wake = append(c.Out.Wake, q.replica)
	}
}

// isReachable reports whether q is connected and has answered recently. Messages from q are not enough, because everything
// sent to q may be lost meanwhile.
func (c *Core) isReachable(q *peer) bool {
	return q.connected && !c.isSilent(q)
}

// peerUp starts a connection. Everything that was in flight before counts as lost.
func (c *Core) peerUp(ev *PeerUp) {
	q := c.ensurePeer(ev.Peer)
	q.connected, q.wakePending, q.dialState.dialing = true, false, false
	c.updatePeerBoot(q, ev.Boot)
	if !q.connectGraceUsed { // connections that break before any answer must not hide that q is silent
		q.lastAnsweredAt, q.connectGraceUsed = c.now, true
	}
	q.nextBeaconAt = c.now
	for _, p := range c.partitionList {
		if m := p.member(q); m != nil {
			c.rewindToLastAck(p, m)
			m.spentCredits = p.catchUpCredits()
			c.scheduleSend(p, m)
		}
		if p.role == roleFollower && p.primary == q {
			c.scheduleAck(p)
		}
	}
	c.beaconIfDue(q)
	c.wakePeer(q)
}

func (c *Core) peerDown(ev *PeerDown) {
	q := c.ensurePeer(ev.Peer)
	q.connected, q.messages, q.messageBytes = false, fifo[*txn.Message]{}, 0
	q.transit = Transit{}
}

// rewindToLastAck goes back to m's last ack and asks again how far its log agrees. If m has acked nothing, the search begins at
// the start of the epoch, because m nearly always holds everything before it. If the commit point is higher, the search
// begins there, because later entries are never trimmed.
func (c *Core) rewindToLastAck(p *partition, m *member) {
	m.next = m.match + 1
	if m.match == 0 {
		m.next = min(max(p.openSeq, p.committed+1), p.lastSeq+1) // during a jump, openSeq is still beyond the log
	}
	m.probing, m.inFlight, m.needsSnapshot, m.unackedBytes = true, false, false, 0
	m.epochAcked, m.barrierSent = false, m.barrierAcked
}

// member returns what the primary knows about q. It returns nil if q is not in the configuration, or if this node is
// not p's primary.
func (p *partition) member(q *peer) *member {
	for i := range p.members {
		if p.members[i].peer == q {
			return &p.members[i]
		}
	}
	return nil
}

// scheduleSend marks that m must get a message about p.
func (c *Core) scheduleSend(p *partition, m *member) {
	if !m.sendScheduled {
		m.sendScheduled = true
		m.peer.sendQueue = append(m.peer.sendQueue, p)
	}
	c.wakePeer(m.peer)
}

func (c *Core) scheduleSendToAll(p *partition) {
	for i := range p.members {
		c.scheduleSend(p, &p.members[i])
	}
}

// scheduleAck marks that p's primary must get an ack.
func (c *Core) scheduleAck(p *partition) {
	if !p.ackPending {
		p.ackPending = true
		p.primary.ackQueue = append(p.primary.ackQueue, p)
	}
	c.wakePeer(p.primary)
}

// updatePeerBoot stores the number of q's start and reports whether it is new. After a restart, earlier acks of an in-sync
// member no longer count, because its directory may have been replaced by an older copy (rule 27).
func (c *Core) updatePeerBoot(q *peer, boot uint64) bool {
	if boot <= q.bootCount {
		return false
	}
	again := q.bootCount != 0
	q.bootCount = boot
	q.delays = peerDelays{} // the time for which it was down is no delay
	for _, p := range c.partitionList {
		if m := p.member(q); m != nil && m.inSync && again {
			m.match = 0
		}
	}
	return true
}

// receiveFrame processes a frame part by part.
func (c *Core) receiveFrame(ev *Received) {
	q := c.ensurePeer(ev.From)
	if ev.Boot < q.bootCount {
		return // sent before its restart
	}
	if c.updatePeerBoot(q, ev.Boot) {
		q.pendingBeaconAck = nil
		for _, p := range c.partitionList {
			if m := p.member(q); m != nil {
				c.rewindToLastAck(p, m)
				m.spentCredits = p.catchUpCredits()
				c.scheduleSend(p, m)
			}
		}
	}
	f := ev.Frame
	if len(f.Acks) > 0 || f.BeaconAck != nil {
		q.lastAnsweredAt, q.connectGraceUsed = c.now, false
	}
	for i := range f.Decided {
		c.receiveDecidedConfig(&f.Decided[i])
	}
	for i := range f.Appends {
		c.receiveAppend(q, f.SentAt, &f.Appends[i])
	}
	for i := range f.Acks {
		c.receiveAck(q, &f.Acks[i])
	}
	if f.Beacon != nil {
		c.receiveBeacon(q, f.Beacon)
	}
	if f.BeaconAck != nil {
		c.receiveBeaconAck(q, f.BeaconAck)
	}
	if f.NearRequest != nil {
		c.receiveNearRequest(q, f.SentAt, f.NearRequest)
	}
	if f.NearGrant != nil {
		c.receiveNearGrant(q, f.NearGrant)
	}
	for _, m := range f.Messages {
		c.router.receive(m)
	}
}

// detectSilence activates the partitions that q holds up, when q becomes silent.
func (c *Core) detectSilence(q *peer) {
	silent := c.isSilent(q)
	if silent && !q.silent {
		c.activateSharedPartitions(q)
	}
	q.silent = silent
}
