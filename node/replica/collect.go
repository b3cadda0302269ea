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
	q := c.peer(to)
	q.wake = false
	f.SentAt = c.now
	c.collectAcks(q, f)
	f.BeaconAck, q.reply = q.reply, nil
	if q.beaconDue {
		f.Beacon = c.makeBeacon(q)
	}
	f.NearRequest, f.NearGrant = q.collectNearRequest(), c.collectNearGrant(q)
	due := q.due
	q.due = q.spare[:0]
	room, held := c.cfg.MaxFrameBytes, 0
	link := rooms{Room: f.Room}
	if q.messagesFirst {
		room = q.collectMessages(f, room, &link)
	}
	served := due[:0] // they have more to send, and go to the back of the queue, so that partitions take turns
	for i, p := range due {
		if room <= 0 {
			q.due = append(q.due, due[i:]...)
			break
		}
		m := p.member(q)
		if m == nil || !m.due {
			continue
		}
		m.due = false
		if !c.canAck(p) || c.jumping(p) {
			continue // until the promise is durable (rule 6), or until the jump; syncedTo or jumpIfReady marks it as due again
		}
		allowance, paced := c.allowance(p, m, f.Pace)
		kind, fitting := link.fit(p, m, m.inSync || c.counted(m))
		allowance = min(allowance, fitting)
		waits := allowance == 0 && m.knows || link.isUnfinished(p.id)
		if waits || !m.skipsLog(p, f) && !q.hasEntries(&c.loader, p, m, allowance) {
			m.due = true
			q.due = append(q.due, p)
			held++
			continue
		}
		before := m.next
		used, err := c.collectAppend(p, m, f, min(room, link.left(kind)), allowance)
		if err != nil {
			m.due = true
			q.due = append(append(q.due, due[i:]...), served...)
			clear(due)
			q.spare = due[:0]
			return false, err
		}
		room -= used
		link.use(kind, used)
		if paced {
			f.Pace.Sent(p.id, used)
		}
		m.spend(p, m.next-before)
		if m.next <= p.last && !m.inFlight && !m.windowShut() {
			m.due = true // did not fit
			served = append(served, p)
		}
	}
	q.due = append(q.due, served...)
	clear(due)
	q.spare = due[:0]
	roomLeft := min(room, link.left(trafficJoiner), link.left(trafficLarge)) > 0
	q.log.afterFrame(&c.loader, roomLeft, link.loadBytes(&c.cfg), func() { c.wakePeer(q) })
	room = q.collectMessages(f, room, &link)
	q.messagesFirst = q.messages.len() > 0 && len(f.Messages) == 0
	return len(q.due) > held || q.messages.len() > 0 && room <= 0, nil
}

const everything = math.MaxUint64

// catchUpFactor is how many entries a joiner may get for each appended one, whatever its pace allows. So it gains on the writes at least
// as fast as it fell behind.
const catchUpFactor = 2

// earned returns a count of the entries that joiners may get regardless of their pace. Only its growth matters (member.spent).
func (p *partition) earned() uint64 { return catchUpFactor * p.last }

// spend counts entries that were sent to m. Only a joiner that is catching up from the log saves what it has earned.
func (m *member) spend(p *partition, entries uint64) {
	m.spent = min(m.spent+entries, p.earned())
	if m.next > p.last || m.needsSnapshot {
		m.spent = p.earned()
	}
}

// allowance returns how many entries may go to m now. A joiner for which no commit waits gets what it has earned, unless its pace allows
// more. If the result is 0, m gets at most a message without entries, which tells it the epoch.
func (c *Core) allowance(p *partition, m *member, pace Pace) (entries uint64, paced bool) {
	switch {
	case pace == nil || m.inSync || m.next > p.last || m.inFlight || m.windowShut() || c.counted(m):
		return everything, false
	case pace.MaySend(p.id):
		return everything, true
	}
	return p.earned() - min(m.spent, p.earned()), false
}

func (c *Core) collectAcks(q *peer, f *Frame) {
	f.Acks = append(f.Acks, q.refusals...)
	q.refusals = q.refusals[:0]
	for _, p := range q.acks {
		if p.primary != q || !p.ackPending {
			continue
		}
		p.ackPending = false
		if p.tells {
			p.tells = false
			f.Decided = append(f.Decided, p.config.Clone())
		}
		if p.role == roleFollower && c.canAck(p) && !c.idlesAsJoiner(p) && !p.followsJump() {
			f.Acks = append(f.Acks, c.ackOf(p))
		}
	}
	clear(q.acks)
	q.acks = q.acks[:0]
}

// lastAllowed returns the last entry that may go to m now.
func (m *member) lastAllowed(p *partition, allowance uint64) uint64 {
	if allowance < p.last-min(m.next-1, p.last) {
		return m.next - 1 + allowance
	}
	return p.last
}

// hasEntries reports whether the next message to m needs no read from the disk.
func (q *peer) hasEntries(l *loader, p *partition, m *member, allowance uint64) bool {
	to := min(m.lastAllowed(p, allowance), p.tailBase)
	return m.next > to || m.inFlight || m.windowShut() || q.log.has(l, p, m.next, to)
}

// collectAppend puts everything that m was not sent yet into one message. While it is not known how far m's log agrees,
// m gets one message at a time.
func (c *Core) collectAppend(p *partition, m *member, f *Frame, room int, allowance uint64) (used int, err error) {
	if m.inFlight || m.windowShut() {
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
		AskEnd:    p.asksEnds,
		Open:      p.role == rolePrimary,
		Visible:   c.visibleTo(p, m.peer),
	}
	p.barrierOpen, m.barrierSent = false, p.barrier
	if !m.knows {
		config := p.config
		a.Configuration = &config
	}
	if m.bridge != nil {
		m.inFlight, m.progress = true, c.now
		f.Appends = append(f.Appends, m.bridge.fill(a))
		return m.bridge.bytes, nil
	}
	if m.skipsLog(p, f) {
		m.needsSnapshot, a.FetchSnapshot = true, true
	} else if used, err = c.entriesFor(p, m, &a, m.lastAllowed(p, allowance), room); err != nil {
		return 0, err
	}
	m.next += uint64(len(a.Entries))
	m.ahead += used
	m.lastSent = c.now
	m.inFlight = m.probing || m.needsSnapshot
	if m.probing || m.match+1 == m.next-uint64(len(a.Entries)) {
		m.progress = c.now // no older entry is unacked, so the wait for an ack starts here
	}
	f.Appends = append(f.Appends, a)
	return used, nil
}

// snapshotWorth is the least number of entries that a snapshot replaces without need. Fewer are cheaper to send.
const snapshotWorth = 16

// skipsLog reports whether m is to fetch a snapshot, although the log may still hold all that m lacks. For the protocol, this
// is the same as a log whose first entry was trimmed.
func (m *member) skipsLog(p *partition, f *Frame) bool {
	return f.PreferSnapshots && !m.inSync && m.next == 1 && m.match == 0 && p.applied >= snapshotWorth
}

// joinerWindow bounds the bytes that a joiner was sent and has not acked. Nothing else bounds them, because no request
// waits for a joiner. A joiner with a slow disk would get the whole log and have to keep it in memory.
const joinerWindow = 4 << 20

// windowShut reports whether m must ack everything that it was sent before it gets more.
func (m *member) windowShut() bool {
	if m.match+1 >= m.next {
		m.ahead = 0
	}
	return !m.inSync && m.ahead >= joinerWindow
}

// entriesFor adds entries up to last to a. They come from memory, or from the disk if m is far behind.
func (c *Core) entriesFor(p *partition, m *member, a *Append, last uint64, room int) (used int, err error) {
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
	encoded, err := m.peer.log.take(&c.loader, p, m.next, min(last, p.tailBase), room)
	if errors.Is(err, ErrTrimmed) {
		// Only joiners fetch snapshots. Trimmed entries are committed, so an in-sync member needs one only if it has
		// lost committed entries (see settingBackBlocks).
		m.needsSnapshot, a.FetchSnapshot = true, !m.inSync
		return 0, nil
	}
	for _, b := range encoded {
		a.Entries = append(a.Entries, Encoded{Bytes: b})
		used += len(b)
	}
	return used, err
}
