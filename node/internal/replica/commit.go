package replica

import (
	"fmt"
	"time"

	"github.com/kringdb/kring/node/internal/entry"
)

// syncMark records what becomes durable together with a position of the log.
type syncMark struct {
	position    uint64
	p           *partition
	seq         uint64 // entries up to here, unless the log was truncated since; 0: none
	logRewrites uint64 // p.logRewrites at that time
}

// emitRecord outputs a record for the log. It adds a mark, so that handleSynced can update p.
func (c *Core) emitRecord(p *partition, r entry.Record) {
	r.Partition = p.id
	if c.syncedPosition == c.emittedPosition {
		c.syncProgressAt = c.now
	}
	c.emittedPosition++
	if c.syncDelay.startSample(c.now) {
		c.syncDelay.position = c.emittedPosition
	}
	c.Out.Records = append(c.Out.Records, r)
	m := syncMark{position: c.emittedPosition, p: p, logRewrites: p.logRewrites}
	switch r.Kind {
	case entry.RecordEntry, entry.RecordFlip:
		m.seq = r.Seq
	case entry.RecordJump: // it moves the commit point, so it must be durable before any message names that
		m.seq, p.promisePosition = r.Seq, c.emittedPosition
	case entry.RecordPromise:
		p.promisePosition = c.emittedPosition
	default:
	}
	c.syncMarks.push(m)
}

// handleSynced raises every partition's durable point to what position covers.
func (c *Core) handleSynced(position uint64) {
	if position > c.emittedPosition {
		panic(fmt.Sprintf("replica: synced to %d of %d records", position, c.emittedPosition))
	}
	if position > c.syncedPosition {
		c.syncedPosition, c.syncProgressAt = position, c.now
	}
	if c.syncDelay.running && position >= c.syncDelay.position {
		c.syncDelay.stopSample(c.now)
	}
	for {
		m, ok := c.syncMarks.peek()
		if !ok || m.position > c.syncedPosition {
			return
		}
		c.syncMarks.pop()
		if m.logRewrites == m.p.logRewrites && m.seq > m.p.durableSeq {
			m.p.durableSeq = m.seq
		}
		switch m.p.role {
		case roleFollower:
			c.maybeJumpAsJoiner(m.p)
			c.scheduleAck(m.p)
		case rolePrimary, roleOpening:
			if m.position == m.p.promisePosition {
				c.scheduleSendToAll(m.p)
				c.releaseBarrierWaits(m.p)
			}
			if c.needsSeqJump(m.p) {
				c.maybeJumpAsPrimary(m.p)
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
		m.inFlight, m.epochAcked, m.probing = false, false, true
		c.scheduleSend(p, m)
		return
	}
	if a.Epoch < p.config.Epoch {
		return
	}
	if a.Match > m.match {
		m.needsSnapshot = false
	}
	m.inFlight = m.needsSnapshot
	m.epochAcked = true
	if m.preJumpTail != nil {
		m.preJumpTail, m.next = nil, p.config.SeqFloor+1
	}
	m.leaseUntil = max(m.leaseUntil, a.SentAt.add(c.cfg.Lease))
	m.barrierAcked = max(m.barrierAcked, a.Barrier)
	if p.awaitingLogEnds {
		c.receiveLogEnd(p, m, a)
		return
	}
	c.detectSetBack(p, m, a)
	if a.Match > m.match {
		m.match, m.lastProgressAt, m.resent = a.Match, c.now, false
		q.laggingSince, q.diskStuck = 0, false
		q.delays.recordAcked(c.now, p, a.Match)
	}
	if a.Mismatch {
		p.probeFromHint(m, a.Hint)
	} else {
		m.probing = false
		m.next = max(m.next, m.match+1)
	}
	if m.next <= p.lastSeq && !m.inFlight || m.barrierSent < p.barrier {
		c.scheduleSend(p, m)
	}
	c.advanceCommit(p)
	c.releaseBarrierWaits(p)
	if !m.inSync && !c.staysSidelined(p, m) {
		c.maybeAwaitJoiner(p, m)
		if c.isCaughtUp(p, m) {
			c.maybeRequestChange(p)
		}
	}
}

// probeFromHint continues the search for the entry up to which m's log agrees. The hint may lie far back, at the start of a
// long run of entries that this log may no longer hold. Committed entries are on every in-sync disk, so for an in-sync
// member the search never goes below them.
//
// The search may go below the match of a joiner, because both sides may have forgotten in which epoch that entry was
// logged. It may also go below the match of a member that has lost committed entries.
func (p *partition) probeFromHint(m *member, hint uint64) {
	to := min(hint, p.lastSeq)
	if m.inSync && !m.lostCommitted {
		to = max(to, m.match, p.committed)
	}
	m.match = min(m.match, to)
	m.next, m.probing = to+1, true
}

// advanceCommit raises the commit point. An entry is committed when every in-sync replica has it on disk. In an opening
// epoch, nothing is committed before the no-op is (rule 7). After a removal, commits wait for the end of that replica's
// near lease (rule 37).
func (c *Core) advanceCommit(p *partition) {
	seq := p.durableSeq
	for i := range p.members {
		if m := &p.members[i]; m.inSync || c.commitsAwaitJoiner(m) {
			seq = min(seq, m.match)
		}
	}
	if seq < p.openSeq || !c.isPromiseDurable(p) || c.commitWouldOmitNearHolder(p) {
		return
	}
	c.commitTo(p, seq)
}

// advanceFollowerCommit raises a follower's commit point. Commits do not wait for joiners, so a committed entry may not be on a
// joiner's disk yet. The joiner waits for that, because a crash could otherwise leave it with data that its log lacks.
//
// With a near lease, a follower applies only what the primary has applied. Otherwise it would have to refuse all reads (rule 36).
func (c *Core) advanceFollowerCommit(p *partition, seq uint64) {
	if c.holdsNearLease(p) {
		seq = min(seq, p.nearReads.visibleSeq)
	}
	c.commitTo(p, min(seq, p.matchedSeq, p.durableSeq))
	// If an entry of this epoch is committed, this log also holds everything that was committed before the epoch.
	p.logComplete = p.logComplete || p.committed > 0 && p.epochAt(p.committed) == p.config.Epoch
}

// commitTo raises the commit point and queues the committed entries for applying.
func (c *Core) commitTo(p *partition, seq uint64) {
	if seq <= p.committed {
		return
	}
	p.committed = seq
	c.scheduleApply(p)
}

// scheduleApply queues p for TakeApplies.
func (c *Core) scheduleApply(p *partition) {
	if p.applying >= p.committed || p.awaitsSnapshotSwitch() {
		return
	}
	if !p.inApplyQueue {
		p.inApplyQueue = true
		c.applyQueue = append(c.applyQueue, p)
	}
	c.Out.Applies = true
}

// TakeApplies returns committed entries that it has not returned before, in order within each partition, up to about
// maxBytes. The caller must hand them back with Applied, in the same order, before the next call. An error comes from
// reading the log. TakeApplies may add to Output.Loads.
func (c *Core) TakeApplies(batch []Apply, maxBytes int) ([]Apply, error) {
	for len(c.applyQueue) > 0 && maxBytes > 0 {
		p := c.applyQueue[0]
		if p.awaitsSnapshotSwitch() {
			p.inApplyQueue = false
			c.applyQueue[0] = nil
			c.applyQueue = c.applyQueue[1:]
			continue // a snapshot is about to replace p's data
		}
		var err error
		if batch, maxBytes, err = c.takePartitionApplies(p, batch, maxBytes); err != nil {
			return batch, err
		}
		if p.applying < p.committed {
			break
		}
		p.inApplyQueue = false
		c.applyQueue[0] = nil
		c.applyQueue = c.applyQueue[1:]
	}
	return batch, nil
}

func (c *Core) takePartitionApplies(p *partition, batch []Apply, maxBytes int) ([]Apply, int, error) {
	for p.applying < p.committed && maxBytes > 0 {
		if seq := p.applying + 1; seq > p.tailBase {
			t := p.tail.at(int(seq - p.tailBase - 1))
			batch = append(batch, Apply{p.id, t.entry, p.isPrimary(), p.nearReads != nil})
			maxBytes -= len(t.bytes)
			p.applying = seq
			continue
		}
		// The entry is on the disk only, for example after a restart.
		to := min(p.committed, p.tailBase)
		if !c.applyLogReader.ensureLoaded(&c.loader, p, p.applying+1, to) {
			if len(c.applyLogReader.queuedReads) > 0 {
				c.applyLogReader.load(&c.loader, maxBytes, func() { c.Out.Applies = true })
			}
			break
		}
		encoded, err := c.applyLogReader.takeEntries(&c.loader, p, p.applying+1, to, maxBytes)
		if err != nil {
			return batch, maxBytes, err
		}
		for _, b := range encoded {
			e := new(entry.Entry)
			if err := entry.Decode(b, e); err != nil {
				return batch, maxBytes, err
			}
			p.hybridTime = max(p.hybridTime, e.HybridTime)
			batch = append(batch, Apply{p.id, e, p.isPrimary(), p.nearReads != nil})
			maxBytes -= len(b)
			p.applying = e.Seq
		}
	}
	return batch, maxBytes, nil
}

// handleApplied releases the applied entries from memory and answers the requests that waited for them.
func (c *Core) handleApplied(batch []Apply) {
	var loggedAt Time
	for i := range batch {
		p := c.partitions[batch[i].Partition]
		e := batch[i].Entry
		p.applied = e.Seq
		p.recordAppliedExpiry(e)
		if p.nearReads != nil {
			p.nearReads.recordApplied(e, c.now)
		}
		if len(p.pins) > 0 {
			p.pins.applyEntry(e, c.nowMillis())
		}
		if e.Seq <= p.tailBase {
			continue
		}
		t, ok := p.tail.peek()
		if !ok || t.entry.Seq != e.Seq {
			panic(fmt.Sprintf("replica: partition %d: applied %d is not the oldest entry in memory", p.id, e.Seq))
		}
		p.tail.pop()
		p.untrackIdempotencyKey(e)
		c.tailBytes -= len(t.bytes)
		p.tailBase++
		loggedAt = max(loggedAt, t.loggedAt)
		if e.Run != nil && p.txnTable != nil {
			p.txnTable.Applied(e)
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
		if p.awaitsSnapshotSwitch() {
			c.maybeSwitchToSnapshot(p)
		}
		switch {
		case c.needsSeqJump(p):
			c.maybeJumpAsPrimary(p)
		case p.hasPendingSeqJump():
			c.maybeJumpAsJoiner(p)
		case p.isPrimary():
			c.openIfReady(p)
			c.releaseBarrierWaits(p)
			if p.txnTable != nil {
				p.txnTable.Continue()
			}
			if p.handover != nil {
				c.maybeRequestChange(p)
			}
		}
	}
}
