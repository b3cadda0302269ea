package replica

import (
	"math"
	"slices"
	"time"

	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/ring"
)

// A link may be much slower than the disks. The caller therefore says how much a link takes (Room), and what is still
// on its way (Transit). Both only delay messages and timeouts, so no rule depends on this file.

const (
	// bulkThresholdBytes is the size from which an entry or a message is bulk data.
	bulkThresholdBytes = 8 << 10
	// maxLinkQueueDelay is how long progress on a link excuses missing answers. It covers a link that suddenly has a
	// fraction of its bandwidth, until the queue from before has drained. A peer that only trickles is silent then.
	maxLinkQueueDelay = 5 * time.Second
	// maxOneWayStall is how long progress in one direction excuses the other. Each has its own connection, and a full link
	// drops packets. With Config.SilentAfter, it covers three of TCP's timeouts in a row.
	maxOneWayStall = time.Second
)

// Room limits the entries and messages of one frame. The last one of each kind may exceed it.
type Room struct {
	Small int // bytes of small entries for which writes wait, and of small messages
	Bulk  int // bytes of the others
	// Unfinished has the appends and messages that the caller is still sending in pieces. Their partitions get nothing
	// more, so that each keeps its order.
	Unfinished Frame

	// Collect sets how many bytes of each kind it has used, and whether more waits for room.
	UsedSmall, UsedBulk int
	Full                bool
}

// Transit describes the link to a peer. The caller sends it before each Tick.
type Transit struct {
	Peer      ring.Replica
	Oldest    Time // SentAt of the oldest frame that is still on its way; 0: none
	Moved     Time // when data last arrived in both directions
	OneWay    Time // when data last arrived in either direction; 0: the link has carried no bulk data lately
	Receiving bool // a large frame of the peer is arriving
}

func (*Transit) event() {}

// trafficClass is a kind of data in a frame. Each kind has its own room, so that none starves.
type trafficClass int

const (
	trafficSmall trafficClass = iota
	trafficSmallMessage
	trafficLarge
	trafficLargeMessage
	trafficJoiner
	numTrafficClasses
)

// frameBudget is what is left of a Room during Collect.
type frameBudget struct {
	*Room
	usedBytes [numTrafficClasses]int
}

func (b *frameBudget) remaining(kind trafficClass) int {
	switch {
	case b.Room == nil:
		return math.MaxInt
	case kind < trafficLarge:
		return b.Small - b.usedBytes[kind]
	}
	return b.Bulk - b.usedBytes[kind]
}

// hasRoom reports whether there is room, and otherwise records that something waits for it.
func (b *frameBudget) hasRoom(kind trafficClass) bool {
	if b.remaining(kind) > 0 {
		return true
	}
	b.Full = true
	return false
}

func (b *frameBudget) consume(kind trafficClass, bytes int) {
	b.usedBytes[kind] += bytes
	switch {
	case b.Room == nil:
	case kind < trafficLarge:
		b.UsedSmall += bytes
	default:
		b.UsedBulk += bytes
	}
}

// loadBytes returns how many bytes of entries are read from the disk for the next frame.
func (b *frameBudget) loadBytes(cfg *Config) int {
	if b.Room == nil {
		return cfg.MaxFrameBytes
	}
	return min(max(b.Bulk, bulkThresholdBytes), cfg.MaxFrameBytes)
}

func (b *frameBudget) hasPartialAppend(id ring.PartitionID) bool {
	return b.Room != nil && slices.ContainsFunc(b.Unfinished.Appends, func(a Append) bool { return a.Partition == id })
}

// lastSmallEntrySeq returns the last entry before the first large one, among those that fit into room. m.next is in memory.
func (m *member) lastSmallEntrySeq(p *partition, room int) uint64 {
	seq := m.next
	for ; seq <= p.lastSeq && room > 0; seq++ {
		size := len(p.tail.at(int(seq - p.tailBase - 1)).bytes)
		if size >= bulkThresholdBytes {
			break
		}
		room -= size
	}
	return seq - 1
}

// fittingEntries returns the kind of m's next entries, and how many of them the link takes. awaited says that commits wait for m.
func (b *frameBudget) fittingEntries(p *partition, m *member, awaited bool) (kind trafficClass, entries uint64) {
	switch {
	case b.Room == nil || m.next > p.lastSeq || m.inFlight || m.isWindowFull():
		return trafficSmall, unlimitedEntries
	case !awaited:
		kind = trafficJoiner
	case m.next <= p.tailBase || m.lastSmallEntrySeq(p, 1) < m.next:
		kind = trafficLarge
	}
	switch {
	case !b.hasRoom(kind):
		return kind, 0
	case kind == trafficSmall:
		return kind, m.lastSmallEntrySeq(p, b.remaining(kind)) + 1 - m.next
	}
	return kind, unlimitedEntries
}

func messageTrafficClass(bytes int) trafficClass {
	if bytes >= bulkThresholdBytes {
		return trafficLargeMessage
	}
	return trafficSmallMessage
}

// followsOrRepeats reports whether m must follow one of the earlier messages, or only repeats it.
func followsOrRepeats(earlier []*txn.Message, m *txn.Message) (follows, repeats bool) {
	for _, e := range earlier {
		if e.Run == m.Run && e.From == m.From && e.To == m.To {
			follows, repeats = true, e.Kind == m.Kind && e.Outcome == m.Outcome && e.Seq == m.Seq
		}
	}
	return follows, repeats
}

// lastAliveAt returns when q last answered, or when its answers were last known to be on their way.
func (q *peer) lastAliveAt() Time {
	both := max(q.lastAnsweredAt, q.transit.Moved)
	return min(max(both, min(q.transit.OneWay, both.add(maxOneWayStall))), q.lastAnsweredAt.add(maxLinkQueueDelay))
}

// acksMayBeQueued reports whether the acks that q owes may wait on a link that makes progress. Its answers keep their
// order, so only the answer to a much later beacon shows that its disk is late.
func (q *peer) acksMayBeQueued(cfg *Config, now Time) bool {
	moves := max(q.transit.Moved, q.transit.OneWay) > q.laggingSince
	return moves && q.ackedBeaconSentAt < q.laggingSince.add(cfg.StuckAfter/2) && now < q.laggingSince.add(cfg.StuckAfter+maxLinkQueueDelay)
}

// inTransit reports whether the link explains why m's next ack is missing: the entry waits for room, or has not arrived
// yet, or all answers of the peer wait behind its own data.
func (m *member) inTransit(cfg *Config) bool {
	q := m.peer
	unsent := m.sendScheduled && !m.inFlight && (m.probing || m.next == m.match+1)
	if q.transit.Oldest != 0 && (unsent || q.transit.Oldest <= m.lastProgressAt) {
		return true
	}
	return q.lastAliveAt()-q.lastAnsweredAt > Time(cfg.ResendAfter)
}

// queueDelay returns the time for which m's next entry has waited for room.
func (m *member) queueDelay(p *partition, now Time) Time {
	if m.inSync && m.peer.transit.Oldest != 0 && p.tailBase < m.next && m.next <= p.lastSeq {
		if logged := p.tail.at(int(m.next - p.tailBase - 1)).loggedAt; logged != 0 {
			return now - logged
		}
	}
	return 0
}

// recordQueueDelay raises the peer's queueDelay to the time for which p has waited for its turn.
func (m *member) recordQueueDelay(p *partition, now Time) {
	m.peer.queueDelay = max(m.peer.queueDelay, min(m.queueDelay(p, now), now-m.lastSentAt))
}

// congestedPeer returns a follower for whose link a large write would wait over half of the time that it has left, or nil.
// The write waits for its partition's turn and backlog, but not for the backlogs of other partitions.
func (p *partition) congestedPeer(ev *Propose, now Time) (q *peer, delay Time) {
	for i := range p.members {
		m := &p.members[i]
		delay := max(m.peer.queueDelay, m.queueDelay(p, now))
		if m.inSync && delay > (ev.Deadline-now)/2 && ev.Entry.EncodedBytes() >= bulkThresholdBytes {
			return m.peer, delay
		}
	}
	return nil, 0
}

// Crossing reports whether messages to or from a partition's primary are delayed by a link that makes progress.
func (h transactionHost) Crossing(id ring.PartitionID) bool {
	q := h.c.peers[h.c.router.routes[id].primary]
	return q != nil && h.c.isReachable(q) && (q.transit.Receiving || q.transit.Oldest != 0 && q.transit.Oldest <= q.bulkMessageAt)
}
