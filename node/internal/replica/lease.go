package replica

import (
	"github.com/kringdb/kring/node/internal/txn"
	"github.com/kringdb/kring/ring"
)

// hasValidLease reports whether this primary may answer reads alone. It needs an unexpired grant from every other in-sync
// member (rule 14). If it is alone in the set, it needs none. After a release, it uses no lease in this epoch
// (maybeReopen).
func (c *Core) hasValidLease(p *partition) bool {
	if p.handover != nil {
		return false
	}
	for i := range p.members {
		if m := &p.members[i]; m.inSync && m.leaseUntil <= c.now {
			return false
		}
	}
	return true
}

// read decides about a read that the caller has already made from the applied state. It checks the lease after the read
// and before the answer (rule 11). A read from before the epoch opened here may lack entries that were committed by
// then.
func (c *Core) read(ev *Read) {
	p := c.partitions[ev.Partition]
	if a, refused := c.routingRefusal(p, ev.Epoch); refused {
		if c.tryDefer(p, deferredRequest{token: ev.Token, epoch: ev.Epoch}, ev.Deadline) {
			ev.Result = ReadWaits
			return
		}
		a.Token = ev.Token
		ev.Answer, ev.Result = a, ReadRefused
		return
	}
	if ev.ReadAt <= p.openedAt {
		ev.Answer = Answer{
			Token: ev.Token, Verdict: Unavailable, Committed: p.committed, Reason: "the partition has just opened",
		}
		ev.Result = ReadRefused
		return
	}
	expired := ev.ExpiresMillis != 0 && c.nowMillis() >= ev.ExpiresMillis
	if expired || len(ev.Key) > 0 && (p.txnTable.Locked(ev.Key) || p.txnTable.ReleasedSince(txn.Time(ev.ReadAt))) {
		p.txnLog.queueRead(ev)
		return
	}
	ev.TTLMillis = c.remainingTTL(ev.ExpiresMillis)
	if c.hasValidLease(p) {
		ev.Result, ev.Committed = ReadAllowed, p.committed
		return
	}
	if p.blockedReason != "" && c.stillBlocked(p) {
		ev.Answer = Answer{Token: ev.Token, Verdict: Unavailable, Committed: p.committed, Reason: p.blockedReason, RetryAfter: blockedRetryAfter}
		ev.Result = ReadRefused
		return
	}
	c.answerAfterBarrier(p, 0, ev.Deadline, Answer{Token: ev.Token, Verdict: OK, TTLMillis: ev.TTLMillis})
	ev.Result = ReadWaits
}

// answerAfterBarrier holds an answer until every in-sync member has acked a barrier that starts now, and until entry seq is applied.
// The acks prove that no other epoch had begun when the request was evaluated.
func (c *Core) answerAfterBarrier(p *partition, seq uint64, deadline Time, a Answer) {
	if len(p.barrierWaits) >= c.cfg.MaxTail {
		c.answerWithCommitted(p, Answer{Token: a.Token, Verdict: Busy, Reason: "too many reads of this partition are waiting"})
		return
	}
	// Waits share a barrier until a frame with it is collected, because that frame goes out after all of them.
	if len(p.barrierWaits) == 0 || !p.barrierUnsent {
		p.barrier++
		p.barrierUnsent = true
	}
	p.barrierWaits = append(p.barrierWaits, barrierWait{barrier: p.barrier, seq: seq, answer: a, deadline: deadline})
	c.scheduleSendToAll(p)
	c.activate(p)
}

// releaseBarrierWaits answers the waits whose barrier is acked and whose entry is applied.
func (c *Core) releaseBarrierWaits(p *partition) {
	if len(p.barrierWaits) == 0 {
		return
	}
	acked := p.barrier
	for i := range p.members {
		if m := &p.members[i]; m.inSync {
			acked = min(acked, m.barrierAcked)
		}
	}
	keep := p.barrierWaits[:0]
	for i := range p.barrierWaits {
		w := p.barrierWaits[i]
		if w.barrier <= acked && w.seq <= p.applied {
			c.answerWithCommitted(p, w.answer)
			continue
		}
		keep = append(keep, w)
	}
	clear(p.barrierWaits[len(keep):])
	p.barrierWaits = keep
}

// timeOutRequests answers the requests that have waited past their deadline. A logged entry stays in the log and may still be
// committed.
func (c *Core) timeOutRequests(p *partition) {
	keep := p.barrierWaits[:0]
	for i := range p.barrierWaits {
		if w := p.barrierWaits[i]; c.now < w.deadline {
			keep = append(keep, w)
		} else {
			c.answerWithCommitted(p, Answer{Token: w.answer.Token, Verdict: Unavailable, Reason: "the partition's replicas did not answer in time", RetryAfter: blockedRetryAfter})
		}
	}
	clear(p.barrierWaits[len(keep):])
	p.barrierWaits = keep
	for i := range p.tail.len() {
		if t := p.tail.at(i); t.token != nil && c.now >= t.deadline {
			c.answerWithCommitted(p, Answer{Token: t.token, Verdict: OutcomeUnknown, Reason: "logged, and not yet on every in-sync replica"})
			t.token = nil
		}
	}
}

// beaconIfDue schedules a beacon to q if q is connected and the last one was scheduled at least Config.BeaconEvery ago.
func (c *Core) beaconIfDue(q *peer) {
	if !q.connected || c.now < q.nextBeaconAt {
		return
	}
	q.nextBeaconAt = c.now.add(c.cfg.BeaconEvery)
	q.beaconDue = true
	c.wakePeer(q)
}

// makeBeacon lists the partitions of which this node is the primary and whose epoch q has acked. Even an empty beacon
// gets an answer, which shows that q is alive.
func (c *Core) makeBeacon(q *peer) *Beacon {
	q.beaconDue = false
	q.beaconNumber++
	q.delays.beacon.startSample(c.now)
	b := &Beacon{Number: q.beaconNumber, Leaving: c.leaving}
	for _, p := range c.partitionList {
		if m := p.member(q); m != nil && m.epochAcked {
			b.Entries = append(b.Entries, BeaconEntry{p.id, p.config.Epoch, p.committed})
		}
	}
	q.beacons[b.Number%outstandingBeacons] = sentBeacon{number: b.Number, sentAt: c.now, entries: b.Entries}
	return b
}

// receiveBeaconAck extends the leases of the partitions that this beacon listed, if their epoch is still the same. The
// leases count from the time at which the beacon was sent (rule 15).
func (c *Core) receiveBeaconAck(q *peer, a *BeaconAck) {
	if q.delays.beacon.running {
		q.delays.beacon.stopSample(c.now)
	}
	sent := &q.beacons[a.Number%outstandingBeacons]
	if sent.number != a.Number {
		return
	}
	q.ackedBeaconSentAt = max(q.ackedBeaconSentAt, sent.sentAt)
	q.delays.minRTT = shorterRTT(q.delays.minRTT, max(c.now-sent.sentAt, 1))
	q.answerDelay.record(max(c.now-sent.sentAt, 1))
	if sent.entries == nil {
		return
	}
	until := sent.sentAt.add(c.cfg.Lease)
	exceptions := make(map[ring.PartitionID]struct{}, len(a.Exceptions))
	for _, id := range a.Exceptions {
		exceptions[id] = struct{}{}
	}
	for _, e := range sent.entries {
		p := c.partitions[e.Partition]
		m := p.member(q)
		if m == nil || p.config.Epoch != e.Epoch {
			continue
		}
		if _, excepted := exceptions[e.Partition]; excepted {
			c.rewindToLastAck(p, m) // q lacks the epoch or has restarted: send everything again since its last ack
			c.scheduleSend(p, m)
			continue
		}
		m.leaseUntil = max(m.leaseUntil, until)
	}
	sent.entries = nil
}
