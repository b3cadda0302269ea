package replica

import (
	"math"
	"slices"
	"time"

	"github.com/kringdb/kring/node/txn"
	"github.com/kringdb/kring/ring"
)

// A link may be much slower than the disks. The caller therefore says how much a link takes (Room), and what is still
// on its way (Transit). Both only delay messages and timeouts, so no rule depends on this file.

const (
	// bulkBytes is the size from which an entry or a message is bulk data.
	bulkBytes = 8 << 10
	// longestQueue is how long progress on a link excuses missing answers. It covers a link that suddenly has a
	// fraction of its bandwidth, until the queue from before has drained. A peer that only trickles is silent then.
	longestQueue = 5 * time.Second
	// longestStall is how long progress in one direction excuses the other. Each has its own connection, and a full link
	// drops packets. With Config.SilentAfter, it covers three of TCP's timeouts in a row.
	longestStall = time.Second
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

// traffic is a kind of data in a frame. Each kind has its own room, so that none starves.
type traffic int

const (
	trafficSmall traffic = iota
	trafficSmallMessage
	trafficLarge
	trafficLargeMessage
	trafficJoiner
	trafficKinds
)

// rooms is what is left of a Room during Collect.
type rooms struct {
	*Room
	used [trafficKinds]int
}

func (r *rooms) left(kind traffic) int {
	switch {
	case r.Room == nil:
		return math.MaxInt
	case kind < trafficLarge:
		return r.Small - r.used[kind]
	}
	return r.Bulk - r.used[kind]
}

// has reports whether there is room, and otherwise notes that something waits for it.
func (r *rooms) has(kind traffic) bool {
	if r.left(kind) > 0 {
		return true
	}
	r.Full = true
	return false
}

func (r *rooms) use(kind traffic, bytes int) {
	r.used[kind] += bytes
	switch {
	case r.Room == nil:
	case kind < trafficLarge:
		r.UsedSmall += bytes
	default:
		r.UsedBulk += bytes
	}
}

// loadBytes returns how many bytes of entries are read from the disk for the next frame.
func (r *rooms) loadBytes(cfg *Config) int {
	if r.Room == nil {
		return cfg.MaxFrameBytes
	}
	return min(max(r.Bulk, bulkBytes), cfg.MaxFrameBytes)
}

func (r *rooms) isUnfinished(id ring.PartitionID) bool {
	return r.Room != nil && slices.ContainsFunc(r.Unfinished.Appends, func(a Append) bool { return a.Partition == id })
}

// lastSmall returns the last entry before the first large one, among those that fit into room. m.next is in memory.
func (m *member) lastSmall(p *partition, room int) uint64 {
	seq := m.next
	for ; seq <= p.last && room > 0; seq++ {
		size := len(p.tail.at(int(seq - p.tailBase - 1)).bytes)
		if size >= bulkBytes {
			break
		}
		room -= size
	}
	return seq - 1
}

// fit returns the kind of m's next entries, and how many of them the link takes. awaited says that commits wait for m.
func (r *rooms) fit(p *partition, m *member, awaited bool) (kind traffic, entries uint64) {
	switch {
	case r.Room == nil || m.next > p.last || m.inFlight || m.windowShut():
		return trafficSmall, everything
	case !awaited:
		kind = trafficJoiner
	case m.next <= p.tailBase || m.lastSmall(p, 1) < m.next:
		kind = trafficLarge
	}
	switch {
	case !r.has(kind):
		return kind, 0
	case kind == trafficSmall:
		return kind, m.lastSmall(p, r.left(kind)) + 1 - m.next
	}
	return kind, everything
}

func trafficOf(bytes int) traffic {
	if bytes >= bulkBytes {
		return trafficLargeMessage
	}
	return trafficSmallMessage
}

// behind reports whether m must follow one of the earlier messages, or only repeats it.
func behind(earlier []*txn.Message, m *txn.Message) (follows, repeats bool) {
	for _, e := range earlier {
		if e.Run == m.Run && e.From == m.From && e.To == m.To {
			follows, repeats = true, e.Kind == m.Kind && e.Outcome == m.Outcome && e.Seq == m.Seq
		}
	}
	return follows, repeats
}

// lastSign returns when q last answered, or when its answers were last known to be on their way.
func (q *peer) lastSign() Time {
	both := max(q.answered, q.transit.Moved)
	return min(max(both, min(q.transit.OneWay, both.add(longestStall))), q.answered.add(longestQueue))
}

// acksMayBeQueued reports whether the acks that q owes may wait on a link that makes progress. Its answers keep their
// order, so only the answer to a much later beacon shows that its disk is late.
func (q *peer) acksMayBeQueued(cfg *Config, now Time) bool {
	moves := max(q.transit.Moved, q.transit.OneWay) > q.lagsSince
	return moves && q.answeredUpTo < q.lagsSince.add(cfg.StuckAfter/2) && now < q.lagsSince.add(cfg.StuckAfter+longestQueue)
}

// inTransit reports whether the link explains why m's next ack is missing: the entry waits for room, or has not arrived
// yet, or all answers of the peer wait behind its own data.
func (m *member) inTransit(cfg *Config) bool {
	q := m.peer
	unsent := m.due && !m.inFlight && (m.probing || m.next == m.match+1)
	if q.transit.Oldest != 0 && (unsent || q.transit.Oldest <= m.progress) {
		return true
	}
	return q.lastSign()-q.answered > Time(cfg.ResendAfter)
}

// queueDelay returns the time for which m's next entry has waited for room.
func (m *member) queueDelay(p *partition, now Time) Time {
	if m.inSync && m.peer.transit.Oldest != 0 && p.tailBase < m.next && m.next <= p.last {
		if logged := p.tail.at(int(m.next - p.tailBase - 1)).loggedAt; logged != 0 {
			return now - logged
		}
	}
	return 0
}

// noteQueue raises the peer's queue to the time for which p has waited for its turn.
func (m *member) noteQueue(p *partition, now Time) {
	m.peer.queue = max(m.peer.queue, min(m.queueDelay(p, now), now-m.lastSent))
}

// fullLink returns a follower for whose link a large write would wait over half of the time that it has left, or nil.
// The write waits for its partition's turn and backlog, but not for the backlogs of other partitions.
func (p *partition) fullLink(ev *Propose, now Time) (q *peer, delay Time) {
	for i := range p.members {
		m := &p.members[i]
		delay := max(m.peer.queue, m.queueDelay(p, now))
		if m.inSync && delay > (ev.Deadline-now)/2 && ev.Entry.EncodedBytes() >= bulkBytes {
			return m.peer, delay
		}
	}
	return nil, 0
}

// Crossing reports whether messages to or from a partition's primary are delayed by a link that makes progress.
func (h transactionHost) Crossing(id ring.PartitionID) bool {
	q := h.c.peers[h.c.router.routes[id].primary]
	return q != nil && h.c.usable(q) && (q.transit.Receiving || q.transit.Oldest != 0 && q.transit.Oldest <= q.bulkMessageAt)
}
