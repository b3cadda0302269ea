package replica

import (
	"github.com/kringdb/kring/ring"
)

// receiveAppend is a follower's part of the write path. It refuses or takes the epoch, finds where the logs agree,
// appends new entries and learns the commit point. The ack goes out once everything that it reports is durable.
func (c *Core) receiveAppend(q *peer, sentAt Time, a *Append) {
	p := c.partitions[a.Partition]
	if p == nil || a.Epoch > p.config.Epoch || p.restarted {
		if p = c.takeEpoch(q, a, p); p == nil {
			return
		}
	}
	if a.Epoch < p.config.Epoch {
		c.refuse(q, p.id)
		return
	}
	if p.role != roleFollower || p.primary != q {
		return // this replica is not a follower of q in this epoch
	}
	if c.idlesAsJoiner(p) || len(a.Entries) > 0 && c.swamped(p) {
		return
	}
	p.ackSentAt = max(p.ackSentAt, sentAt)
	p.ackBarrier = max(p.ackBarrier, a.Barrier)
	p.grantUntil = max(p.grantUntil, c.now.add(c.cfg.grant()))
	p.tellsEnd = a.AskEnd
	if p.near != nil {
		p.near.visible = max(p.near.visible, a.Visible)
	}
	before := c.position
	switch {
	case a.FetchSnapshot && a.PrevSeq < p.committed && !p.outdated():
		// The primary does not know of a snapshot that this replica has installed under an earlier epoch. Every later
		// primary's log has everything committed, so the logs agree up to the commit point. Another snapshot would
		// bring nothing.
		p.matched = max(p.matched, p.committed)
		c.voidSnapshot(p)
	case a.FetchSnapshot:
		c.wantSnapshot(p, a)
	case p.matches(a):
		c.appendEntries(p, a)
		c.voidSnapshot(p)
		c.learnCommitted(p, a.Committed)
		p.learnComplete(a)
		c.learnJump(p, a)
	default:
		p.mismatch = true
		if p.config.IsInSync(c.cfg.Self) && p.contradictsCommitted(a) {
			c.truncate(p, a.PrevSeq-1) // the end of the log then shows what it lacks; see noteSetBack
		}
	}
	if c.position == before {
		c.ackDue(p) // otherwise, syncedTo does this after the sync
	}
}

// takeEpoch learns of a partition or an epoch from the primary's own message. The message carries the decided
// configuration until this node has acked the epoch. If the message is of no use, takeEpoch returns nil.
func (c *Core) takeEpoch(q *peer, a *Append, p *partition) *partition {
	if p != nil && p.restarted && a.Epoch == p.config.Epoch {
		c.resume(p)
		return p
	}
	config := a.Configuration
	if config == nil || config.Epoch != a.Epoch || config.Primary != q.replica {
		c.refuse(q, a.Partition) // so that the primary sends the configuration
		return nil
	}
	if p != nil && a.Epoch < p.config.Epoch {
		return p
	}
	if !config.IsInSync(c.cfg.Self) && !config.IsJoining(c.cfg.Self) {
		return nil // the message was meant for another disk of this node
	}
	p = c.partition(a.Partition)
	c.promise(p, config.Clone())
	c.follow(p)
	c.retryHeld(p)
	return p
}

// refuse tells q which epoch this node has promised for a partition; 0 if it does not know the partition. This grants
// no lease. If the promise is not durable yet, refuse sends nothing, and q sends its message again later.
func (c *Core) refuse(q *peer, id ring.PartitionID) {
	ack := Ack{Partition: id}
	if p := c.partitions[id]; p != nil {
		if !c.canAck(p) {
			return
		}
		ack.Epoch = p.config.Epoch
	}
	if q.connected {
		q.refusals = append(q.refusals, ack)
		c.wakePeer(q)
	}
}

// matches reports whether this log agrees with the primary's up to a.PrevSeq. If not, hint is where the primary should
// try next. It is always below PrevSeq, so the search ends. Up to the commit point, everything must match.
func (p *partition) matches(a *Append) bool {
	if a.PrevSeq <= max(p.committed, p.matched) {
		return true
	}
	if a.PrevSeq > p.last {
		p.hint = p.last
		return false
	}
	if a.PrevEpoch != 0 && p.epochAt(a.PrevSeq) == a.PrevEpoch {
		return true
	}
	p.hint = max(p.committed, p.runStart(a.PrevSeq)-1)
	return false
}

// appendEntries logs the entries that this log lacks. It truncates the log at the first entry that differs.
func (c *Core) appendEntries(p *partition, a *Append) {
	for i := range a.Entries {
		e := a.Entries[i].Entry
		if e.Seq != a.PrevSeq+1+uint64(i) {
			return // a gap, which is a bug of the sender; the entries before it stay
		}
		if e.Seq <= p.last {
			if e.Seq <= p.committed || p.epochAt(e.Seq) == e.Epoch {
				p.matched = max(p.matched, e.Seq)
				continue
			}
			c.truncate(p, e.Seq-1)
		}
		if e.Epoch < p.epochAt(p.last) {
			return // epochs never fall along a log: also a bug of the sender
		}
		c.push(p, tailEntry{entry: e, bytes: a.Entries[i].Bytes})
		p.matched = max(p.matched, e.Seq)
	}
	p.matched = max(p.matched, min(a.PrevSeq, p.last))
}

// ackOf returns the ack that p owes its primary.
func (c *Core) ackOf(p *partition) Ack {
	a := Ack{
		Partition: p.id,
		Epoch:     p.config.Epoch,
		Match:     min(p.matched, p.durable),
		Mismatch:  p.mismatch,
		Hint:      p.hint,
		SentAt:    p.ackSentAt,
		Barrier:   p.ackBarrier,
	}
	if p.tellsEnd || p.mismatch {
		end := p.end()
		a.TellsEnd, a.EndEpoch, a.EndSeq, a.EndCommitted = true, end.epoch, end.seq, p.committed
	}
	p.mismatch = false
	return a
}

// receiveBeacon extends the grants for the partitions on whose epoch and primary both sides agree. It also learns their
// commit points. No new epoch can come between the check and the extension, because both happen in one Step.
func (c *Core) receiveBeacon(q *peer, b *Beacon) {
	q.leaving = b.Leaving
	if q.leaving && c.asksNear(q) {
		c.grantNearAgain(q) // once it has stopped, it cannot confirm the end of its leases
	}
	reply := &BeaconAck{Number: b.Number}
	for _, e := range b.Entries {
		p := c.partitions[e.Partition]
		if p == nil || p.role != roleFollower || p.primary != q || p.config.Epoch != e.Epoch || !c.canAck(p) {
			reply.Exceptions = append(reply.Exceptions, e.Partition)
			continue
		}
		p.grantUntil = max(p.grantUntil, c.now.add(c.cfg.grant()))
		c.learnCommitted(p, e.Committed)
	}
	q.reply = reply
	c.wakePeer(q)
}
