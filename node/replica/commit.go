package replica

import (
	"fmt"
	"time"

	"github.com/kringdb/kring/node/entry"
)

// mark records what becomes durable together with a position of the log.
type mark struct {
	position uint64
	p        *partition
	seq      uint64 // entries up to here, unless the log was truncated since; 0: none
	rewrites uint64 // p.rewrites at that time
}

// record outputs a record for the log. It adds a mark, so that syncedTo can update p.
func (c *Core) record(p *partition, r entry.Record) {
	r.Partition = p.id
	if c.synced == c.position {
		c.moved = c.now
	}
	c.position++
	if c.ownDelay.start(c.now) {
		c.ownDelay.position = c.position
	}
	c.Out.Records = append(c.Out.Records, r)
	m := mark{position: c.position, p: p, rewrites: p.rewrites}
	switch r.Kind {
	case entry.RecordEntry, entry.RecordFlip:
		m.seq = r.Seq
	case entry.RecordJump: // it moves the commit point, so it must be durable before any message names that
		m.seq, p.promisePosition = r.Seq, c.position
	case entry.RecordPromise:
		p.promisePosition = c.position
	default:
	}
	c.marks.push(m)
}

// syncedTo raises every partition's durable point to what position covers.
func (c *Core) syncedTo(position uint64) {
	if position > c.position {
		panic(fmt.Sprintf("replica: synced to %d of %d records", position, c.position))
	}
	if position > c.synced {
		c.synced, c.moved = position, c.now
	}
	if c.ownDelay.running && position >= c.ownDelay.position {
		c.ownDelay.stop(c.now)
	}
	for {
		m, ok := c.marks.peek()
		if !ok || m.position > c.synced {
			return
		}
		c.marks.pop()
		if m.rewrites == m.p.rewrites && m.seq > m.p.durable {
			m.p.durable = m.seq
		}
		switch m.p.role {
		case roleFollower:
			c.followJump(m.p)
			c.ackDue(m.p)
		case rolePrimary, roleOpening:
			if m.position == m.p.promisePosition {
				c.sendDueAll(m.p)
				c.releaseWaits(m.p)
			}
			if c.jumping(m.p) {
				c.jumpIfReady(m.p)
				continue
			}
			c.advanceCommit(m.p)
		case roleNone:
		}
	}
}

// receiveAck processes the ack of a member: its progress, the lease that it grants, and the commits that follow.
func (c *Core) receiveAck(q *peer, a *Ack) {
	p := c.partitions[a.Partition]
	if p == nil || !p.isPrimary() {
		return
	}
	m := p.member(q)
	if m == nil || a.Epoch > p.config.Epoch {
		return // another replica is the primary now; the coordinators will report it
	}
	if a.SentAt == 0 {
		// The member has refused a message. It lacked the configuration, or had promised a newer epoch than the
		// message's. This says nothing about its log.
		m.inFlight, m.knows, m.probing = false, false, true
		c.sendDue(p, m)
		return
	}
	if a.Epoch < p.config.Epoch {
		return
	}
	if a.Match > m.match {
		m.needsSnapshot = false
	}
	m.inFlight = m.needsSnapshot
	m.knows = true
	if m.bridge != nil {
		m.bridge, m.next = nil, p.config.SeqFloor+1
	}
	m.lease = max(m.lease, a.SentAt.add(c.cfg.Lease))
	m.barrier = max(m.barrier, a.Barrier)
	if p.asksEnds {
		c.hearEnd(p, m, a)
		return
	}
	c.noteSetBack(p, m, a)
	if a.Match > m.match {
		m.match, m.progress, m.repeated = a.Match, c.now, false
		q.lagsSince, q.stuck = 0, false
		q.delays.acked(c.now, p, a.Match)
	}
	if a.Mismatch {
		p.stepBack(m, a.Hint)
	} else {
		m.probing = false
		m.next = max(m.next, m.match+1)
	}
	if m.next <= p.last && !m.inFlight || m.barrierSent < p.barrier {
		c.sendDue(p, m)
	}
	c.advanceCommit(p)
	c.releaseWaits(p)
	if !m.inSync && !c.staysAside(p, m) {
		c.mayCount(p, m)
		if c.caughtUp(p, m) {
			c.wish(p)
		}
	}
}

// stepBack continues the search for the entry up to which m's log agrees. The hint may lie far back, at the start of a
// long run of entries that this log may no longer hold. Committed entries are on every in-sync disk, so for an in-sync
// member the search never goes below them.
//
// The search may go below the match of a joiner, because both sides may have forgotten in which epoch that entry was
// logged. It may also go below the match of a member that has lost committed entries.
func (p *partition) stepBack(m *member, hint uint64) {
	to := min(hint, p.last)
	if m.inSync && !m.setBack {
		to = max(to, m.match, p.committed)
	}
	m.match = min(m.match, to)
	m.next, m.probing = to+1, true
}

// advanceCommit raises the commit point. An entry is committed when every in-sync replica has it on disk. In an opening
// epoch, nothing is committed before the no-op is (rule 7). After a removal, commits wait for the end of that replica's
// near lease (rule 37).
func (c *Core) advanceCommit(p *partition) {
	seq := p.durable
	for i := range p.members {
		if m := &p.members[i]; m.inSync || c.counted(m) {
			seq = min(seq, m.match)
		}
	}
	if seq < p.openSeq || !c.canAck(p) || c.omitsNearHolder(p) {
		return
	}
	c.commitTo(p, seq)
}

// learnCommitted raises a follower's commit point. Commits do not wait for joiners, so a committed entry may not be on a
// joiner's disk yet. The joiner waits for that, because a crash could otherwise leave it with data that its log lacks.
//
// With a near lease, a follower applies only what the primary has applied. Otherwise it would have to refuse all reads (rule 36).
func (c *Core) learnCommitted(p *partition, seq uint64) {
	if c.holdsNearLease(p) {
		seq = min(seq, p.near.visible)
	}
	c.commitTo(p, min(seq, p.matched, p.durable))
	// If an entry of this epoch is committed, this log also holds everything that was committed before the epoch.
	p.complete = p.complete || p.committed > 0 && p.epochAt(p.committed) == p.config.Epoch
}

// commitTo raises the commit point and queues the committed entries for applying.
func (c *Core) commitTo(p *partition, seq uint64) {
	if seq <= p.committed {
		return
	}
	p.committed = seq
	c.applySoon(p)
}

// applySoon queues p for TakeApplies.
func (c *Core) applySoon(p *partition) {
	if p.queued >= p.committed || p.flipping() {
		return
	}
	if !p.applyDue {
		p.applyDue = true
		c.applies = append(c.applies, p)
	}
	c.Out.Applies = true
}

// TakeApplies returns committed entries that it has not returned before, in order within each partition, up to about
// maxBytes. The caller must hand them back with Applied, in the same order, before the next call. An error comes from
// reading the log. TakeApplies may add to Output.Loads.
func (c *Core) TakeApplies(batch []Apply, maxBytes int) ([]Apply, error) {
	for len(c.applies) > 0 && maxBytes > 0 {
		p := c.applies[0]
		if p.flipping() {
			p.applyDue = false
			c.applies[0] = nil
			c.applies = c.applies[1:]
			continue // a snapshot is about to replace p's data
		}
		var err error
		if batch, maxBytes, err = c.takeFrom(p, batch, maxBytes); err != nil {
			return batch, err
		}
		if p.queued < p.committed {
			break
		}
		p.applyDue = false
		c.applies[0] = nil
		c.applies = c.applies[1:]
	}
	return batch, nil
}

func (c *Core) takeFrom(p *partition, batch []Apply, maxBytes int) ([]Apply, int, error) {
	for p.queued < p.committed && maxBytes > 0 {
		if seq := p.queued + 1; seq > p.tailBase {
			t := p.tail.at(int(seq - p.tailBase - 1))
			batch = append(batch, Apply{p.id, t.entry, p.isPrimary(), p.near != nil})
			maxBytes -= len(t.bytes)
			p.queued = seq
			continue
		}
		// The entry is on the disk only, for example after a restart.
		to := min(p.committed, p.tailBase)
		if !c.applyLog.has(&c.loader, p, p.queued+1, to) {
			if len(c.applyLog.wanted) > 0 {
				c.applyLog.load(&c.loader, maxBytes, func() { c.Out.Applies = true })
			}
			break
		}
		encoded, err := c.applyLog.take(&c.loader, p, p.queued+1, to, maxBytes)
		if err != nil {
			return batch, maxBytes, err
		}
		for _, b := range encoded {
			e := new(entry.Entry)
			if err := entry.Decode(b, e); err != nil {
				return batch, maxBytes, err
			}
			p.hybrid = max(p.hybrid, e.HybridTime)
			batch = append(batch, Apply{p.id, e, p.isPrimary(), p.near != nil})
			maxBytes -= len(b)
			p.queued = e.Seq
		}
	}
	return batch, maxBytes, nil
}

// appliedBatch releases the applied entries from memory and answers the requests that waited for them.
func (c *Core) appliedBatch(batch []Apply) {
	var loggedAt Time
	for i := range batch {
		p := c.partitions[batch[i].Partition]
		e := batch[i].Entry
		p.applied = e.Seq
		p.noteExpiry(e)
		if p.near != nil {
			p.near.noteApplied(e, c.now)
		}
		if len(p.pins) > 0 {
			p.pins.noteApplied(e, c.millis())
		}
		if e.Seq <= p.tailBase {
			continue
		}
		t, ok := p.tail.peek()
		if !ok || t.entry.Seq != e.Seq {
			panic(fmt.Sprintf("replica: partition %d: applied %d is not the oldest entry in memory", p.id, e.Seq))
		}
		p.tail.pop()
		p.forgetIdempotent(e)
		c.tailBytes -= len(t.bytes)
		p.tailBase++
		loggedAt = max(loggedAt, t.loggedAt)
		if e.Run != nil && p.table != nil {
			p.table.Applied(e)
		}
		if t.token != nil {
			c.answer(Answer{
				Token: t.token, Verdict: OK, Version: e.Seq, Existed: e.Existed, Number: e.Number(), Committed: p.committed,
			})
		}
	}
	if loggedAt != 0 {
		c.transactions.NoteCommit(time.Duration(c.now - loggedAt))
	}
	for i := range batch {
		p := c.partitions[batch[i].Partition]
		if p.flipping() {
			c.flipIfReady(p)
		}
		switch {
		case c.jumping(p):
			c.jumpIfReady(p)
		case p.followsJump():
			c.followJump(p)
		case p.isPrimary():
			c.openIfReady(p)
			c.releaseWaits(p)
			if p.table != nil {
				p.table.Continue()
			}
			if p.closing != nil {
				c.wish(p)
			}
		}
	}
}
