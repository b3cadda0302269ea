package replica

import (
	"github.com/kringdb/kring/node/txn"
	"github.com/kringdb/kring/ring"
)

// peer is what this node knows about the node of another replica.
type peer struct {
	replica   ring.Replica
	boot      uint64
	connected bool        // frames can be sent to it
	answered  Time        // when it last answered, or when the first connection after that answer came up
	credited  bool        // a connection since its last answer has set answered; later ones do not
	silent    bool        // as of the last tick
	lags      bool        // as of the last tick: it has not acked everything that this disk has synced
	lagsSince Time        // since when it has lagged without a new ack; 0: it does not lag
	stuck     bool        // as of the last tick: it has lagged for too long
	proven    Time        // value of Core.moved when this peer had synced more than this node, whose disk hangs
	retired   bool        // its data directory is refused permanently, so it has nothing to report
	given     int         // partitions handed to it by this node
	standing  ring.Member // see Standings
	sidelined bool        // standing.Aside()
	leaving   bool        // by its last beacon
	delays    peerDelays
	transit   Transit
	queue     Time // as of the last tick: the longest time for which a partition has waited for its turn on the link
	demand    demand

	nearSource nearSource
	nearAsker  nearAsker

	due      []*partition // this node is the primary and has something to send; member.due is set
	spare    []*partition // the other buffer of due
	acks     []*partition // this node is a follower and has an ack to send; partition.ackPending is set
	refusals []Ack        // answers to appends since the last Collect that this node could not take
	wake     bool         // already in Out.Wake since the last Collect

	messages      fifo[*txn.Message]
	messageBytes  int
	messagesFirst bool // the last frame had no room for messages
	bulkMessageAt Time // when a large message last left, or a message last waited for room

	nextBeacon   Time
	beaconDue    bool
	beaconNumber uint64
	beacons      [outstandingBeacons]sentBeacon // index: number modulo outstandingBeacons
	answeredUpTo Time                           // when the newest beacon that has an answer was sent
	reply        *BeaconAck

	log logReader // for members that are far behind
}

// outstandingBeacons is how many beacons are remembered until their answers arrive. An answer to an older one grants
// nothing.
const outstandingBeacons = 8

// sentBeacon is what the sender remembers of a beacon. The answer can extend only the leases of listed partitions (rule
// 15).
type sentBeacon struct {
	number uint64
	sentAt Time
	listed []BeaconEntry
}

func (c *Core) peer(r ring.Replica) *peer {
	q := c.peers[r]
	if q == nil {
		q = &peer{replica: r, nextBeacon: c.now, answered: c.now}
		c.peers[r] = q
	}
	if !q.demand.listed {
		q.demand = demand{listed: true, needed: c.now}
		c.advise(q)
		c.order = append(c.order, q)
	}
	return q
}

// wakePeer tells the caller to call Collect for q.
func (c *Core) wakePeer(q *peer) {
	if !q.wake && q.connected {
		q.wake = true
		c.Out.Wake = append(c.Out.Wake, q.replica)
	}
}

// usable reports whether q is connected and has answered recently. Messages from q are not enough, because everything
// sent to q may be lost meanwhile.
func (c *Core) usable(q *peer) bool {
	return q.connected && !c.silent(q)
}

// peerUp starts a connection. Everything that was in flight before counts as lost.
func (c *Core) peerUp(ev *PeerUp) {
	q := c.peer(ev.Peer)
	q.connected, q.wake, q.demand.dialing = true, false, false
	c.bootOf(q, ev.Boot)
	if !q.credited { // connections that break before any answer must not hide that q is silent
		q.answered, q.credited = c.now, true
	}
	q.nextBeacon = c.now
	for _, p := range c.all {
		if m := p.member(q); m != nil {
			c.rewind(p, m)
			m.spent = p.earned()
			c.sendDue(p, m)
		}
		if p.role == roleFollower && p.primary == q {
			c.ackDue(p)
		}
	}
	c.beaconIfDue(q)
	c.wakePeer(q)
}

func (c *Core) peerDown(ev *PeerDown) {
	q := c.peer(ev.Peer)
	q.connected, q.messages, q.messageBytes = false, fifo[*txn.Message]{}, 0
	q.transit = Transit{}
}

// rewind goes back to m's last ack and asks again how far its log agrees. If m has acked nothing, the search begins at
// the start of the epoch, because m nearly always holds everything before it. If the commit point is higher, the search
// begins there, because later entries are never trimmed.
func (c *Core) rewind(p *partition, m *member) {
	m.next = m.match + 1
	if m.match == 0 {
		m.next = min(max(p.openSeq, p.committed+1), p.last+1) // during a jump, openSeq is still beyond the log
	}
	m.probing, m.inFlight, m.needsSnapshot, m.ahead = true, false, false, 0
	m.knows, m.barrierSent = false, m.barrier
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

// sendDue marks that m must get a message about p.
func (c *Core) sendDue(p *partition, m *member) {
	if !m.due {
		m.due = true
		m.peer.due = append(m.peer.due, p)
	}
	c.wakePeer(m.peer)
}

func (c *Core) sendDueAll(p *partition) {
	for i := range p.members {
		c.sendDue(p, &p.members[i])
	}
}

// ackDue marks that p's primary must get an ack.
func (c *Core) ackDue(p *partition) {
	if !p.ackPending {
		p.ackPending = true
		p.primary.acks = append(p.primary.acks, p)
	}
	c.wakePeer(p.primary)
}

// bootOf stores the number of q's start and reports whether it is new. After a restart, earlier acks of an in-sync
// member no longer count, because its directory may have been replaced by an older copy (rule 27).
func (c *Core) bootOf(q *peer, boot uint64) bool {
	if boot <= q.boot {
		return false
	}
	again := q.boot != 0
	q.boot = boot
	q.delays = peerDelays{} // the time for which it was down is no delay
	for _, p := range c.all {
		if m := p.member(q); m != nil && m.inSync && again {
			m.match = 0
		}
	}
	return true
}

// received processes a frame part by part.
func (c *Core) received(ev *Received) {
	q := c.peer(ev.From)
	if ev.Boot < q.boot {
		return // sent before its restart
	}
	if c.bootOf(q, ev.Boot) {
		q.reply = nil
		for _, p := range c.all {
			if m := p.member(q); m != nil {
				c.rewind(p, m)
				m.spent = p.earned()
				c.sendDue(p, m)
			}
		}
	}
	f := ev.Frame
	if len(f.Acks) > 0 || f.BeaconAck != nil {
		q.answered, q.credited = c.now, false
	}
	for i := range f.Decided {
		c.toldOf(&f.Decided[i])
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

// noticeSilence activates the partitions that q holds up, when q becomes silent.
func (c *Core) noticeSilence(q *peer) {
	silent := c.silent(q)
	if silent && !q.silent {
		c.activateShared(q)
	}
	q.silent = silent
}
