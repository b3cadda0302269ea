package replica

import (
	"github.com/kringdb/kring/ring"
)

// receiveAppend is a follower's part of the write path. It refuses or takes the epoch, finds where the logs agree,
// appends new entries and learns the commit point. The ack goes out once everything that it reports is durable.
func (c *Core) receiveAppend(q *peer, sentAt Time, a *Append) {
	p := c.partitions[a.Partition]
	if p == nil || a.Epoch > p.config.Epoch || p.restarted {
		if p = c.adoptEpochFromAppend(q, a, p); p == nil {
			return
		}
	}
	if a.Epoch < p.config.Epoch {
		c.rejectAppend(q, p.id)
		return
	}
	if p.role != roleFollower || p.primary != q {
		return // this replica is not a follower of q in this epoch
	}
	if c.isLeavingJoiner(p) || len(a.Entries) > 0 && c.isSidelinedAndBacklogged(p) {
		return
	}
	p.ackSentAt = max(p.ackSentAt, sentAt)
	p.ackBarrier = max(p.ackBarrier, a.Barrier)
	p.leaseGrantedUntil = max(p.leaseGrantedUntil, c.now.add(c.cfg.leaseGrantDuration()))
	p.mustReportLogEnd = a.AskEnd
	if p.nearReads != nil {
		p.nearReads.visibleSeq = max(p.nearReads.visibleSeq, a.Visible)
	}
	before := c.emittedPosition
	switch {
	case a.FetchSnapshot && a.PrevSeq < p.committed && !p.isBelowSeqFloor():
		// The primary does not know of a snapshot that this replica has installed under an earlier epoch. Every later
		// primary's log has everything committed, so the logs agree up to the commit point. Another snapshot would
		// bring nothing.
		p.matchedSeq = max(p.matchedSeq, p.committed)
		c.maybeMarkSnapshotObsolete(p)
	case a.FetchSnapshot:
		c.requestSnapshot(p, a)
	case p.matchesPrevEntry(a):
		c.appendEntries(p, a)
		c.maybeMarkSnapshotObsolete(p)
		c.advanceFollowerCommit(p, a.Committed)
		p.maybeMarkLogComplete(a)
		c.receiveSeqJump(p, a)
	default:
		p.mismatch = true
		if p.config.IsInSync(c.cfg.Self) && p.contradictsCommitted(a) {
			c.truncate(p, a.PrevSeq-1) // the end of the log then shows what it lacks; see detectSetBack
		}
	}
	if c.emittedPosition == before {
		c.scheduleAck(p) // otherwise, handleSynced does this after the sync
	}
}

// adoptEpochFromAppend learns of a partition or an epoch from the primary's own message. The message carries the decided
// configuration until this node has acked the epoch. If the message is of no use, adoptEpochFromAppend returns nil.
func (c *Core) adoptEpochFromAppend(q *peer, a *Append, p *partition) *partition {
	if p != nil && p.restarted && a.Epoch == p.config.Epoch {
		c.resumeAfterRestart(p)
		return p
	}
	config := a.Configuration
	if config == nil || config.Epoch != a.Epoch || config.Primary != q.replica {
		c.rejectAppend(q, a.Partition) // so that the primary sends the configuration
		return nil
	}
	if p != nil && a.Epoch < p.config.Epoch {
		return p
	}
	if !config.IsInSync(c.cfg.Self) && !config.IsJoining(c.cfg.Self) {
		return nil // the message was meant for another disk of this node
	}
	p = c.ensurePartition(a.Partition)
	c.promiseEpoch(p, config.Clone())
	c.becomeFollower(p)
	c.retryDeferred(p)
	return p
}

// rejectAppend tells q which epoch this node has promised for a partition; 0 if it does not know the partition. This grants
// no lease. If the promise is not durable yet, rejectAppend sends nothing, and q sends its message again later.
func (c *Core) rejectAppend(q *peer, id ring.PartitionID) {
	ack := Ack{Partition: id}
	if p := c.partitions[id]; p != nil {
		if !c.isPromiseDurable(p) {
			return
		}
		ack.Epoch = p.config.Epoch
	}
	if q.connected {
		q.pendingRejections = append(q.pendingRejections, ack)
		c.wakePeer(q)
	}
}

// matchesPrevEntry reports whether this log agrees with the primary's up to a.PrevSeq. If not, mismatchHint is where
// the primary should try next. It is always below PrevSeq, so the search ends. Up to the commit point, everything must
// match.
func (p *partition) matchesPrevEntry(a *Append) bool {
	if a.PrevSeq <= max(p.committed, p.matchedSeq) {
		return true
	}
	if a.PrevSeq > p.lastSeq {
		p.mismatchHint = p.lastSeq
		return false
	}
	if a.PrevEpoch != 0 && p.epochAt(a.PrevSeq) == a.PrevEpoch {
		return true
	}
	p.mismatchHint = max(p.committed, p.epochStartSeq(a.PrevSeq)-1)
	return false
}

// appendEntries logs the entries that this log lacks. It truncates the log at the first entry that differs.
func (c *Core) appendEntries(p *partition, a *Append) {
	for i := range a.Entries {
		e := a.Entries[i].Entry
		if e.Seq != a.PrevSeq+1+uint64(i) {
			return // a gap, which is a bug of the sender; the entries before it stay
		}
		if e.Seq <= p.lastSeq {
			if e.Seq <= p.committed || p.epochAt(e.Seq) == e.Epoch {
				p.matchedSeq = max(p.matchedSeq, e.Seq)
				continue
			}
			c.truncate(p, e.Seq-1)
		}
		if e.Epoch < p.epochAt(p.lastSeq) {
			return // epochs never fall along a log: also a bug of the sender
		}
		c.appendToLog(p, tailEntry{entry: e, bytes: a.Entries[i].Bytes})
		p.matchedSeq = max(p.matchedSeq, e.Seq)
	}
	p.matchedSeq = max(p.matchedSeq, min(a.PrevSeq, p.lastSeq))
}

// ackOf returns the ack that p owes its primary.
func (c *Core) ackOf(p *partition) Ack {
	a := Ack{
		Partition: p.id,
		Epoch:     p.config.Epoch,
		Match:     min(p.matchedSeq, p.durableSeq),
		Mismatch:  p.mismatch,
		Hint:      p.mismatchHint,
		SentAt:    p.ackSentAt,
		Barrier:   p.ackBarrier,
	}
	if p.mustReportLogEnd || p.mismatch {
		end := p.logEnd()
		a.TellsEnd, a.EndEpoch, a.EndSeq, a.EndCommitted = true, end.epoch, end.seq, p.committed
	}
	p.mismatch = false
	return a
}

// receiveBeacon extends the grants for the partitions on whose epoch and primary both sides agree. It also learns their
// commit points. No new epoch can come between the check and the extension, because both happen in one Step.
func (c *Core) receiveBeacon(q *peer, b *Beacon) {
	q.leaving = b.Leaving
	if q.leaving && c.mayHoldNearLeases(q) {
		c.reissueNearGrant(q) // once it has stopped, it cannot confirm the end of its leases
	}
	reply := &BeaconAck{Number: b.Number}
	for _, e := range b.Entries {
		p := c.partitions[e.Partition]
		if p == nil || p.role != roleFollower || p.primary != q || p.config.Epoch != e.Epoch || !c.isPromiseDurable(p) {
			reply.Exceptions = append(reply.Exceptions, e.Partition)
			continue
		}
		p.leaseGrantedUntil = max(p.leaseGrantedUntil, c.now.add(c.cfg.leaseGrantDuration()))
		c.advanceFollowerCommit(p, e.Committed)
	}
	q.pendingBeaconAck = reply
	c.wakePeer(q)
}
