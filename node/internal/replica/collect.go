package replica

import (
	"errors"
	"math"

	"github.com/kringdb/kring/ring"
)

// Collect fills f with what is due to a peer, with about Config.MaxFrameBytes of entries and messages at most. It reports whether
// more is left, apart from what f.Pace and f.Room hold back. Call it when a frame can go out at once, because f.SentAt becomes
// the current time. If nothing is due, f stays empty. Collect may add to Output.Loads.
func (c *Core) Collect(now Time, to ring.Replica, f *Frame) (more bool, err error) {
	if now > c.now {
		c.now = now
	}
	q := c.ensurePeer(to)
	q.wakePending = false
	f.SentAt = c.now
	c.collectAcks(q, f)
	f.BeaconAck, q.pendingBeaconAck = q.pendingBeaconAck, nil
	if q.beaconDue {
		f.Beacon = c.makeBeacon(q)
	}
	f.NearRequest, f.NearGrant = q.collectNearRequest(), c.collectNearGrant(q)
	due := q.sendQueue
	q.sendQueue = q.sendQueueBuffer[:0]
	room, held := c.cfg.MaxFrameBytes, 0
	link := frameBudget{Room: f.Room}
	if q.messagesFirst {
		room = q.collectMessages(f, room, &link)
	}
	served := due[:0] // they have more to send, and go to the back of the queue, so that partitions take turns
	for i, p := range due {
		if room <= 0 {
			q.sendQueue = append(q.sendQueue, due[i:]...)
			break
		}
		m := p.member(q)
		if m == nil || !m.sendScheduled {
			continue
		}
		m.sendScheduled = false
		if !c.isPromiseDurable(p) || c.needsSeqJump(p) {
			// m waits until the promise is durable (rule 6), or until the jump; handleSynced or maybeJumpAsPrimary
			// marks it as due again.
			continue
		}
		allowance, paced := c.sendAllowance(p, m, f.Pace)
		kind, fitting := link.fittingEntries(p, m, m.inSync || c.commitsAwaitJoiner(m))
		allowance = min(allowance, fitting)
		waits := allowance == 0 && m.epochAcked || link.hasPartialAppend(p.id)
		if waits || !m.prefersSnapshot(p, f) && !q.hasEntriesLoaded(&c.loader, p, m, allowance) {
			m.sendScheduled = true
			q.sendQueue = append(q.sendQueue, p)
			held++
			continue
		}
		before := m.next
		used, err := c.collectAppend(p, m, f, min(room, link.remaining(kind)), allowance)
		if err != nil {
			m.sendScheduled = true
			q.sendQueue = append(append(q.sendQueue, due[i:]...), served...)
			clear(due)
			q.sendQueueBuffer = due[:0]
			return false, err
		}
		room -= used
		link.consume(kind, used)
		if paced {
			f.Pace.Sent(p.id, used)
		}
		m.spendCredits(p, m.next-before)
		if m.next <= p.lastSeq && !m.inFlight && !m.isWindowFull() {
			m.sendScheduled = true // did not fit
			served = append(served, p)
		}
	}
	q.sendQueue = append(q.sendQueue, served...)
	clear(due)
	q.sendQueueBuffer = due[:0]
	roomLeft := min(room, link.remaining(trafficJoiner), link.remaining(trafficLarge)) > 0
	q.logReader.afterFrame(&c.loader, roomLeft, link.loadBytes(&c.cfg), func() { c.wakePeer(q) })
	room = q.collectMessages(f, room, &link)
	q.messagesFirst = q.messages.len() > 0 && len(f.Messages) == 0
	return len(q.sendQueue) > held || q.messages.len() > 0 && room <= 0, nil
}

const unlimitedEntries = math.MaxUint64

// catchUpFactor is how many entries a joiner may get for each appended one, whatever its pace allows. So it gains on the writes at least
// as fast as it fell behind.
const catchUpFactor = 2

// catchUpCredits returns a count of the entries that joiners may get regardless of their pace. Only its growth matters (member.spentCredits).
func (p *partition) catchUpCredits() uint64 { return catchUpFactor * p.lastSeq }

// spendCredits counts entries that were sent to m. Only a joiner that is catching up from the log saves what it has earned.
func (m *member) spendCredits(p *partition, entries uint64) {
	m.spentCredits = min(m.spentCredits+entries, p.catchUpCredits())
	if m.next > p.lastSeq || m.needsSnapshot {
		m.spentCredits = p.catchUpCredits()
	}
}

// sendAllowance returns how many entries may go to m now. A joiner for which no commit waits gets what it has earned, unless its pace allows
// more. If the result is 0, m gets at most a message without entries, which tells it the epoch.
func (c *Core) sendAllowance(p *partition, m *member, pace Pace) (entries uint64, paced bool) {
	switch {
	case pace == nil || m.inSync || m.next > p.lastSeq || m.inFlight || m.isWindowFull() || c.commitsAwaitJoiner(m):
		return unlimitedEntries, false
	case pace.MaySend(p.id):
		return unlimitedEntries, true
	}
	return p.catchUpCredits() - min(m.spentCredits, p.catchUpCredits()), false
}

func (c *Core) collectAcks(q *peer, f *Frame) {
	f.Acks = append(f.Acks, q.pendingRejections...)
	q.pendingRejections = q.pendingRejections[:0]
	for _, p := range q.ackQueue {
		if p.primary != q || !p.ackPending {
			continue
		}
		p.ackPending = false
		if p.mustForwardConfig {
			p.mustForwardConfig = false
			f.Decided = append(f.Decided, p.config.Clone())
		}
		if p.role == roleFollower && c.isPromiseDurable(p) && !c.isLeavingJoiner(p) && !p.hasPendingSeqJump() {
			f.Acks = append(f.Acks, c.ackOf(p))
		}
	}
	clear(q.ackQueue)
	q.ackQueue = q.ackQueue[:0]
}

// lastAllowedSeq returns the last entry that may go to m now.
func (m *member) lastAllowedSeq(p *partition, allowance uint64) uint64 {
	if allowance < p.lastSeq-min(m.next-1, p.lastSeq) {
		return m.next - 1 + allowance
	}
	return p.lastSeq
}

// hasEntriesLoaded reports whether the next message to m needs no read from the disk.
func (q *peer) hasEntriesLoaded(l *loader, p *partition, m *member, allowance uint64) bool {
	to := min(m.lastAllowedSeq(p, allowance), p.tailBase)
	return m.next > to || m.inFlight || m.isWindowFull() || q.logReader.ensureLoaded(l, p, m.next, to)
}

// collectAppend puts everything that m was not sent yet into one message. While it is not known how far m's log agrees,
// m gets one message at a time.
func (c *Core) collectAppend(p *partition, m *member, f *Frame, room int, allowance uint64) (used int, err error) {
	if m.inFlight || m.isWindowFull() {
		return 0, nil
	}
	m.needsSnapshot = false
	a := Append{
		Partition: p.id,
		Epoch:     p.config.Epoch,
		PrevSeq:   m.next - 1,
		PrevEpoch: p.epochAt(m.next - 1),
		Committed: p.committed,
		Barrier:   p.barrier,
		AskEnd:    p.awaitingLogEnds,
		Open:      p.role == rolePrimary,
		Visible:   c.visibleSeqFor(p, m.peer),
	}
	p.barrierUnsent, m.barrierSent = false, p.barrier
	if !m.epochAcked {
		config := p.config
		a.Configuration = &config
	}
	if m.preJumpTail != nil {
		m.inFlight, m.lastProgressAt = true, c.now
		f.Appends = append(f.Appends, m.preJumpTail.fill(a))
		return m.preJumpTail.bytes, nil
	}
	if m.prefersSnapshot(p, f) {
		m.needsSnapshot, a.FetchSnapshot = true, true
	} else if used, err = c.fillEntries(p, m, &a, m.lastAllowedSeq(p, allowance), room); err != nil {
		return 0, err
	}
	m.next += uint64(len(a.Entries))
	m.unackedBytes += used
	m.lastSentAt = c.now
	m.inFlight = m.probing || m.needsSnapshot
	if m.probing || m.match+1 == m.next-uint64(len(a.Entries)) {
		m.lastProgressAt = c.now // no older entry is unacked, so the wait for an ack starts here
	}
	f.Appends = append(f.Appends, a)
	return used, nil
}

// minEntriesForSnapshot is the least number of entries that a snapshot replaces without need. Fewer are cheaper to send.
const minEntriesForSnapshot = 16

// prefersSnapshot reports whether m is to fetch a snapshot, although the log may still hold all that m lacks. For the protocol, this
// is the same as a log whose first entry was trimmed.
func (m *member) prefersSnapshot(p *partition, f *Frame) bool {
	return f.PreferSnapshots && !m.inSync && m.next == 1 && m.match == 0 && p.applied >= minEntriesForSnapshot
}

// joinerWindowBytes bounds the bytes that a joiner was sent and has not acked. Nothing else bounds them, because no request
// waits for a joiner. A joiner with a slow disk would get the whole log and have to keep it in memory.
const joinerWindowBytes = 4 << 20

// isWindowFull reports whether m must ack everything that it was sent before it gets more.
func (m *member) isWindowFull() bool {
	if m.match+1 >= m.next {
		m.unackedBytes = 0
	}
	return !m.inSync && m.unackedBytes >= joinerWindowBytes
}

// fillEntries adds entries up to last to a. They come from memory, or from the disk if m is far behind.
func (c *Core) fillEntries(p *partition, m *member, a *Append, last uint64, room int) (used int, err error) {
	if m.next > last {
		return 0, nil
	}
	if m.next > p.tailBase {
		for seq := m.next; seq <= last && (used < room || used == 0); seq++ {
			t := p.tail.at(int(seq - p.tailBase - 1))
			a.Entries = append(a.Entries, Encoded{Bytes: t.bytes})
			used += len(t.bytes)
		}
		return used, nil
	}
	encoded, err := m.peer.logReader.takeEntries(&c.loader, p, m.next, min(last, p.tailBase), room)
	if errors.Is(err, ErrTrimmed) {
		// Only joiners fetch snapshots. Trimmed entries are committed, so an in-sync member needs one only if it has
		// lost committed entries (see blockingSetBackMember).
		m.needsSnapshot, a.FetchSnapshot = true, !m.inSync
		return 0, nil
	}
	for _, b := range encoded {
		a.Entries = append(a.Entries, Encoded{Bytes: b})
		used += len(b)
	}
	return used, err
}
